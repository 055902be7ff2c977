/** Names the logical slots that a switchover would lose, and first gives unfinished copies time. */
import { setTimeout as delay } from 'node:timers/promises';
import { queryWithDeadline } from '../../../postgres/client/connect.js';
import { pollCluster } from '../../cluster/cluster-poll.js';
import { pollLogical, type SlotRisk, slotRisks } from '../../cluster/logical-findings.js';
import { answerBoundMs, type Session } from '../../connection/session.js';
import { say } from '../../terminal/output.js';
import { rehearsalOf } from './rehearsal.js';

const pollMs = 1000;
const longestWaitMs = 60_000;

/** `session` is on the master. The wait takes at most half of `timeoutMs`. Returns the warnings that it has printed. */
export async function warnOfLostSlots(
  session: Session,
  target: string | null,
  timeoutMs: number,
): Promise<readonly string[]> {
  const until = performance.now() + Math.min(longestWaitMs, timeoutMs / 2);
  // A role that may only request a switchover cannot poll the cluster, and must not fail here.
  const poll = () => risksOf(session, target, until).catch(() => []);
  let risks = await poll();
  const passing = () => risks.filter(({ isPassing }) => isPassing).map(({ slot }) => slot);
  if (passing().length > 0)
    say(`waiting until the target has a copy of the logical slots ${passing().join(', ')}`);
  while (passing().length > 0 && performance.now() + pollMs < until) {
    await delay(pollMs);
    risks = await poll();
  }
  for (const { text } of risks) say(`warning: ${text}`);
  return risks.map(({ text }) => text);
}

async function risksOf(session: Session, target: string | null, until: number): Promise<readonly SlotRisk[]> {
  const sql = `select from pg_replication_slots where slot_type = 'logical'`;
  if ((await queryWithDeadline(session.client, sql, [], answerBoundMs(until))).rows.length === 0) return [];
  const cluster = await pollCluster(session);
  if (cluster === null) return [];
  return slotRisks(await pollLogical(cluster), target ?? rehearsalOf(cluster, null).target);
}
