/** Checks that each configured PgBouncer answers, can be paused, and leads to the master. */

import type { Session } from '../../../cluster/connection/session.js';
import { about, type Finding } from '../../../cluster/diagnosis/finding.js';
import { isOfFullMaster } from '../../../cluster/diagnosis/subjects/connections.js';
import { lostPools } from '../../../cluster/diagnosis/subjects/missing-pools.js';
import {
  nodeOnSilentHost,
  noPoolFindings,
  poolAdvice,
  reportedPoolFaults,
} from '../../../cluster/diagnosis/subjects/pools.js';
import { unreadFinding } from '../../../cluster/diagnosis/unread.js';
import { type ClusterPoll, masterOf } from '../../../cluster/polls/cluster-poll.js';
import { consolesOf, faultOfPool, nodeAtPool, pollEach } from '../../../cluster/polls/pool-poll.js';
import { readFailureOf } from '../../../cluster/polls/read-failure.js';
import { formatHostPort, withKeywords } from '../../../core/formats/conninfo.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { readConsoleSettings, show } from '../../../postgres/upkeep/pool-console.js';
import { isOwnPool, poolRole } from '../../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../../process/platform.js';
import { isManagedPool } from '../../../proxy/managed.js';
import { type Capacity, capPerDatabase, maxSessionsOf, readCapacity } from '../../../proxy/pool-capacity.js';
import { demandsOf, type PoolRow, sessionsPerPool } from '../../../proxy/pool-share.js';
import type { LoadedSettings } from '../../../settings/load.js';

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
  const { available, maxConnections, databases } = capacity;
  const isManaged = await Promise.all(
    logins.map(async (one) => isManagedPool(await readConsoleSettings(one))),
  );
  const share = sessionsPerPool(capacity, Math.max(nodes, logins.length));
  const limits = await Promise.all(
    logins.map((one, i) => (isManaged[i] ? share : maxSessionsOf(one, capacity))),
  );
  const total = limits.reduce((a, b) => a + b);
  if (total <= available)
    return (
      await Promise.all(logins.filter((_, i) => isManaged[i]).map((one) => crowdedFindings(one, share)))
    ).flat();
  const text = `the pools (${logins.map(formatHostPort).join(', ')}) may open ${total} sessions in ${databases.length} databases, but max_connections = ${maxConnections} leaves them ${available}: a burst locks other clients out`;
  const how =
    localPlatform() === 'run' ? 'in POOL_SET or pooler.settings' : 'with pgkeeper proxy-config --set';
  const fix = `raise max_connections with pgkeeper set, or give each pool max_db_connections=${capPerDatabase(capacity, logins.length)} ${how}`;
  return [about('warning', null, 'pool size', text, fix)];
}

/** A managed pool never exceeds its share. With a database for each session, its databases take turns. */
async function crowdedFindings(login: string, share: number): Promise<readonly Finding[]> {
  const { size } = demandsOf(await show<PoolRow>(login, 'POOLS'), poolRole);
  if (size < share) return [];
  const text = `${size} databases are in use in the pool ${formatHostPort(login)}, which has only ${share} sessions, so their clients wait for each other`;
  return [
    about(
      'warning',
      null,
      'pool size',
      text,
      'raise max_connections with pgkeeper set, and run pgkeeper restart',
    ),
  ];
}
