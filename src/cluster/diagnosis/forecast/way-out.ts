/** What an operator can do about an election that is blocked. Pure. */
import { replicationConninfo } from '../../../core/detection/replication-host.js';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import { isInMaintenance } from '../../../core/model/plan.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { mayStillRun } from '../../../text/forced-advice.js';
import {
  answeringNodes,
  type ClusterPoll,
  heldByMaster,
  masterOf,
  nodeOf,
  settingsOfNode,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import { usesTieBreak, votesToElect } from '../../polls/quorum.js';
import type { Answered } from '../../polls/server-poll.js';
import { missingCommitsText } from './missing-commits.js';
import { neverPromoted } from './never-promoted.js';

export const slowHostsFix =
  'first give the hosts more CPU time, and look again; a server that does not answer may only be slow';

/**
 * `first` is the best candidate. `waitsForLost` is true if there is no master and votes or commits are
 * missing. Returns null if the operator only has to wait.
 */
export function wayOutOf(
  cluster: ClusterPoll,
  first: string | undefined,
  waitsForLost: boolean,
): string | null {
  if (first === undefined) return neverPromoted(cluster)?.fix ?? maintenanceFix(cluster, waitsForLost);
  return waitsForLost ? lostServersFix(cluster, first, '--dry-run') : null;
}

/** The one of two nodes that answers, if it lacks the tie-break and so waits for the other or for an operator. */
export function awaitsOperator(cluster: ClusterPoll): string | null {
  const [left, ...others] = answeringNodes(cluster).map(({ voter }) => voter.name);
  if (left === undefined || others.length > 0 || masterOf(cluster) !== null) return null;
  return usesTieBreak(cluster, left) && votesToElect(cluster, left) > 1 ? left : null;
}

export function lostHostFix({ registry }: ClusterPoll, left: string): string {
  const other = registry.voters.find(({ name }) => name !== left)?.name;
  return `start the host of ${other} and its worker, or repair the network; if that host is down for good, run: pgkeeper failover ${shellWord(left)} --accept-data-loss`;
}

function lostServersFix(cluster: ClusterPoll, name: string, options: string): string {
  const missing = missingCommitsText(cluster, name);
  const warning = silentMasterWarning(cluster);
  const notes = `${missing === null ? '' : ` (${missing})`}${warning === null ? '' : `. ${warning}`}`;
  if (awaitsOperator(cluster) === name) return `${lostHostFix(cluster, name)}${notes}`;
  return `bring back the missing servers, with pgkeeper set-address if they have new addresses; if they are permanently lost, pgkeeper failover ${name} ${options} shows what a failover without them would lose${notes}`;
}

/** Only a master can end a maintenance. Without one, such a node leads only on a failover request. */
function maintenanceFix(cluster: ClusterPoll, waitsForLost: boolean): string | null {
  if (masterOf(cluster) !== null) return null;
  const { registry } = cluster;
  const answering = answeringNodes(cluster).map(({ voter }) => voter.name);
  const hasWorker = (one: string): boolean => workerStateOf(cluster, one) !== null;
  const names = answering.filter((one) => isInMaintenance(registry, one) && hasWorker(one));
  const name =
    names.find((one) => one === registry.master) ??
    names.find((one) => missingCommitsText(cluster, one) === null) ??
    names[0];
  if (name === undefined) return null;
  if (waitsForLost) return lostServersFix(cluster, name, '--despite-maintenance --dry-run');
  const idle = answering.find((one) => !isInMaintenance(registry, one) && !hasWorker(one));
  if (idle !== undefined) return `start the worker of ${idle}`;
  return `${name} is in maintenance; if nobody works on its server: pgkeeper failover ${name} --despite-maintenance`;
}

/** The stream from a host that has lost power shows as streaming until wal_receiver_timeout. */
function hasLiveStream(poll: Answered, name: string): boolean {
  const { walReceiver } = poll.observation;
  const { settings } = settingsOfNode(poll, name);
  const failoverMs =
    settings === null ? Number.POSITIVE_INFINITY : settings.keepaliveTimeMs * settings.keepaliveCount;
  return walReceiver?.status === 'streaming' && (walReceiver.lastMessageAgeMs ?? 0) < failoverMs;
}

/** Says that the master may still run, with any sign that it does. Null if its server answers. */
export function silentMasterWarning(cluster: ClusterPoll): string | null {
  const { master } = cluster.registry;
  const poll = nodeOf(cluster, master)?.poll;
  if (poll?.kind !== 'silent') return null;
  const signs = [
    ...(['auth', 'too-many-connections', 'privilege'].includes(poll.failure.kind)
      ? ['its server refuses this login']
      : []),
    ...[...heldByMaster(cluster)].map((name) => `it holds the vote of ${name}`),
    ...answeringNodes(cluster).flatMap(({ voter, poll }) =>
      hasLiveStream(poll, voter.name) &&
      formatHostPort(poll.observation.primaryConninfo) ===
        formatHostPort(replicationConninfo(nodeOf(cluster, master)?.voter ?? voter))
        ? `${voter.name} still has a stream from it`
        : [],
    ),
  ];
  return signs.length === 0 ? mayStillRun : `${mayStillRun}. Signs that ${master} runs: ${signs.join('; ')}`;
}
