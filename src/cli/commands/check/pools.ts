/** Checks that each configured PgBouncer answers, can be paused, and leads to the master. */

import type { Session } from '../../../cluster/connection/session.js';
import { about, type Finding } from '../../../cluster/diagnosis/finding.js';
import { unreadFinding } from '../../../cluster/diagnosis/unread.js';
import { answerOf, type ClusterPoll, masterOf } from '../../../cluster/polls/cluster-poll.js';
import { consolesOf, pathProblem, pollEach } from '../../../cluster/polls/pool-poll.js';
import { readFailureOf } from '../../../cluster/polls/read-failure.js';
import { addressOf } from '../../../core/detection/suspicion.js';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { targetsOfConsole } from '../../../postgres/upkeep/pool-console.js';
import { isOwnPool } from '../../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../../process/platform.js';
import { type Capacity, capPerDatabase, maxSessionsOf, readCapacity } from '../../../proxy/pool-capacity.js';
import { resolveAddresses } from '../../../settings/hba/known-logins.js';
import type { LoadedSettings } from '../../../settings/load.js';
import { poolPathFix } from '../../../text/proxy-advice.js';

export async function poolFindings(
  settings: LoadedSettings,
  node: string,
  { client, conninfo: server }: Session,
  cluster: ClusterPoll | null,
): Promise<readonly Finding[]> {
  const consoles = consolesOf(settings);
  // An invalid setting is reported elsewhere.
  if (consoles.kind === 'problem') return [];
  const polls = await pollEach(consoles.conninfos, server);
  const findings = consoles.conninfos.map(async (conninfo, place) => {
    const { ok = false, text = '', isStopped, login } = polls[place] ?? {};
    const removal = isOwnPool(conninfo)
      ? localPlatform() === 'run'
        ? 'take it out of --pools'
        : `run pgkeeper proxy-config --remove-pool ${formatHostPort(conninfo)}`
      : 'remove it from pg_keeper.pgbouncer';
    if (!ok)
      return about(
        'warning',
        node,
        'pgbouncer',
        text,
        `${isStopped ? 'start' : 'a switchover would fail: fix'} this PgBouncer, or ${removal}`,
      );
    if (login !== undefined && isOwnPool(login) && cluster !== null && masterOf(cluster) !== null) {
      const problem = await pathProblem(login, parseTarget(server).database, cluster.registry.master);
      return problem === null
        ? about('ok', node, 'pgbouncer', `${text}, and leads to the master`)
        : about('warning', null, 'pgbouncer', problem, poolPathFix);
    }
    const standby = cluster === null || isOwnPool(conninfo) ? null : await standbyBehind(conninfo, cluster);
    if (standby === null) return about('ok', node, 'pgbouncer', text, null);
    return about(
      'warning',
      node,
      'pgbouncer',
      `PgBouncer ${formatHostPort(conninfo)} points at the standby ${standby} and not at the master, so every write through it fails`,
      `run pg_keeper.after_command by hand on ${cluster?.registry.master}; a pool of pgkeeper proxy-config --pooler follows the master by itself`,
    );
  });
  const own = polls.flatMap(({ login }) => login ?? []).filter(isOwnPool);
  const ofCapacity =
    own.length === 0
      ? []
      : await readCapacity(client, cluster?.nodes.length ?? 1).then(
          (capacity) => capacityFindings(own, capacity),
          (error: unknown) => [
            unreadFinding({
              node,
              what: 'the connections that are left for the pools',
              ...readFailureOf(error),
            }),
          ],
        );
  return [...(await Promise.all(findings)), ...ofCapacity];
}

async function capacityFindings(logins: readonly string[], capacity: Capacity): Promise<readonly Finding[]> {
  const { available, maxConnections, databases } = capacity;
  const total = (await Promise.all(logins.map((one) => maxSessionsOf(one, capacity)))).reduce(
    (a, b) => a + b,
  );
  if (total <= available) return [];
  const text = `the pools (${logins.map(formatHostPort).join(', ')}) may open ${total} sessions in ${databases.length} databases, but max_connections = ${maxConnections} leaves them ${available}: a burst locks other clients out`;
  const how =
    localPlatform() === 'run' ? 'in POOL_SET or pooler.settings' : 'with pgkeeper proxy-config --set';
  const fix = `raise max_connections, or give each pool max_db_connections=${capPerDatabase(capacity, logins.length)} ${how}`;
  return [about('warning', null, 'pool size', text, fix)];
}

/** Null if any of its databases leads to the master: the others may be meant for reads. */
async function standbyBehind(conninfo: string, cluster: ClusterPoll): Promise<string | null> {
  const placesOf = async ({ host, port }: { host: string; port: number }): Promise<readonly string[]> =>
    (await resolveAddresses(host)).flatMap((address) => (address === null ? [] : `${address} ${port}`));
  const targets = new Set((await Promise.all((await targetsOfConsole(conninfo)).map(placesOf))).flat());
  let standby: string | null = null;
  for (const { name, conninfo: registered, kind } of cluster.registry.nodes) {
    const address = kind === 'node' ? addressOf(registered) : null;
    if (address === null || !(await placesOf(address)).some((place) => targets.has(place))) continue;
    if (name === cluster.registry.master) return null;
    if (answerOf(cluster, name)?.observation.inRecovery !== false) standby = name;
  }
  return standby;
}
