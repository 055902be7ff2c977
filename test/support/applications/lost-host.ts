/** Four kinds of client of each driver, behind `connect`, while a host goes silent. */
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../../src/testbed/until.js';
import { auditRows } from '../../../src/testbed/writer.js';
import { assertNoneLost } from '../safety.js';
import { type Application, type Driver, drivers } from './application.js';
import { type PoolHosts, slowTable, untilAllWait, untilAllWrite } from './pool-hosts.js';

const workloads = {
  /** Writes ten times a second. */
  busy: {},
  /** Has a query on the server when the host is lost. Its next query is quick. */
  'long query': { table: slowTable, variables: { APP_WAIT_AFTER: '1' } },
  /** Has open connections, and first uses them again `idleMs` after the loss. */
  idle: { variables: { APP_WAIT_AFTER: '1' } },
  /** Makes its pool at the moment of the loss. */
  new: { writers: 6, variables: { APP_WAIT_AFTER: '0' } },
} as const;

export type ClientKind = keyof typeof workloads;
export const clientKinds = Object.keys(workloads) as readonly ClientKind[];
const idleMs = 10_000;

export interface Wait {
  readonly driver: Driver;
  readonly kind: ClientKind;
  /** The longest time that a writer went without a commit. */
  readonly waitMs: number;
  readonly errors: readonly string[];
}

/** Fails unless every client writes again while the host is still silent. The host stays so. All clients of the pool port use its pool. */
export async function loseHost(
  scene: PoolHosts,
  name: string,
  port: 'write' | 'pool',
): Promise<readonly Wait[]> {
  const start = () => startClients(scene, port);
  const clients = await (port === 'pool' ? scene.withOnlyPool(name, start) : start());
  const of = (kind: ClientKind) => clients.flatMap((one) => (one.kind === kind ? [one.application] : []));
  const goOn = (kind: ClientKind): void => {
    for (const application of of(kind)) application.goOn();
  };
  // The random part moves the loss between two keepalive probes.
  await delay(1000 + 1000 * Math.random());
  const lostAt = scene.lose(name);
  goOn('new');
  const survivor = until(
    'a master on another host takes a write',
    async () => {
      const end = 'update public.slow_queries set is_on = false returning 1';
      for (const node of scene.cluster.nodes)
        if (node.name !== name && (await node.server.poll(end)).length > 0) return node;
      return null;
    },
    60_000,
    250,
  );
  const [master] = await Promise.all([survivor, delay(idleMs)]);
  const wokenAt = Date.now();
  goOn('idle');
  await untilAllWrite(
    clients.map(({ application }) => application),
    wokenAt,
  );
  const waits = clients.map(
    ({ kind, application }): Wait => ({
      driver: application.driver,
      kind,
      waitMs: application.longestWaitMs(kind === 'idle' ? wokenAt : lostAt),
      errors: application.errorsSince(lostAt),
    }),
  );
  const rows = of('busy').flatMap(({ acknowledged }) => acknowledged);
  scene.stopApplications();
  assertNoneLost(await auditRows(rows, master.server), 'the master');
  return waits;
}

async function startClients(
  scene: PoolHosts,
  port: 'write' | 'pool',
): Promise<readonly { kind: ClientKind; application: Application }[]> {
  const clients = clientKinds.flatMap((kind) =>
    drivers.map((driver) => ({ kind, application: scene.start(driver, { ...workloads[kind], port }) })),
  );
  const connected = clients.flatMap(({ kind, application }) => (kind === 'new' ? [] : [application]));
  await untilAllWrite(connected, 0, 120_000);
  await untilAllWait(clients.flatMap(({ kind, application }) => (kind === 'new' ? [application] : [])));
  const { server } = await scene.master();
  await server.query('update public.slow_queries set is_on = true');
  for (const { kind, application } of clients) if (kind === 'long query') application.goOn();
  const sleepers = `select from pg_stat_activity where wait_event = 'PgSleep'`;
  await until(
    'the long queries run',
    async () => (await server.poll(sleepers)).length === 3 * drivers.length,
  );
  return clients;
}
