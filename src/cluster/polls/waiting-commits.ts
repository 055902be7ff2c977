/**
 * The commits that wait for a standby. PostgreSQL shows when their statements began, but not when the wait did, and
 * the lag times of a stalled standby stand still. So a long statement that has only just reached its commit looks
 * like a long wait, until it is watched.
 */
import type pg from 'pg';
import { formatLsn } from '../../core/formats/lsn.js';
import { holdNames, type Observation } from '../../core/model/types.js';
import { readUntil } from '../../poll-until.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { isWaitingCommitSql } from '../../postgres/voting/activity.js';

export interface WaitingCommit {
  /** Differs for each commit, also within one procedure. */
  readonly id: string;
  /** When the statement began. Null with track_activities = off. */
  readonly began: string | null;
}

/** A standby that can confirm commits now, and what it lacks of the WAL that existed before the watch. */
export interface SyncSender {
  readonly name: string;
  readonly unflushedBytes: number;
  readonly unreplayedBytes: number;
}

export interface CommitWait {
  /** The oldest comes first. */
  readonly commits: readonly WaitingCommit[];
  readonly senders: readonly SyncSender[];
  /** Why the commits could not be watched. */
  readonly error?: string;
}

export const waitingCommitsSql = `(select coalesce(json_agg(json_build_object(
    'id', concat_ws(' ', pid, backend_xid, extract(epoch from query_start)),
    'began', to_char(query_start at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')) order by query_start), '[]')
  from pg_stat_activity where ${isWaitingCommitSql})`;

const watchSql = `select ${waitingCommitsSql} as commits,
  (select coalesce(json_agg(json_build_object('name', application_name,
      'unflushedBytes', greatest($1::pg_lsn - flush_lsn, 0), 'unreplayedBytes', greatest($1::pg_lsn - replay_lsn, 0))
    order by application_name), '[]') from pg_stat_replication where sync_state in ('sync', 'quorum')) as senders`;

const watch = { everyMs: 200, timeoutMs: 2000 };
const queryTimeoutMs = 4000;

/** Returns those of `seen` that go on waiting, or null as soon as all have ended. */
export async function watchCommits(
  client: pg.Client,
  { names, replication, received }: Observation,
  seen: readonly WaitingCommit[],
): Promise<CommitWait | null> {
  const ids = new Set(seen.map(({ id }) => id));
  const read = async (): Promise<CommitWait> => {
    const { rows } = await queryWithTimeout(client, watchSql, [formatLsn(received)], queryTimeoutMs);
    const { commits, senders } = rows[0] as CommitWait;
    return { commits: commits.filter(({ id }) => ids.has(id)), senders };
  };
  // The commands that end such a wait must not be slowed down.
  const cannotEnd = names === holdNames || replication.every(({ priority }) => priority === 0);
  const wait = await readUntil(watch, read, ({ commits }) => cannotEnd || commits.length === 0);
  return wait.commits.length === 0 ? null : wait;
}
