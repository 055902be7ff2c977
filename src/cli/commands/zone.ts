/** `pgkeeper zone`: puts a server into a zone, waits until commits follow that, and says what it costs. */

import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import type { Session } from '../../cluster/connection/session.js';
import { warningText } from '../../cluster/diagnosis/finding.js';
import { survivedLoss, zoneFindings } from '../../cluster/diagnosis/subjects/zones.js';
import {
  type ClusterPoll,
  holdsCommits,
  masterOf,
  pollCluster,
  settingsOfNode,
} from '../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { syncSetOf } from '../../cluster/polls/sync-set.js';
import { areCommitsInTwoZones, isAutoSync, nodesIgnoringZones } from '../../cluster/polls/zones.js';
import { setZone } from '../../cluster/requests/zones.js';
import { parseStandbyNames } from '../../core/formats/standby-names.js';
import { type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { printJson, say } from '../../terminal/output.js';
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
  const { changed, cluster } = await onMaster(conninfoOf(options), async (session) => ({
    changed: await setZone(session.client, node, zone),
    cluster: await settled(session),
  }));
  const found = cluster === null ? [] : zoneFindings(cluster);
  const warnings = found
    .filter(({ level, code }) => level !== 'ok' && code !== survivedLoss.code)
    .map(warningText);
  if (options.json === true) {
    const commits = cluster === null ? null : areCommitsInTwoZones(cluster.registry);
    printJson({ node, zone, changed, commits_in_two_zones: commits, warnings });
  }
  say(`${node} ${zone === null ? 'has no zone' : `is in zone ${zone}`}${changed ? '' : ', as before'}`);
  for (const line of cluster === null ? [] : costOf(cluster)) say(line);
  for (const warning of warnings) say(`warning: ${warning}`);
  return exitCodes.done;
}

/** The zone is stored at this point, so a failed poll does not fail the command. */
async function settled(session: Session): Promise<ClusterPoll | null> {
  for (const endsAt = performance.now() + settleMs; ; await delay(pollMs)) {
    const cluster = await pollCluster(session).catch(() => null);
    if (cluster === null || isSettled(cluster) || performance.now() > endsAt) return cluster;
  }
}

function isSettled(cluster: ClusterPoll): boolean {
  const { syncWish, syncNeeded } = cluster.registry;
  if (holdsCommits(cluster) || nodesIgnoringZones(cluster).length > 0) return false;
  if (!syncWish.endsWith('(*)')) return true;
  const inForce = parseStandbyNames(masterOf(cluster)?.observation.names ?? '');
  return (
    isAutoSync(cluster) &&
    (syncNeeded === 0 || (inForce.kind === 'parsed' && inForce.value.needed === syncNeeded))
  );
}

function costOf(cluster: ClusterPoll): readonly string[] {
  const { registry } = cluster;
  const master = masterOf(cluster);
  if (master === null || areCommitsInTwoZones(registry) !== true) return [];
  const { needed, members } = syncSetOf(registry);
  const { keepaliveTimeMs = 0, keepaliveCount = 0 } =
    settingsOfNode(master, registry.master ?? '').settings ?? {};
  const awaited = needed < members.length ? `${needed} of ${members.join(', ')}` : members.join(' and ');
  const stall = `If ${members.join(' or ')} fails, commits stall for T (${formatDuration(keepaliveTimeMs * keepaliveCount)}). A clean stop or restart does not stall them.`;
  return [
    `Every commit is in two zones. It waits for ${awaited}, so it takes a round trip to another zone.`,
    ...(needed < members.length ? [] : [stall]),
    'pgkeeper check says what the loss of each zone would do.',
  ];
}
