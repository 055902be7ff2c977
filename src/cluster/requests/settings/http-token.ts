/**
 * Decides whether the listeners can ask for the cluster's token. A worker before 0.10.0 does not fetch that file, and
 * closes its port without it, so the proxies would lose that node.
 */
import { tokenFileName } from '../../../http/token.js';
import { answered } from '../../polls/cluster-poll.js';
import { hasListener, readToken } from '../../polls/listeners.js';
import type { Answers, NodeAnswers } from '../node-answers.js';

/** `checked` are the workers' answers to a change. */
export async function tokenObstacles(answers: NodeAnswers, checked: Answers): Promise<readonly string[]> {
  const obstacles = checked.nodes.flatMap(({ name, away, report }) => {
    if (away !== null)
      return [`${name} ${away}; bring it back or remove it before you require the HTTP token`];
    return report?.keepsToken === true
      ? []
      : [
          `the worker of ${name} is older than release 0.10.0, and cannot get the HTTP token; upgrade it first`,
        ];
  });
  for (const replica of (await answers.read(true)).cluster.replicas ?? []) {
    const { name } = replica.voter;
    if (answered(replica) === null)
      obstacles.push(
        `the read replica ${name} does not answer; bring it back or remove it before you require the HTTP token`,
      );
    else if (hasListener(replica) && (await readToken(replica)) === null)
      obstacles.push(
        `the read replica ${name} lacks the HTTP token; upgrade its worker, or copy ${tokenFileName} from the master's data directory into its own`,
      );
  }
  return obstacles;
}
