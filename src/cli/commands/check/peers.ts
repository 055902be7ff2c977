/** Reads the facts of all registered nodes, and tests the connections between them. */

import { grantsHint } from '../../../cluster/connection/sql-failure.js';
import type { Finding } from '../../../cluster/diagnosis/finding.js';
import { about, problemOf } from '../../../cluster/diagnosis/finding.js';
import { isReplaced } from '../../../cluster/diagnosis/subjects/hosts.js';
import type { ClusterPoll } from '../../../cluster/polls/cluster-poll.js';
import type { Reach, ServerFacts } from '../../../cluster/polls/server-facts.js';
import { factsSession, reachFrom, readServerFacts } from '../../../cluster/polls/server-facts.js';
import { classifyFailure } from '../../../postgres/client/failure.js';
import { withReusedClient } from '../../../postgres/client/reused-sessions.js';

export interface Peers {
  readonly facts: readonly ServerFacts[];
  readonly reach: readonly Reach[];
  readonly failed: readonly Finding[];
}

/** Examines all registered nodes in parallel, through the conninfos that the workers use. */
export async function askPeers(cluster: ClusterPoll): Promise<Peers> {
  const { nodes } = cluster;
  const answers = await Promise.all(
    nodes
      .filter(({ voter, poll }) => voter.kind === 'node' && poll.kind === 'answered')
      .map(async ({ voter }): Promise<Peers> => {
        try {
          return await withReusedClient(voter.conninfo, factsSession, async (client) => {
            const facts = await readServerFacts(client, voter.name);
            const others = nodes.map((node) => node.voter).filter((other) => other.name !== voter.name);
            // The test needs PL/pgSQL and dblink. If they do not load, it would blame the network.
            const reach =
              !facts.dblink || isReplaced(cluster, voter.name)
                ? []
                : await reachFrom(client, voter.name, others);
            return { facts: [facts], reach, failed: [] };
          });
        } catch (error) {
          const { kind, message } = classifyFailure(error);
          const text = `could not be examined: ${message}`;
          const fix = kind === 'privilege' ? grantsHint : null;
          return {
            facts: [],
            reach: [],
            failed: [
              kind === 'too-many-connections'
                ? about('warning', voter.name, 'reachability', text, fix)
                : problemOf('maybe-election', voter.name, 'reachability', text, fix),
            ],
          };
        }
      }),
  );
  return {
    facts: answers.flatMap((answer) => answer.facts),
    reach: answers.flatMap((answer) => answer.reach),
    failed: answers.flatMap((answer) => answer.failed),
  };
}
