/** Checks that each configured PgBouncer answers, can be paused, and leads to the master. */

import type { Session } from '../../cluster/connection/session.js';
import { about, type Finding } from '../../cluster/diagnosis/finding.js';
import { isOfFullMaster } from '../../cluster/diagnosis/subjects/connections.js';
import { unreadFinding } from '../../cluster/diagnosis/unread.js';
import { type ClusterPoll, masterOf } from '../../cluster/polls/cluster-poll.js';
import { consolesOf, faultOfPool, nodeAtPool, pollEach } from '../../cluster/polls/pool-poll.js';
import { readFailureOf } from '../../cluster/polls/read-failure.js';
import { formatHostPort, withKeywords } from '../../core/formats/conninfo.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { readConsoleSettings, show } from '../../postgres/upkeep/pool-console.js';
import { isOwnPool, poolRole } from '../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../process/platform.js';
import type { LoadedSettings } from '../../settings/load.js';
import { isManagedPool } from '../files/managed.js';
import { type Capacity, maxSessionsOf, readCapacity } from '../files/pool-capacity.js';
import { sessionLimitIn, sessionsPerPool } from '../files/pool-limits.js';
import { lostPools } from '../findings/missing-pools.js';
import { nodeOnSilentHost, noPoolFindings, poolAdvice, reportedPoolFaults } from '../findings/pools.js';

export async function poolFindings(
  settings: LoadedSettings,
  node: string,
  { client, conninfo: server }: Session,
  cluster: ClusterPoll | null,
): Promise<readonly Finding[]> {
  const consoles = consolesOf(settings);
  // An invalid setting is reported elsewhere.
  if (consoles.kind === 'problem') return [];
  const listed = consoles.conninfos.map(formatHostPort);
  // `pgkeeper run` takes a pool that does not answer out of the setting.
  const lost = (cluster === null ? [] : lostPools(cluster)).filter(
    ({ fault }) => !listed.includes(fault.address),
  );
  const conninfos = [
    ...consoles.conninfos,
    ...lost.map(({ conninfo }) => withKeywords(conninfo, { dbname: 'pgbouncer' })),
  ];
  const polls = await pollEach(conninfos, server);
  const { database } = parseTarget(server);
  const target = cluster && { registry: cluster.registry, database, hasMaster: masterOf(cluster) !== null };
  const faults = await Promise.all(
    polls.map((poll, place) => faultOfPool(conninfos[place] ?? '', poll, target)),
  );
  const isExplained = faults.map(
    (fault) => fault !== null && cluster !== null && isOfFullMaster(cluster, fault),
  );
  const silentNodes = await Promise.all(
    faults.map(
      async (fault) =>
        fault && cluster && nodeOnSilentHost(cluster, await nodeAtPool(fault.address, cluster.registry)),
    ),
  );
  const findings = polls.flatMap((poll, place) => {
    const fault = faults[place] ?? null;
    if (isExplained[place]) return [];
    if (fault === null) {
      const leads = poll.login !== undefined && isOwnPool(poll.login) && target?.hasMaster === true;
      return about('ok', node, 'pgbouncer', leads ? `${poll.text}, and leads to the master` : poll.text);
    }
    const { text, fix } = poolAdvice(
      fault,
      cluster?.registry.master ?? null,
      localPlatform(),
      silentNodes[place],
    );
    return about('warning', fault.kind === 'path' ? null : node, 'pgbouncer', text, fix);
  });
  const own = polls.flatMap(({ login }) => login ?? []).filter(isOwnPool);
  const ofCapacity =
    own.length === 0
      ? []
      : await readCapacity(client, cluster?.nodes.length ?? 1).then(
          (capacity) =>
            capacityFindings(
              own,
              capacity,
              cluster?.nodes.filter(({ voter }) => voter.kind === 'node').length ?? 1,
            ),
          (error: unknown) => [
            unreadFinding({
              node,
              what: 'the connections that are left for the pools',
              ...readFailureOf(error),
            }),
          ],
        );
  const reported = cluster === null ? [] : reportedPoolFaults(cluster);
  return [
    ...findings,
    ...(isExplained.includes(true) ? [] : noPoolFindings(faults, reported)),
    ...ofCapacity,
  ];
}

async function capacityFindings(
  logins: readonly string[],
  capacity: Capacity,
  nodes: number,
): Promise<readonly Finding[]> {
  const { available, maxConnections } = capacity;
  const share = sessionsPerPool(capacity, Math.max(nodes, logins.length));
  const pools = await Promise.all(
    logins.map(async (login) => {
      const settings = await readConsoleSettings(login);
      const limit = sessionLimitIn(settings) ?? (isManagedPool(settings) ? share : null);
      return { login, limit, most: limit ?? (await maxSessionsOf(login, capacity)) };
    }),
  );
  const total = pools.reduce((sum, { most }) => sum + most, 0);
  if (total <= available)
    return (
      await Promise.all(
        pools.map(({ login, limit }) => (limit === null ? [] : crowdedFindings(login, limit))),
      )
    ).flat();
  const text = `the pools (${logins.map(formatHostPort).join(', ')}) may open ${total} sessions, but max_connections = ${maxConnections} leaves them ${available}: a burst locks other clients out`;
  const how =
    localPlatform() === 'run'
      ? `set POOL_SESSIONS or pooler.sessions to ${sessionsPerPool(capacity, logins.length)}`
      : 'repeat pgkeeper proxy-config for each pool, with --unset for any default_pool_size or max_db_connections of yours';
  return [about('warning', null, 'pool size', text, `raise max_connections with pgkeeper set, or ${how}`)];
}

/** With a busy database for each of the pool's sessions, the databases take turns. */
async function crowdedFindings(login: string, limit: number): Promise<readonly Finding[]> {
  const rows = await show<{ database: string; user: string; sv_active: number; cl_waiting: number }>(
    login,
    'POOLS',
  );
  const busy = rows.filter(
    (row) => row.user !== poolRole && Number(row.sv_active) + Number(row.cl_waiting) > 0,
  );
  const { size } = new Set(busy.map(({ database }) => database));
  if (size < limit) return [];
  const text = `${size} databases are in use in the pool ${formatHostPort(login)}, which has only ${limit} sessions, so their clients wait for each other`;
  return [
    about(
      'warning',
      null,
      'pool size',
      text,
      `raise max_connections with pgkeeper set, and run pgkeeper restart${localPlatform() === 'run' ? '; then raise POOL_SESSIONS or pooler.sessions' : ''}`,
    ),
  ];
}
