/**
 * A vote keeps the lease_ttl with which it was taken. This makes the master's worker take each vote again: it
 * ends the session that holds the vote, and the worker reconnects at once. One vote is free at a time, and
 * only while the others are a majority.
 */

import { queryWithTimeout, withClient } from '../../../postgres/client/connect.js';
import { isWorkerSessionSql } from '../../../postgres/client/worker-role.js';
import { isVoteLockSql } from '../../../postgres/voting/vote-lock.js';
import { answerOf, type ClusterPoll, heldByMaster, serverPollTimeoutMs } from '../../polls/cluster-poll.js';
import type { NodeAnswers } from '../node-answers.js';

const endHolderSql = `select pg_terminate_backend(l.pid, 1000) as ended from pg_locks l join pg_stat_activity a using (pid)
  where l.granted and l.mode = 'ExclusiveLock' and ${isVoteLockSql('$1')} and ${isWorkerSessionSql}`;

function holdsAll(cluster: ClusterPoll): boolean {
  const held = heldByMaster(cluster);
  return cluster.registry.voters.every(({ name }) => held.has(name));
}

/** Returns false if a vote could not be spared, and so keeps its lease_ttl. */
export async function retakeVotes(
  answers: NodeAnswers,
  leaseTtlMs: number,
  timeoutMs: number,
): Promise<boolean> {
  let { cluster } = await answers.read();
  const { voters, master, epoch } = cluster.registry;
  if (voters.length < 3) return false;
  const pollOf = (name: string | null) => answerOf(cluster, name);
  const key = pollOf(master)?.observation.systemIdentifier;
  for (const { name, conninfo } of voters) {
    // No worker takes the vote of a server that is younger than lease_ttl.
    const isOldEnough = (pollOf(name)?.observation.birthAgeMs ?? 0) > leaseTtlMs;
    if (!holdsAll(cluster) || cluster.registry.epoch !== epoch || !isOldEnough) return false;
    const options = { applicationName: 'pgkeeper set', connectTimeoutMs: serverPollTimeoutMs };
    const result = await withClient(conninfo, options, (client) =>
      queryWithTimeout(client, endHolderSql, [key], serverPollTimeoutMs),
    ).catch(() => null);
    if (result?.rows[0]?.ended !== true) return false;
    // A lock shows before its worker counts the vote, so the votes must be seen twice in a row.
    let seen = 0;
    ({ cluster } = await answers.until(timeoutMs, (now) => {
      seen = holdsAll(now.cluster) ? seen + 1 : 0;
      return seen === 2;
    }));
  }
  return holdsAll(cluster);
}
