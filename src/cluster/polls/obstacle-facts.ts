/** Reads what can keep a server out of an election: held-up replay, and foreign sessions on its vote lock. */

import { bufferPinWaitsSql, serverMajorSql } from '../../core/formats/postgres-versions.js';
import { readsArchiveSql } from '../../core/formats/restore-command.js';
import { isCommandSessionSql, isWorkerSessionSql, isWorkerSql } from '../../postgres/client/worker-role.js';
import { isVoteLockSql } from '../../postgres/voting/vote-lock.js';
import { standbyLimits } from '../../process/standby-limits.js';

export interface ForeignSession {
  readonly pid: number;
  readonly role: string;
  readonly application: string;
  readonly database: string;
  readonly isSuperuser: boolean;
  /** Its role could be that of a node's worker, so no worker terminates it for the vote lock. */
  readonly mayBeWorker?: boolean;
  /** An election terminates this session if it holds up replay (endSessions in postgres/voting/commands.ts). */
  readonly isEndedByElection: boolean;
}

export type ConflictKind = 'lock' | 'snapshot' | 'buffer-pin' | 'tablespace';

export interface ObstacleFacts {
  /** recovery_min_apply_delay. */
  readonly applyDelayMs: number;
  /** max_standby_streaming_delay; -1 = replay waits for a query for ever. */
  readonly conflictDelayMs: number;
  readonly mayResumeReplay: boolean;
  /** max_connections and the other settings that must be at least as high on a standby as on its master. */
  readonly limits?: Readonly<Record<string, number>>;
  /** The startup process, while it waits for restore_command. */
  readonly archiveWaitPid?: number | null;
  /** The recovery conflict in which the startup process waits now. */
  readonly conflict: ConflictKind | null;
  /** Oldest transaction first. PostgreSQL shows the culprits of a lock conflict only; others are suspects. */
  readonly conflictSessions: readonly ForeignSession[];
  /** Sessions, other than a worker's, that hold or await the vote lock, in any database. */
  readonly voteLockSessions: readonly ForeignSession[];
}

const sessionsSql = (condition: string): string => `(
  select coalesce(json_agg(json_build_object('pid', a.pid, 'role', r.rolname, 'application', a.application_name,
      'database', a.datname, 'isSuperuser', r.rolsuper, 'mayBeWorker', ${isWorkerSql},
      'isEndedByElection', coalesce(a.backend_type = 'client backend' and a.application_name !~ '^pgkw? '
        and not (pg_is_in_recovery() and ${isCommandSessionSql})
        and (me.rolsuper or not r.rolsuper)
        and (pg_has_role(r.oid, 'usage') or pg_has_role('pg_signal_backend', 'usage')), false))
    order by a.xact_start, a.pid), '[]')
  from pg_stat_activity a join pg_roles r on r.oid = a.usesysid join pg_roles me on me.rolname = current_user
  where a.pid <> pg_backend_pid() and a.datid is not null and a.leader_pid is null
    and not ${isWorkerSessionSql} and ${condition})`;

/**
 * pg_blocking_pids() does not know the startup process, so lock conflicts are read from pg_locks. A snapshot
 * that is no older than that of this statement cannot be in the way of WAL that is still to be replayed.
 */
const isInConflictSql = `case (select kind from conflict)
  when 'lock' then a.pid = any (array(select l.pid from locks l join locks wanted using (locktype, database, relation)
    where l.granted and wanted.pid = (select pid from conflict) and not wanted.granted))
  when 'snapshot' then age(a.backend_xmin) > age(pg_snapshot_xmin(pg_current_snapshot())::xid)
  when 'buffer-pin' then a.xact_start is not null
  when 'tablespace' then a.xact_start is not null end`;

/**
 * A guarded command ends at once. A call that hangs outlasts the removal of the command. PostgreSQL 14 has no wait
 * event for it, so there a standby counts that is busy although it has replayed what it has received.
 */
const archiveWaitSql = `(select pid from pg_stat_activity where backend_type = 'startup'
  and case when wait_event = 'RestoreCommand' then ${readsArchiveSql} or current_setting('restore_command') = ''
    else ${serverMajorSql} = 14 and wait_event is null and ${readsArchiveSql}
      and not exists (select from pg_stat_wal_receiver) and pg_last_wal_replay_lsn() >= pg_last_wal_receive_lsn() end)`;

/** An expression that gives ObstacleFacts. `key`: as for isVoteLockSql. */
export const obstacleFactsSql = (key: string): string => `(
  with locks as materialized (select * from pg_locks),
    conflict as (select pid, case when wait_event_type = 'Lock' then 'lock'
        when wait_event = 'RecoveryConflictSnapshot' then 'snapshot'
        when wait_event in (${bufferPinWaitsSql}) then 'buffer-pin'
        when wait_event = 'RecoveryConflictTablespace' then 'tablespace' end as kind
      from pg_stat_activity where backend_type = 'startup')
  select json_build_object(
    'applyDelayMs', (select setting::int from pg_settings where name = 'recovery_min_apply_delay'),
    'conflictDelayMs', (select setting::int from pg_settings where name = 'max_standby_streaming_delay'),
    'mayResumeReplay', has_function_privilege('pg_catalog.pg_wal_replay_resume()', 'execute'),
    'limits', (select json_object_agg(name, setting::int) from pg_settings
      where name in (${standbyLimits.map((name) => `'${name}'`).join(', ')})),
    'archiveWaitPid', ${archiveWaitSql},
    'conflict', (select kind from conflict),
    'conflictSessions', ${sessionsSql(isInConflictSql)},
    'voteLockSessions', ${sessionsSql(`a.pid = any (array(select l.pid from locks l where ${isVoteLockSql(key)}))`)}))`;
