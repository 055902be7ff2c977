/** `pgkeeper zone`: puts a server into a zone, waits until commits follow that, and says what it costs. */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import type { Session } from '../../cluster/connection/session.js';
import { warningText } from '../../cluster/diagnosis/finding.js';
import { commitsWaitFor } from '../../cluster/diagnosis/moves/readiness.js';
import { survivedLoss, zoneFindings } from '../../cluster/diagnosis/subjects/zones.js';
import {
  type ClusterPoll,
  holdsCommits,
  masterOf,
  pollCluster,
  settingsOfNode,
} from '../../cluster/polls/cluster-poll.js';
import { syncModeOf } from '../../cluster/polls/durability.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { syncSetOf } from '../../cluster/polls/sync-set.js';
import { needsTwoZones, nodesUnawareOfZones, usesAutoSync } from '../../cluster/polls/zones.js';
import { printZones, setZone } from '../../cluster/requests/zones.js';
import { parseStandbyNames } from '../../core/formats/standby-names.js';
import { replicaNamed } from '../../core/model/replicas.js';
import { areCommitsInTwoZones } from '../../core/model/zones.js';
import { autoNeeded } from '../../core/replication/sync-plan.js';
import { readUntil } from '../../poll-until.js';
import { type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { checkZone } from '../../terminal/zone-option.js';
import { formatDuration } from '../../text/duration.js';

export interface ZoneOptions extends ConnectionOptions {
  readonly json?: boolean;
}

/** The master's worker changes the synchronous set within a few polls. */
const settleMs = 5000;
const pollMs = 200;

export async function runZone(node: string, wanted: string, options: ZoneOptions): Promise<ExitCode> {
  const zone = wanted === 'default' ? null : wanted;
  checkZone('zone', zone ?? undefined);
  const { changed, cluster } = await onMaster(conninfoOf(options), async (session) => {
    const isChanged = await setZone(session.client, node, zone);
    printStderr(
      `${node} ${zone === null ? 'has no zone' : `is in zone ${zone}`}${isChanged ? '' : ', as before'}`,
    );
    await printZones(session.client);
    return { changed: isChanged, cluster: await settled(session) };
  });
  const found = cluster === null ? [] : zoneFindings(cluster);
  const warnings = found
    .filter(({ level, code }) => level !== 'ok' && code !== survivedLoss.code)
    .map(warningText);
  if (options.json === true) {
    const commits = cluster === null ? null : areCommitsInTwoZones(cluster.registry);
    printJson({ node, zone, changed, commits_in_two_zones: commits, warnings });
  }
  const isReplica = cluster !== null && replicaNamed(cluster.registry, node) !== undefined;
  if (isReplica) printStderr(`${node} is a replica, so its zone counts only once it is a node.`);
  for (const line of cluster === null || isReplica ? [] : costOf(cluster)) printStderr(line);
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  return exitCodes.done;
}

/** The zone is stored at this point, so a failed poll does not fail the command. */
async function settled(session: Session): Promise<ClusterPoll | null> {
  return readUntil(
    { everyMs: pollMs, timeoutMs: settleMs },
    () => pollCluster(session).catch(() => null),
    (cluster) => cluster === null || isSettled(cluster),
  );
}

function isSettled(cluster: ClusterPoll): boolean {
  const { registry } = cluster;
  const { syncNeeded } = registry;
  if (holdsCommits(cluster) || nodesUnawareOfZones(cluster).length > 0) return false;
  if (!usesAutoSync(cluster, registry.master ?? '') || syncNeeded === 0) return true;
  const inForce = parseStandbyNames(masterOf(cluster)?.observation.names ?? '');
  const isApplied = inForce.kind === 'parsed' && inForce.value.needed === syncNeeded;
  return isApplied && registry.syncWished === autoNeeded(registry, registry.master);
}

function costOf(cluster: ClusterPoll): readonly string[] {
  const { registry } = cluster;
  const master = masterOf(cluster);
  if (master === null || areCommitsInTwoZones(registry) !== true) return [];
  const { needed, members } = syncSetOf(registry);
  const { keepaliveTimeMs = 0, keepaliveCount = 0 } =
    settingsOfNode(master, registry.master ?? '').settings ?? {};
  const awaited = needed < members.length ? `${needed} of ${members.join(', ')}` : members.join(' and ');
  const isStrict = needsTwoZones(cluster, registry.master) || syncModeOf(cluster) === 'strict';
  const essential = members.filter((name) => isStrict && commitsWaitFor(cluster, name));
  const others = members.filter((name) => !essential.includes(name));
  const restart = members.length > 1 ? ' A clean stop or restart does not stall them.' : '';
  const stall = `If ${others.join(' or ')} fails, commits stall for T (${formatDuration(keepaliveTimeMs * keepaliveCount)}).${restart}`;
  return [
    `Every commit is in two zones. It waits for ${awaited}, so it takes a round trip to another zone.`,
    ...(essential.length > 0
      ? [`While ${essential.join(' or ')} is down, commits wait, because of strict mode.`]
      : []),
    ...(needed < members.length || others.length === 0 ? [] : [stall]),
    'pgkeeper check says what the loss of each zone would do.',
  ];
}
