/**
 * Finds out whether a replica has taken over while this site was down. The nodes have no session on a replica, and
 * they are a majority of their own cluster, so they would otherwise elect a second master.
 */
import { pollServer } from '../../cluster/polls/server-poll.js';
import { allServers } from '../../core/links/links.js';
import { replicasOf } from '../../core/model/replicas.js';
import { isDrill, type Registry } from '../../core/model/types.js';
import type { Next } from '../../jobs/scheduler.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';

const timeoutMs = 3000;
const options = { applicationName: 'pgkeeper take-over watch', connectTimeoutMs: timeoutMs };

export interface TakeOverWatchOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly onTakeOver: (registry: Registry) => void;
  readonly delayElection?: (forMs: number) => void;
  /** The first election may be waiting. */
  readonly isUrgent?: () => boolean;
}

/** Asks from the worker's start until every replica has answered, because the link may return after the hosts. */
export class TakeOverWatch {
  readonly #options: TakeOverWatchOptions;
  readonly #answered = new Set<string>();

  constructor(watch: TakeOverWatchOptions) {
    this.#options = watch;
  }

  /** It is busy until the local server answers. */
  async run(): Promise<Next> {
    const watch = this.#options;
    const ours = await registryAt(watch.ownConninfo);
    if (ours === undefined) return 'busy';
    if (ours === null || !allServers(ours).has(watch.nodeName)) return 'asleep';
    const conninfos = replicasOf(ours).map(({ conninfo }) => conninfo);
    const ask = (conninfo: string): Promise<boolean> => askReplica(conninfo, ours, watch);
    if (!(await askRemaining(conninfos, this.#answered, ask))) return watch.isUrgent?.() ? 'busy' : 'idle';
    watch.delayElection?.(0);
    return 'asleep';
  }
}

/**
 * True once every replica has answered. One answer is not enough, because a replica at this site knows nothing of a
 * take-over. A silent replica does not delay the answer of another.
 */
export async function askRemaining(
  conninfos: readonly string[],
  answered: Set<string>,
  ask: (conninfo: string) => Promise<boolean>,
): Promise<boolean> {
  await Promise.all(
    conninfos.map(async (conninfo) => {
      if (!answered.has(conninfo) && (await ask(conninfo))) answered.add(conninfo);
    }),
  );
  return conninfos.every((conninfo) => answered.has(conninfo));
}

/** False if the question is still open. */
async function askReplica(
  conninfo: string,
  ours: Registry,
  { nodeName, onTakeOver, delayElection }: TakeOverWatchOptions,
): Promise<boolean> {
  const theirs = await registryAt(conninfo);
  if (theirs?.systemIdentifier !== ours.systemIdentifier) return false;
  if (theirs.epoch <= ours.epoch || allServers(theirs).has(nodeName)) return true;
  if (isDrill(theirs) !== isDrill(ours) || isRestoredCopy(theirs, ours)) return true;
  const askedAt = performance.now();
  const ageMs = await numberAt(conninfo, takeOverAgeSql, [ours.epoch]);
  // A dead host takes the whole timeout.
  if (ageMs !== null) delayElection?.(3 * timeoutMs);
  if (ageMs !== null && !(await hasRunThroughout(ours, askedAt - ageMs))) onTakeOver(theirs);
  return ageMs !== null;
}

/** A take-over keeps the list of promotions. `init --from-backup` begins a new one, which has no epoch. */
function isRestoredCopy({ promotions }: Registry, ours: Registry): boolean {
  const isShared = promotions.some(({ id }) => ours.promotions.some((one) => one.id === id));
  return !isShared && promotions[0]?.epoch === undefined;
}

/** Events are deleted after a while. The take-over is then at least as old as the oldest one that is left. */
const takeOverAgeSql = `select coalesce(extract(epoch from clock_timestamp() - min(at))::float8 * 1000, 0) as value
  from pgkeeper.events where epoch > $1`;
const serverAgeSql =
  'select extract(epoch from clock_timestamp() - pg_postmaster_start_time())::float8 * 1000 as value';

/**
 * True if a node's server is older than the take-over. This site was not lost then. The take-over may be an undeclared
 * drill, which must not stop the cluster. Only durations are compared, each from one clock. `takenOverAt` is by this
 * process's clock, so that a slow answer does not make a server seem older.
 */
async function hasRunThroughout(ours: Registry, takenOverAt: number): Promise<boolean> {
  const nodes = ours.nodes.filter(({ kind }) => kind === 'node');
  const areOlder = nodes.map(async ({ conninfo }) => {
    const ageMs = await numberAt(conninfo, serverAgeSql, []);
    return ageMs !== null && performance.now() - ageMs < takenOverAt;
  });
  return (await Promise.all(areOlder)).includes(true);
}

/** Undefined if the server does not answer, and null if it has no cluster state. */
function registryAt(conninfo: string): Promise<Registry | null | undefined> {
  return withClient(conninfo, options, (client) => pollServer(client, true, null, timeoutMs)).then(
    ({ observation }) => observation.registry,
    () => undefined,
  );
}

function numberAt(conninfo: string, sql: string, values: readonly unknown[]): Promise<number | null> {
  return withClient(conninfo, options, (client) => queryWithTimeout(client, sql, values, timeoutMs)).then(
    ({ rows }) => Number(rows[0]?.value),
    () => null,
  );
}
