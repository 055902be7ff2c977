/** Nodes without a worker, without a vote, or that are never promoted. Pure. */

import { priorityOf } from '../../../core/model/plan.js';
import { howTo } from '../../../text/platform-advice.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answeringNodes, workerStateOf } from '../../polls/cluster-poll.js';
import type { Answered } from '../../polls/server-poll.js';
import type { Finding } from '../finding.js';
import { about, condition, nodeFinding } from '../finding.js';
import { validPermit } from './master-lease.js';

const noWorker = condition('no-worker', 'problem', 'worker', 'polled');
const noVote = condition('no-vote', 'warning', 'votes', 'polled');

export function workerFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  const nodes = answeringNodes(cluster);
  const unvoted = registry.nodes.filter(({ name }) => !registry.voters.some((voter) => voter.name === name));
  return [
    ...nodes.map(({ voter, poll }) => stateFinding(cluster, voter.name, poll)),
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
