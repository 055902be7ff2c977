/** One fault under writing clients: how long no server acknowledged a write, and which acknowledged rows are gone. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { type Acknowledged, auditWrites, Writer } from '../../../src/testbed/writer.js';
import type { Comparison } from './comparison.js';
import type { Contender } from './contender.js';

export interface Scene {
  readonly contender: Contender;
  readonly master: TestServer;
  /** The first write on another server, or on the master after its restart. */
  successor(): Acknowledged | undefined;
  untilSuccessor(): Promise<Acknowledged>;
  record(what: string, unit: string, value: number): void;
}

export interface Fault {
  readonly title: string;
  /** The clients' pause after each write or poll. It limits the precision. */
  readonly pauseMs: number;
  /** The longest random wait before the fault. Default: the contender's period. */
  readonly phaseMs?: number;
  /** The measurement ends when this returns. */
  cause(scene: Scene): Promise<unknown>;
  /** Runs after the measurement, and before the missing daemons are started. */
  repair?(scene: Scene): Promise<unknown>;
}

const timeoutMs = 150_000;
const warmUpMs = 300;
let writerCount = 0;

/** Returns the master. After this, a cluster has no rewind or recovery left that would take CPU time from the next one. */
function untilBothStream({ name, servers }: Contender): Promise<TestServer> {
  const withBoth = async (server: TestServer): Promise<TestServer> => {
    const { length } = await server.poll("select from pg_stat_replication where state = 'streaming'");
    if (length < 2) throw new Error(`${server.name} has ${length} standbys`);
    return server;
  };
  return until(`both standbys of ${name} stream`, () => Promise.any(servers.map(withBoth)), timeoutMs, 250);
}

export async function runTrial(comparison: Comparison, contender: Contender, fault: Fault): Promise<void> {
  const { title, pauseMs, phaseMs = contender.periodMs } = fault;
  await untilBothStream(contender);
  const master = await contender.untilReady();
  // Each server has its own client, so that a hanging master cannot delay the first write on its successor.
  const writers = contender.servers.map(
    (server) =>
      new Writer({
        servers: [server],
        number: writerCount++,
        pauseMs,
        pollMs: pauseMs,
        maxWaitMs: timeoutMs,
      }),
  );
  const writes = () => writers.flatMap(({ acknowledged }) => acknowledged).sort((a, b) => a.at - b.at);
  const successor = () => {
    const all = writes();
    return all.find(({ serverStart }) => serverStart !== all[0]?.serverStart);
  };
  const scene: Scene = {
    contender,
    master,
    successor,
    untilSuccessor: () => until(`${contender.name} takes writes again (${title})`, successor, timeoutMs),
    record: (what, unit, value) => comparison.add(contender.name, `${title}: ${what}`, unit, value),
  };
  try {
    for (const writer of writers) writer.start();
    await until(`${contender.name} takes writes`, () => writes().length > 0);
    await delay(warmUpMs + Math.random() * phaseMs);
    const start = performance.now();
    await fault.cause(scene);
    const times = [...writes().flatMap(({ at }) => (at > start ? [at] : [])), performance.now()];
    const gaps = times.map((at, i) => at - (times[i - 1] ?? start));
    scene.record('longest time without writes', 's', Math.max(...gaps) / 1000);
    scene.record('still without writes at the end', 'yes', Number((gaps.at(-1) ?? 0) > 10_000));
  } finally {
    await Promise.all(writers.map((writer) => writer.stop()));
  }
  await fault.repair?.(scene);
  contender.startMissingDaemons();
  const { lost } = await auditWrites(writers, await untilBothStream(contender));
  scene.record('acknowledged rows lost', 'total', lost.length);
}
