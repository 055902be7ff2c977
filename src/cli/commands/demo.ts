/**
 * `pgkeeper demo`: starts a real cluster in a temporary folder, kills the master while a client writes, and
 * reports the failover. It removes the cluster however it ends.
 */

import { accessSync, constants, existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { linkWithToken, parseToken, requiringToken, tokenFileName } from '../../http/token.js';
import { findPostgres, type PostgresInstallation } from '../../process/find-postgres.js';
import { gateLibrary, preloadSetting } from '../../process/gate-library.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { shellWord } from '../../terminal/command-advice.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printStderr, tableLines } from '../../terminal/output.js';
import { shippedFile } from '../../terminal/version.js';
import { TestCluster } from '../../testbed/cluster.js';
import { type Failover, failOver } from '../../testbed/failover.js';
import { buildGate, gateSettings } from '../../testbed/gate-build.js';
import { type Listeners, listenersFor } from '../../testbed/listeners.js';
import { until } from '../../testbed/until.js';
import { auditWrites, createWritesTable, Writer, writesTable } from '../../testbed/writer.js';
import { parseDuration } from '../../text/duration.js';
import { messageOf } from '../../text/error-text.js';
import { runStatus } from './status/status.js';

export interface DemoOptions {
  readonly nodes?: string;
  readonly bin?: string;
  readonly keep?: boolean;
  readonly keepaliveTime?: string;
  readonly keepaliveCount?: string;
  readonly port?: string;
}

interface Plan {
  readonly nodes: number;
  readonly installation: PostgresInstallation;
  readonly keepaliveTime: string;
  readonly keepaliveCount: number;
  readonly firstPort: number | null;
}

const writeForMs = 2000;

export async function runDemo(options: DemoOptions): Promise<ExitCode> {
  const plan = planOf(options);
  const nodeNames = Array.from({ length: plan.nodes }, (_, i) => `n${i + 1}`);
  const names = nodeNames.join(', ');
  const { firstPort } = plan;
  const serverPorts = firstPort === null ? [] : nodeNames.map((_, i) => firstPort + i);
  const listeners = options.keep === true ? await listenersFor(nodeNames, serverPorts) : null;
  const progress = new Progress();
  const settings: Record<string, string> = { ...requiringToken };
  const cluster = new TestCluster({
    ...plan,
    program: process.argv[1] ?? '',
    syncNames: `ANY 1 (${names})`,
    settings,
    settingsOf: listeners?.settingsOf ?? {},
    progress: (step) => progress.step(step),
  });
  const release = removeAtExit(cluster);
  try {
    const { version, binDirectory } = plan.installation;
    print(
      `${plan.nodes} servers of PostgreSQL ${version} (${binDirectory}), one worker each, in ${cluster.folder}`,
    );
    print(
      `synchronous_standby_names = 'ANY 1 (${names})', failover time T = ${plan.keepaliveTime} x ${plan.keepaliveCount} for a silent master\n`,
    );
    Object.assign(settings, prepareGate(cluster, progress));
    await show(cluster, progress);
    if (listeners !== null) await keepRunning(cluster, listeners);
    return exitCodes.done;
  } catch (error) {
    throw new CommandFailure(exitCodes.failed, `the demo failed: ${messageOf(error)}`, [cluster.logs(30)]);
  } finally {
    progress.end();
    await cluster.remove();
    release();
  }
}

/** The settings that load the commit gate, or none. A gate that is not installed is built into the cluster's folder. */
function prepareGate({ folder, options }: TestCluster, progress: Progress): Record<string, string> {
  const { binDirectory } = options.installation;
  if (gateLibrary(binDirectory, () => undefined) === 'installed') return { [preloadSetting]: 'pg_keeper' };
  progress.step('building the commit gate');
  try {
    const extension = dirname(shippedFile('extension/Makefile'));
    const library = join(folder, 'pg_keeper.so');
    if (buildGate(binDirectory, extension, library)) {
      // This fails on a file system that is mounted with noexec, from which no server could load the library.
      accessSync(library, constants.X_OK);
      return gateSettings(folder);
    }
    progress.step("going on without the gate, which needs make, a C compiler and the server's headers");
  } catch (error) {
    progress.step(`going on without the gate: ${messageOf(error)}`);
  }
  return {};
}

async function show(cluster: TestCluster, progress: Progress): Promise<void> {
  await cluster.create();
  progress.step('a client begins to write, one row at a time');
  await createWritesTable(cluster.node('n1').server);
  const writer = new Writer({ servers: cluster.nodes.map(({ server }) => server), number: 1, pauseMs: 1 });
  writer.start();
  try {
    await until('the client writes', () => writer.acknowledged.length > 0);
    await watchWriting(writer, progress, writeForMs);
    const before = writer.acknowledged.length;
    progress.step(`${before} rows acknowledged by n1. SIGKILL to every process of n1 now`);
    const failover = await failOver(cluster, writer, 'kill');
    const { oldMaster, newMaster } = failover;
    progress.step(
      `${newMaster.name} acknowledged the next row ${failover.outageMs.toFixed(0)} ms after the kill`,
    );
    progress.step(`${oldMaster.name} comes back as a standby`);
    await cluster.untilSettled(newMaster.name);
    await watchWriting(writer, progress, writeForMs / 2);
    await writer.stop();
    const audit = await auditWrites([writer], newMaster.server);
    const [rejoined] = await Promise.all([
      oldMaster.worker.untilDecision('rejoined', 0, 1000).catch(() => null),
    ]);
    progress.end();
    report(failover, audit.acknowledged, audit.lost.length, rejoined?.msg ?? null);
    print();
    // The table for terminals, also in a pipe.
    await runStatus({ dbname: newMaster.server.conninfo() }, 80);
    if (audit.lost.length > 0)
      throw new Error(`${audit.lost.length} acknowledged rows are missing on ${newMaster.name}`);
  } finally {
    await writer.stop();
  }
}

function report(failover: Failover, acknowledged: number, lost: number, rejoined: string | null): void {
  const { oldMaster, newMaster, outageMs, steps } = failover;
  print();
  print(`What ${newMaster.name} did after ${oldMaster.name} was killed (ms):`);
  for (const line of tableLines(
    ['at', 'step'],
    steps.map(({ atMs, what }) => [atMs, what]),
  ))
    print(`  ${line}`);
  print();
  print(`from the kill to the first acknowledged write   ${outageMs.toFixed(0)} ms`);
  print(`acknowledged rows, counted on ${newMaster.name}                ${acknowledged}`);
  print(`of these lost                                   ${lost}`);
  print(`${oldMaster.name}: ${rejoined ?? 'standby again'}`);
}

/** Lets the client write for `forMs`. On a terminal, shows the growing row count. */
async function watchWriting(writer: Writer, progress: Progress, forMs: number): Promise<void> {
  const end = performance.now() + forMs;
  while (performance.now() < end) {
    progress.live(`${writer.acknowledged.length} rows acknowledged`);
    await delay(100);
  }
}

/** The master's worker has made it, and the others copy it. */
function sharedToken(cluster: TestCluster): Promise<string> {
  return until('every node has the HTTP token', () => {
    const tokens = cluster.nodes.map(({ server }) =>
      parseToken(readFileOrEmpty(join(server.dataDirectory, tokenFileName))),
    );
    return new Set(tokens).size === 1 && (tokens[0] ?? false);
  });
}

async function keepRunning(cluster: TestCluster, listeners: Listeners): Promise<void> {
  const [first] = cluster.nodes;
  if (first === undefined) return;
  const psql = join(first.server.installation.binDirectory, 'psql');
  const conninfos = cluster.nodes.map(({ server }) => server.conninfo());
  const hosts = cluster.nodes.map(({ server }) => server.host).join(',');
  const ports = cluster.nodes.map(({ server }) => server.port).join(',');
  const token = await sharedToken(cluster);
  print(`\nThe cluster keeps running until Ctrl-C, or: kill ${process.pid}`);
  print('Watch it in a browser. Each node serves the dashboard:');
  for (const { name } of cluster.nodes)
    print(`  ${name}: ${linkWithToken(listeners.dashboardOf(name), token)}`);
  print('Connect to whichever server is master:');
  print(
    `  ${existsSync(psql) ? psql : 'psql'} "host=${hosts} port=${ports} user=postgres dbname=postgres target_session_attrs=read-write"`,
  );
  print('Try:');
  print('  SELECT * FROM pgkeeper.status;');
  print('  SELECT at, node, sentence FROM pgkeeper.events ORDER BY id DESC LIMIT 20;');
  print(`  SELECT count(*) FROM ${writesTable};`);
  print(`and in another shell:`);
  print(`  ${ownProgram()} status --watch -d "${conninfos[0]}"`);
  print(`  ${ownProgram()} explain -d "${conninfos[0]}"`);
  for (const { name, server } of cluster.nodes)
    print(`  kill -9 $(head -1 ${server.dataDirectory}/postmaster.pid)   # crash ${name}`);
  print('There is no systemd here to restart a worker that you kill. To start one by hand:');
  for (const { name, worker } of cluster.nodes) {
    print(`  ${name}: pid ${worker.pid}, log ${worker.logPath}`);
    print(`    ${ownProgram()} ${worker.command.map(shellWord).join(' ')}`);
  }
  await new Promise(() => setInterval(() => undefined, 60_000));
}

/**
 * The full command that runs this program. After `npm run demo` in a clone, `pgkeeper` is not on the PATH.
 */
function ownProgram(): string {
  const path = shellWord(process.argv[1] ?? 'pgkeeper');
  return path.includes('.js') ? `node ${path}` : path;
}

function planOf(options: DemoOptions): Plan {
  const nodes = numberOf(
    '--nodes',
    options.nodes ?? '3',
    3,
    9,
    'two servers have no majority without a witness',
  );
  const keepaliveCount = numberOf('--keepalive-count', options.keepaliveCount ?? '3', 1, 100, '');
  const firstPort =
    options.port === undefined ? null : numberOf('--port', options.port, 1024, 65_535 - nodes, '');
  const keepaliveTime = options.keepaliveTime ?? '1s';
  const duration = parseDuration(keepaliveTime);
  if (duration.kind === 'problem') throw wrongUsage(`--keepalive-time: ${duration.message}`);
  try {
    return {
      nodes,
      installation: findPostgres(options.bin ?? null),
      keepaliveTime,
      keepaliveCount,
      firstPort,
    };
  } catch (error) {
    // A wrong --bin is a usage error. A host without PostgreSQL is an ordinary failure.
    throw new CommandFailure(
      options.bin === undefined ? exitCodes.failed : exitCodes.usage,
      messageOf(error),
    );
  }
}

function numberOf(flag: string, text: string, min: number, max: number, why: string): number {
  const value = Number(text);
  if (text.trim() === '' || Number.isNaN(value)) throw wrongUsage(`${flag} ${text}: not a number`);
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw wrongUsage(
    `${flag} must be a whole number from ${min} to ${max}, not "${text}"${why === '' ? '' : `: ${why}`}`,
  );
}

/** Removes the cluster when this process ends: by a signal, a closed pipe, its parent's exit or an error. */
function removeAtExit(cluster: TestCluster): () => void {
  const removeNow = () => cluster.removeNow();
  const onSignal = (signal: NodeJS.Signals) => {
    cluster.removeNow();
    printStderr(`\n${signal}: everything removed`);
    process.exit(exitCodes.failed);
  };
  const onPipe = () => process.exit(exitCodes.failed);
  // Fires only under `npm run demo`, which opens an IPC channel. Without its parent the cluster would run on
  // unnoticed.
  const onOrphaned = () => {
    cluster.removeNow();
    process.exit(exitCodes.failed);
  };
  const signals: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP'];
  for (const signal of signals) process.on(signal, onSignal);
  process.on('disconnect', onOrphaned);
  process.stdout.on('error', onPipe);
  process.on('exit', removeNow);
  return () => {
    for (const signal of signals) process.off(signal, onSignal);
    process.off('disconnect', onOrphaned);
    process.off('exit', removeNow);
  };
}

/** Prints each step with the elapsed time. On a terminal it keeps a live status line below the steps. */
class Progress {
  readonly #startedAt = performance.now();
  readonly #isTerminal = process.stdout.isTTY === true;
  #hasLive = false;

  step(text: string): void {
    this.end();
    print(`${((performance.now() - this.#startedAt) / 1000).toFixed(1).padStart(5)} s  ${text}`);
  }

  live(text: string): void {
    if (!this.#isTerminal) return;
    process.stdout.write(`\r\x1b[2K         ${text}`);
    this.#hasLive = true;
  }

  end(): void {
    if (this.#hasLive) process.stdout.write('\r\x1b[2K');
    this.#hasLive = false;
  }
}
