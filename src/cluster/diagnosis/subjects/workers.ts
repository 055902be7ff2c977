/** Nodes without a worker, without a vote, or that are never promoted. Pure. */

import { priorityOf } from '../../../core/model/plan.js';
import { howTo } from '../../../text/platform-advice.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import {
  answeringNodes,
  answerOf,
  heldByMaster,
  isSameNode,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import { votesOfMaster } from '../../polls/quorum.js';
import type { Answered } from '../../polls/server-poll.js';
import type { Condition, Finding } from '../finding.js';
import { about, condition, nodeFinding } from '../finding.js';
import { validPermit } from './master-lease.js';
import { unreachable } from './reachability.js';

const noWorker = condition('no-worker', 'problem', 'worker', 'polled');
const noVote = condition('no-vote', 'warning', 'votes', 'polled');
/** Every restart of a voter causes this for a moment, and the commands show the count of the votes. */
const missingVote: Condition = { ...noVote, shownBy: [] };

/** A worker connects to a server that has started well within this time. */
const connectMs = 30_000;

export function workerFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  const nodes = answeringNodes(cluster);
  const unvoted = registry.nodes.filter(({ name }) => !registry.voters.some((voter) => voter.name === name));
  return [
    ...nodes.map(({ voter, poll }) => stateFinding(cluster, voter.name, poll)),
    ...lockedOutFindings(cluster),
    ...missingVoteFindings(cluster),
    ...unvoted.map(({ name, kind }) =>
      nodeFinding(
        noVote,
        name,
        'is registered but has no vote yet',
        `it gets its vote automatically as soon as it ${kind === 'node' ? 'streams from the master' : 'answers'}`,
      ),
    ),
    ...nodes
      .filter(({ voter, poll }) => priorityOf(registry, voter.name, poll.observation.priority) === 0)
      .map(({ voter }) =>
        about('warning', voter.name, 'priority', 'has priority 0: it votes, but is never promoted'),
      ),
  ];
}

/** Workers that show on the other servers, while their own server runs without a session of theirs. */
function lockedOutFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.nodes.flatMap(({ voter: { name }, poll }) => {
    const state = workerStateOf(cluster, name);
    if (state === null || state.isSettled || state.isChanging) return [];
    const isLockedOut =
      poll.kind === 'answered'
        ? poll.observation.birthAgeMs > connectMs && !poll.workers.some((one) => isSameNode(one, name))
        : poll.failure.kind === 'too-many-connections' &&
          ['standby:ready', 'unreachable'].includes(state.name);
    const text = 'runs, but its own worker cannot connect to it, so it cannot be master';
    return isLockedOut ? [nodeFinding(unreachable, name, text, "its worker's log has the error")] : [];
  });
}

/** A voter that is down, and a master without a majority, have graver findings. */
function missingVoteFindings(cluster: ClusterPoll): readonly Finding[] {
  const { master, voters } = cluster.registry;
  const { held, needed } = votesOfMaster(cluster);
  if (held < needed) return [];
  const holds = heldByMaster(cluster);
  const text = `answers, but the master ${master} lacks its vote, so the loss of another server may stop the writes`;
  return voters
    .filter(({ name }) => !holds.has(name) && answerOf(cluster, name) !== null)
    .map(({ name }) => nodeFinding(missingVote, name, text, `read the log of the worker of ${master}`));
}

function stateFinding(cluster: ClusterPoll, name: string, { observation }: Answered): Finding {
  const state = workerStateOf(cluster, name);
  if (state === null) {
    const isSpared = name === cluster.registry.master && validPermit(cluster) !== null;
    const ofMaster = isSpared
      ? 'its lease is not renewed, and a failed synchronous standby is not replaced'
      : 'this master is not monitored, and would not be stopped after a failover';
    const effect = observation.inRecovery ? 'it cannot be promoted' : ofMaster;
    return nodeFinding(
      noWorker,
      name,
      `has no running worker, so ${effect}`,
      `on its host: ${howTo('start-worker')}`,
    );
  }
  return observation.fenced
    ? about('warning', name, 'state', `is fenced (${state.text}): it waits to follow a master`)
    : about('ok', name, 'worker', `its worker reports ${state.text}`);
}
