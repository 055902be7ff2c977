/** Why commits wait on the master, and how to make a majority stream from it again. Pure. */

import { mustBeRemade } from '../../core/history/ranking.js';
import { failureText } from '../connection/failure-text.js';
import { answered, type ClusterPoll, holdsCommits } from './cluster-poll.js';
import { degradeWaitOf, strictWaitOf } from './durability.js';
import { replayObstacles } from './obstacles.js';

export interface HeldCommits {
  readonly text: string;
  readonly mend: string;
}

/** One entry for each known cause, or one for an unknown cause. Empty while commits are not held. */
export function heldCommitsOf(cluster: ClusterPoll): readonly HeldCommits[] {
  const strict = strictWaitOf(cluster) ?? degradeWaitOf(cluster);
  if (strict !== null) return [strict];
  if (!holdsCommits(cluster)) return [];
  const text = `commits on ${cluster.registry.master} wait: fewer than a majority of the nodes stream from it`;
  const unreachable = cluster.nodes.flatMap(({ voter, poll }) =>
    poll.kind === 'silent' ? [`${voter.name} (${failureText(poll.failure)})`] : [],
  );
  const causes = [
    ...replayObstacles(cluster),
    ...awaitingRejoin(cluster).map((name) => ({
      text: `${name} has to be rewound or copied before it can stream`,
      mend: `the worker of ${name} does that: check its log, and start it if it is not running`,
    })),
    ...(unreachable.length === 0
      ? []
      : [
          {
            text: `${unreachable.join(', ')} cannot be reached`,
            mend: 'bring back the missing servers',
          },
        ]),
  ];
  if (causes.length > 0) return causes.map((cause) => ({ text: `${text}; ${cause.text}`, mend: cause.mend }));
  const mend =
    'restore replication: the logs of the standbys show the cause (password, pg_hba.conf, network)';
  return [{ text, mend }];
}

function awaitingRejoin({ nodes, registry }: ClusterPoll): readonly string[] {
  const master = answered(nodes.find(({ voter }) => voter.name === registry.master))?.observation;
  return nodes.flatMap(({ voter, poll }) =>
    master !== undefined &&
    poll.kind === 'answered' &&
    voter.kind === 'node' &&
    mustBeRemade(poll.observation, master)
      ? [voter.name]
      : [],
  );
}
