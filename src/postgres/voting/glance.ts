/**
 * A glance finds out whether a poll would show anything new, at a fraction of its cost. It reads a mark that every
 * such change alters. A poll that was made after a glance therefore holds for as long as the mark stays the same.
 */
import type { Answer } from '../../core/model/events.js';
import type { Observation } from '../../core/model/types.js';
import { noSuccessorSql } from './observation.js';
import { queryCanceled, recoveryConflict, type SessionContext } from './session-context.js';
import { checkPid } from './votes.js';

/** A poll may have caught a state that came and went between two glances. */
const maxRepeatMs = 60_000;

/**
 * Tables change with the WAL, but a commit shows only later, in the snapshot. Settings change with a reload.
 * Each statement of a command alters the mark too, because the command may be waiting for a job of a worker.
 */
const glanceSql = `select ${noSuccessorSql(false, '$1')} as no_successor, pg_backend_pid() as pid,
  concat_ws(' ', r.recovering, pg_conf_load_time(), pg_current_snapshot(), a.mark, w.pid, w.status,
    case when r.recovering then pg_last_wal_receive_lsn() else pg_current_wal_insert_lsn() end,
    case when r.recovering then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end,
    current_setting('pg_keeper.gate_state', true), current_setting('pg_keeper.permit_state', true),
    array(select concat_ws(' ', state, sent_lsn, write_lsn, flush_lsn, replay_lsn, sync_priority) from pg_stat_get_wal_senders()),
    array(select concat_ws(' ', slot_name, active_pid, wal_status) from pg_get_replication_slots())) as mark,
  a.silences, date_part('epoch', clock_timestamp() - w.last_msg_receipt_time) * 1000 as message_age_ms
from (select pg_is_in_recovery() as recovering offset 0) r, pg_stat_get_wal_receiver() w,
  (select string_agg(concat_ws(' ', pid, application_name, case when backend_type <> 'client backend' then wait_event
      when wait_event = 'SyncRep' or state_change is null then clock_timestamp()::text
      when application_name = 'pgkeeper' then state_change::text end), ' ') as mark,
    json_object_agg(pid, date_part('epoch', clock_timestamp() - state_change) * 1000)
      filter (where starts_with(application_name, 'pgk ')) as silences
    from pg_stat_get_activity(null) where backend_type in ('startup', 'walreceiver', 'walsender')
      or starts_with(application_name, 'pgk') or wait_event = 'SyncRep') a`;

interface GlanceRow {
  readonly pid: number;
  readonly mark: string;
  /** By the pid of each worker's session. */
  readonly silences: Readonly<Record<number, number>> | null;
  readonly message_age_ms: number | null;
}

/** Repeats the last poll with its present ages, or answers 'renewed' if a new poll is needed. */
export async function glance(session: SessionContext): Promise<Answer> {
  const query = { name: 'glance', text: glanceSql, values: [session.couldTakeOver()] };
  const row = await session.client.query<GlanceRow>(query).then(({ rows }) => rows[0], unlessInterrupted);
  if (row === undefined) return { kind: 'renewed' };
  checkPid(session, row.pid);
  // Only a poll gives the session a new name.
  const mark = session.applicationName() + row.mark;
  const poll = session.glanced?.mark === mark ? session.glanced.poll : undefined;
  const ageMs = performance.now() - (poll?.doneAt ?? 0);
  if (poll !== undefined && ageMs < maxRepeatMs)
    return { kind: 'observed', observation: withAges(poll.observation, row, ageMs), isRepeated: true };
  session.glanced = { mark };
  return { kind: 'renewed' };
}

function unlessInterrupted(error: { readonly code?: string }): undefined {
  if (error.code !== recoveryConflict && error.code !== queryCanceled) throw error;
}

function withAges(observation: Observation, row: GlanceRow, ageMs: number): Observation {
  const { workers, walReceiver, birthAgeMs } = observation;
  return {
    ...observation,
    birthAgeMs: birthAgeMs + ageMs,
    walReceiver: walReceiver && { ...walReceiver, lastMessageAgeMs: row.message_age_ms },
    workers: workers.map((one) => ({
      ...one,
      silentMs: row.silences?.[one.pid ?? 0] ?? one.silentMs + ageMs,
    })),
  };
}
