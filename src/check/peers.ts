/** Reads the facts of all registered nodes, and tests the connections between them. */

import pg from 'pg';
import { grantsHint } from '../cluster/connection/sql-failure.js';
import type { Finding } from '../cluster/diagnosis/finding.js';
import { about, problemOf } from '../cluster/diagnosis/finding.js';
import { isReplaced } from '../cluster/diagnosis/subjects/hosts.js';
import type { ClusterPoll } from '../cluster/polls/cluster-poll.js';
import type { Reach, ServerFacts } from '../cluster/polls/server-facts.js';
import { factsSession, reachFrom, readServerFacts } from '../cluster/polls/server-facts.js';
import { queryWithTimeout } from '../postgres/client/connect.js';
import { classifyFailure } from '../postgres/client/failure.js';
import { withReusedClient } from '../postgres/client/reused-sessions.js';

export interface Peers {
  readonly facts: readonly ServerFacts[];
  readonly reach: readonly Reach[];
  readonly failed: readonly Finding[];
}

/** Examines all registered nodes in parallel, through the conninfos that the workers use. */
export async function askPeers(cluster: ClusterPoll, withReach = true): Promise<Peers> {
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
              !withReach || !facts.dblink || isReplaced(cluster, voter.name)
                ? []
                : await reachFrom(client, voter.name, others);
            const failed = isReplaced(cluster, voter.name) ? await libraryFindings(client, voter.name) : [];
            return { facts: [facts], reach, failed };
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

/** A replaced program is only a warning until one of its libraries does not load. Only a superuser may try the second. */
async function libraryFindings(client: pg.Client, node: string): Promise<readonly Finding[]> {
  for (const sql of ['do $$ begin end $$', "load 'libpqwalreceiver'"]) {
    const error = await queryWithTimeout(client, sql, [], factsSession.connectTimeoutMs).catch(
      (one: unknown) => one,
    );
    if (error instanceof pg.DatabaseError && error.file === 'dfmgr.c' && error.code !== '42501') {
      const text = `its PostgreSQL program was replaced on disk, and a library no longer loads: ${error.message}`;
      return [problemOf('election', node, 'program', text, 'run pgkeeper restart --pending')];
    }
  }
  return [];
}
