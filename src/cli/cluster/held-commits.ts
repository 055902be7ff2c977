/** Why the master acknowledges no commit, and what lets a majority stream from it again. Pure. */

import { mustBeRemade } from '../../core/history/ranking.js';
import { failureText } from '../connection/failure-text.js';
import { answered, type ClusterPoll, holdsCommits } from './cluster-poll.js';
import { replayObstacles } from './obstacles.js';

export interface HeldCommits {
  readonly text: string;
  readonly mend: string;
}

/** One entry for each known cause, or one for an unknown cause. Empty while commits are not held. */
export function heldCommitsOf(cluster: ClusterPoll): readonly HeldCommits[] {
  if (!holdsCommits(cluster)) return [];
  const text = `commits on ${cluster.registry.master} wait: less than a majority of the nodes streams from it`;
  const unreachable = cluster.nodes.flatMap(({ voter, look }) =>
    look.kind === 'silent' ? [`${voter.name} (${failureText(look.failure)})`] : [],
  );
  const causes = [
    ...replayObstacles(cluster),
    ...awaitingRejoin(cluster).map((name) => ({
      text: `${name} has to be rewound or copied before it can stream`,
      mend: `the worker of ${name} does that: see its log, and start it if it does not run`,
    })),
    ...(unreachable.length === 0
      ? []
      : [
          {
            text: `${unreachable.join(', ')} cannot be reached`,
            mend: 'bring back the servers that are missing',
          },
        ]),
  ];
  if (causes.length > 0) return causes.map((cause) => ({ text: `${text}; ${cause.text}`, mend: cause.mend }));
  const mend =
    'let the standbys stream again: their logs say why they do not (password, pg_hba.conf, network)';
  return [{ text, mend }];
}

function awaitingRejoin({ nodes, registry }: ClusterPoll): readonly string[] {
  const master = answered(nodes.find(({ voter }) => voter.name === registry.master))?.observation;
  return nodes.flatMap(({ voter, look }) =>
    master !== undefined &&
    look.kind === 'answered' &&
    voter.kind === 'node' &&
    mustBeRemade(look.observation, master)
      ? [voter.name]
      : [],
  );
}
