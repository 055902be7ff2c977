/** Polls a server after waiting for a condition that is expected within milliseconds. */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { formatLsn } from '../../core/formats/lsn.js';
import type { Awaited } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { sqlStateOf } from '../client/failure.js';
import { awaitPipeline } from './pipeline.js';
import { observe } from './poll.js';
import { recoveryConflict, renewingQuery, type SessionContext } from './session-context.js';
import { stepMs, stepsSql } from './sleeping.js';

const longestWaitMs = 100;

/** The poll shows whether the condition was met or the time was up. */
export async function observeAfter(session: SessionContext, wait: Awaited): Promise<Answer> {
  if (wait.kind === 'writable') {
    await untilWritable(session);
    return observe(session);
  }
  const waited = session.client.query(waitingQueryOf(wait, longestWaitMs)).catch((error: unknown) => {
    if (sqlStateOf(error) !== recoveryConflict) throw error;
  });
  const [, answer] = await awaitPipeline([waited, observe(session)]);
  return answer;
}

/** Uses many short statements, because the snapshot of a long one could hold up the rest of the replay. */
async function untilWritable(session: SessionContext): Promise<void> {
  const until = performance.now() + longestWaitMs;
  for (;;) {
    const { rows } = await renewingQuery<{ recovering: boolean }>(session, {
      name: 'writable',
      text: 'select pg_is_in_recovery() as recovering',
    });
    if (rows[0]?.recovering === false || performance.now() > until) return;
    await delay(stepMs);
  }
}

const sleepUntilSql = (condition: string): string =>
  `${stepsSql(condition, '$3::int')} select count(*)::int - 1 as looks from steps`;

const streamingSql = sleepUntilSql(`(select (receiver).status = 'streaming' and (receiver).sender_host = $1
  and (receiver).sender_port = $2 from (select pg_stat_get_wal_receiver() as receiver where step >= 0 offset 0) r)`);

const flushedSql =
  sleepUntilSql(`(select count(*) >= $2 from (select pg_stat_get_wal_senders() as sender where step >= 0) s
  where (sender).state = 'streaming' and (sender).flush_lsn >= $1::pg_lsn and (sender).sent_lsn >= $1::pg_lsn)`);

export function waitingQueryOf(
  wait: Exclude<Awaited, { kind: 'writable' }>,
  timeoutMs: number,
): pg.QueryConfig {
  if (wait.kind === 'streaming')
    return { name: wait.kind, text: streamingSql, values: [wait.host, wait.port, timeoutMs] };
  return { name: wait.kind, text: flushedSql, values: [formatLsn(wait.lsn), wait.count, timeoutMs] };
}
