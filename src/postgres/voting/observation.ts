/** The statement that polls a server, and the conversion of its result to an Observation. */

import { withReplicationHosts } from '../../core/detection/replication-host.js';
import { parseLsn } from '../../core/formats/lsn.js';
import { bufferPinWaitsSql, serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { isArchiveGuardedSql, readsArchiveSql } from '../../core/formats/restore-command.js';
import { cutMark } from '../../core/formats/worker-names.js';
import { parseBallotEpoch } from '../../core/history/ballot.js';
import type { PermitState } from '../../core/model/permit.js';
import {
  fencedStates,
  type GateState,
  type Observation,
  type Registry,
  type ReplicationRow,
  type Voter,
  type WorkerTrace,
} from '../../core/model/types.js';
import { senderTimeoutSetting } from '../../core/switchover/sender-timeout.js';
import { areStandbyNamesUnsetSql } from '../client/file-settings.js';
import { wholeConninfo } from '../client/node-address.js';
import { isWorkerSql } from '../client/worker-role.js';
import { clusterActivitySql, isWaitingCommitSql } from './activity.js';
import { withChangesInUse } from './new-addresses.js';
import { isOperatorsLock, resumeLockClass, resumeLockObject } from './operator-lock.js';
import { isStaleSql } from './stale-notice.js';
import { parseShownSettings, shownNameSql } from './worker-settings.js';

/** A condition on pg_replication_slots: the slot's WAL was removed. */
export const lostSlot = `(wal_status is not distinct from 'lost')`;

/** A condition on pg_replication_slots: a standby can stream through this slot. */
export const usableSlot = `slot_type = 'physical' and not temporary and not ${lostSlot}`;

/**
 * The wal_retrieve_retry_interval that an election sets, so that no startup process sleeps for long. The odd
 * value identifies it as pgkeeper's override.
 */
export const shortRetryInterval = '11ms';

/**
 * Selects the workers that have a session on this server. The group in `pattern` captures the node name. A
 * name that fills application_name may be truncated, and gets `cutMark`. With track_activities = off, a
 * session's last use is unknown. A session that holds a vote then counts as used just now.
 */
export const workersSql = (
  pattern: string,
  isOfRoleSql = isWorkerSql,
): string => `(select json_agg(json_build_object(
    'name', w.name || case when octet_length(a.application_name) = 63 then '${cutMark}' else '' end,
    'pid', a.pid, 'silentMs', extract(epoch from clock_timestamp() - coalesce(a.state_change,
      case when a.pid in (select l.pid from pg_locks l where l.locktype = 'advisory' and l.objsubid = 1) then clock_timestamp() end, a.backend_start)) * 1000,
    'rejoining', starts_with(a.application_name, 'pgk rejoining '),
    'fenced', a.application_name ~ '^pgk (${fencedStates.join('|')}) '))
    from pg_stat_activity a, substring(a.application_name from ${pattern}) as w(name) where w.name is not null
      and ${isOfRoleSql})`;

/** The nodes with the host condition `stopping` or `stopped` (reports/host-notices.ts). */
const stoppingSql = `(select json_agg(split_part(a.application_name, ' ', 4)
    || case when octet_length(a.application_name) = 63 then '${cutMark}' else '' end)
    from pg_stat_activity a where starts_with(a.application_name, 'pgkeeper host stopp') and ${isWorkerSql})`;

const isPausedSql = `exists (select from pgkeeper.cluster_state c where c.nodes @? '$[*].pause')`;

/**
 * Keeps worker_grace from running in a pause, and while this worker could not take over. The gate counts a poll when it
 * reads gate_state, so this comes first.
 */
export const noSuccessorSql = (
  withRegistry: boolean,
  couldTakeOver = '$3',
): string => `case when not r.recovering
  and (not ${couldTakeOver}::boolean${withRegistry ? ` or ${isPausedSql}` : ''}) then set_config('pg_keeper.poll_in_pause', 'on', true) end`;

/** What a receiver waits for before its login. The lookup of a name has no wait event. */
const receiverAwaitsSql = `(select case when wait_event is null then 'lookup' when wait_event ilike '%connect' then 'login' end
    from pg_stat_activity where backend_type = 'walreceiver' and backend_start < clock_timestamp() - interval '200 ms' limit 1)`;

/**
 * Whether an operator's session asks to end the pause (functions/resume.sql). Checked only on a standby,
 * during a pause.
 */
const overruledSql = `case when r.recovering and ${isPausedSql}
  then exists (select from pg_locks l where l.objid = (select ${resumeLockObject} from pgkeeper.cluster_state)::oid
    and ${isOperatorsLock(resumeLockClass, 'pgkeeper.resume(boolean)')})
  else false end`;

/** Replaces the view pg_stat_replication, for the same reason as activitySql. */
const replicationSql = `pg_stat_replication as materialized (select a.application_name, w.*,
      host(a.client_addr) || ' port ' || a.client_port as address, a.wait_event_type = 'Activity' as is_idle
    from pg_stat_get_wal_senders() w join pg_stat_activity a using (pid))`;

/** True if a standby has read all its WAL, so that its startup process waits for more. */
export const waitsForWalSql = `exists (select from pg_stat_activity where backend_type = 'startup'
    and wait_event in ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream', 'RecoveryWalAll'))`;

/**
 * Leaves out a receiver that has not logged in to its source, as PostgreSQL 18 and older do (P22). A standby
 * that follows nobody starts one again and again, and would never seem to be at rest.
 */
const walReceiverSql = `(select json_build_object('status', status, 'host', sender_host, 'port', sender_port,
    'idle', pid in (select pid from pg_stat_activity where wait_event_type = 'Activity'), 'ageMs',
    extract(epoch from clock_timestamp() - last_msg_receipt_time) * 1000) from pg_stat_wal_receiver
    where status is null or conninfo is not null)`;

/**
 * The values that must be read before the rest of a poll. The order matters: first the upstream server and
 * whether all WAL has been read, then the received position, then the replayed one. The cluster state is read
 * last, by observeSql.
 */
export const progressSql = `with ${clusterActivitySql} select ${walReceiverSql} as wal_receiver, ${waitsForWalSql} as at_end,
  pg_last_wal_receive_lsn()::text as received, pg_last_wal_replay_lsn()::text as position`;

/** The loaded module knows permits. In an older one, anybody could define their settings. */
export const hasPermitsSql = `coalesce(current_setting('pg_keeper.gate_version', true), '') not in ('', '2', '3')`;

/** Selects a RegistryJson. */
export const registrySql = `(select json_build_object('epoch', epoch, 'version', version, 'promotionId', promotion_id, 'promotions', promotions, 'systemIdentifier', system_identifier, 'master', master, 'syncWish', sync_wish, 'syncMembers', sync_members, 'syncNeeded', sync_needed, 'syncWished', sync_wished, 'voters', voters, 'nodes', nodes) from pgkeeper.cluster_state)`;

/** The server's system identifier. pg_control is read only if `known`, an SQL text value, is null. */
export const identifierSql = (known: string): string =>
  `coalesce(${known}::text, (pg_control_system()).system_identifier::text)`;

/**
 * $1 is the new application_name, which carries the worker's state. $2 is the system identifier, or null. $3
 * says whether the worker could take over. On a standby the received position is read before the replayed one, so the
 * greater of the two never overstates.
 *
 * The statement names no shared catalog, such as pg_database behind the view pg_replication_slots. A lock on
 * one needs room in the lock table, which an application can fill.
 */
export const observeSql = (withRegistry: boolean): string => `
with ${clusterActivitySql}, ${replicationSql}
select set_config('application_name', $1, false),
  ${noSuccessorSql(withRegistry)} as no_successor,
  pg_backend_pid() as pid,
  ${identifierSql('$2')} as system_identifier,
  nullif(current_setting('pg_keeper.node_name', true), '') as node_name,
  r.recovering as in_recovery,
  case when r.recovering
    then coalesce(
      (select received_tli from pg_stat_wal_receiver where status = 'streaming'),
      greatest((pg_control_checkpoint()).timeline_id,
        (select max(('x' || left(name, 8))::bit(32)::int) from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$')))
    else ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int end as timeline,
  case when r.recovering then pg_last_wal_receive_lsn() end::text as received,
  case when r.recovering then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end::text as position,
  case when not r.recovering then pg_current_wal_insert_lsn() end::text as inserted,
  case when r.recovering then pg_is_wal_replay_paused() else false end as replay_paused,
  case when r.recovering then ${waitsForWalSql} else true end as at_end,
  case when r.recovering then exists (select from pg_stat_activity where backend_type = 'startup'
    and (wait_event in ('RecoveryPause', 'RecoveryApplyDelay', ${bufferPinWaitsSql}) or wait_event like 'RecoveryConflict%'
      or wait_event_type = 'Lock')) else false end as held_up,
  ${walReceiverSql} as wal_receiver,
  case when r.recovering then ${receiverAwaitsSql} end as receiver_awaits,
  ${readsArchiveSql} as reads_archive, ${isArchiveGuardedSql} as is_archive_guarded,
  current_setting('recovery_min_apply_delay') <> '0' as is_delayed,
  case when current_setting('${senderTimeoutSetting}', true) <> '-1' then (select setting from pg_settings
    where name = '${senderTimeoutSetting}' and source in ('configuration file', 'command line')) end as sender_timeout,
  current_setting('pg_keeper.gate_state', true) as gate_state, current_setting('pg_keeper.gate_run', true) as gate_run,
  case when ${hasPermitsSql} then current_setting('pg_keeper.permit_state', true)::json end as permit,
  current_setting('primary_conninfo') as primary_conninfo, current_setting('primary_slot_name') as slot_name,
  ${serverMajorSql} >= ${since.requireAuth} as knows_require_auth,
  current_setting('synchronous_standby_names') as names,
  case when not r.recovering and current_setting('synchronous_standby_names') = ''
    ${withRegistry ? 'and exists (select from pgkeeper.cluster_state where sync_wished > 0)' : ''}
    then ${areStandbyNamesUnsetSql} end as are_names_unset,
  coalesce(current_setting('pg_keeper.fenced', true), '') = 'on' as fenced,
  coalesce(current_setting('pg_keeper.diverged', true), '') = 'on' as diverged,
  r.recovering and ${isStaleSql} as is_stale,
  current_setting('wal_retrieve_retry_interval') = '${shortRetryInterval}' as retry_override,
  (select json_agg(slot_name) from pg_get_replication_slots() where ${usableSlot}) as slots,
  (extract(epoch from pg_postmaster_start_time()) * 1000)::bigint::text as started_at,
  extract(epoch from clock_timestamp() - (select backend_start from pg_stat_activity where backend_type = 'checkpointer')) * 1000
    as birth_age_ms,
  current_setting('pg_keeper.priority', true) as priority, ${shownNameSql} as worker_shows,
  (select json_agg(json_build_object('name', application_name, 'state', state, 'sent', sent_lsn::text, 'flush', flush_lsn::text,
    'replay', replay_lsn::text, 'priority', sync_priority, 'pid', pid, 'address', address, 'write', write_lsn::text, 'idle', is_idle,
    'slot', (select min(slot_name::text) from pg_get_replication_slots() where active_pid = pid))) from pg_stat_replication) as replication,
  ${workersSql("'^pgk \\S+ (.*)$'")} as workers,
  ${stoppingSql} as stopping,
  (select min(query_start)::text from pg_stat_activity where ${isWaitingCommitSql}) as oldest_commit,
  ${withRegistry ? overruledSql : 'false'} as overruled,
  ${withRegistry ? registrySql : 'null::json'} as registry
from (select pg_is_in_recovery() as recovering offset 0) r`;

export interface ObservationRow {
  readonly pid: number;
  readonly system_identifier: string;
  readonly node_name: string | null;
  readonly in_recovery: boolean;
  readonly timeline: number;
  readonly received: string | null;
  readonly position: string | null;
  readonly inserted: string | null;
  readonly replay_paused: boolean;
  readonly at_end: boolean;
  readonly held_up: boolean;
  readonly oldest_commit?: string | null;
  readonly reads_archive: boolean;
  readonly is_archive_guarded: boolean;
  readonly is_delayed: boolean;
  readonly sender_timeout: string | null;
  readonly are_names_unset?: boolean | null;
  readonly gate_state: GateState | null;
  readonly gate_run: string | null;
  readonly permit: PermitState | null;
  readonly wal_receiver: {
    status: string;
    host: string | null;
    port: number | null;
    ageMs: number | null;
    idle: boolean | null;
  } | null;
  readonly receiver_awaits: Observation['receiverAwaits'] | null;
  readonly primary_conninfo: string;
  readonly knows_require_auth?: boolean;
  readonly slot_name: string;
  readonly names: string;
  readonly fenced: boolean;
  readonly diverged: boolean;
  readonly is_stale: boolean;
  readonly retry_override: boolean;
  readonly slots: readonly string[] | null;
  readonly started_at: string;
  readonly birth_age_ms: string | null;
  readonly priority: string | null;
  readonly worker_shows: string | null;
  readonly replication:
    | readonly {
        name: string;
        state: string;
        sent: string | null;
        write: string | null;
        flush: string | null;
        replay: string | null;
        priority: number;
        pid: number;
        address: string | null;
        slot: string | null;
        idle: boolean | null;
      }[]
    | null;
  readonly workers: readonly WorkerTrace[] | null;
  readonly stopping: readonly string[] | null;
  readonly overruled: boolean;
  readonly registry: RegistryJson | null;
}

export type RegistryJson = Omit<Registry, 'voters' | 'nodes' | 'systemIdentifier'> & {
  readonly systemIdentifier: string | null;
  readonly voters: readonly Voter[];
  readonly nodes: readonly Voter[];
};

function withWholeConninfo(voter: Voter): Voter {
  const conninfo = wholeConninfo(voter.conninfo);
  const replicas = voter.replicas?.map((one) => ({ ...one, conninfo: wholeConninfo(one.conninfo) }));
  if (replicas !== undefined) return { ...voter, conninfo, replicas };
  return conninfo === voter.conninfo ? voter : { ...voter, conninfo };
}

/** Returns null until the first node is registered. */
export function registryOf(json: RegistryJson | null): Registry | null {
  const stored = storedRegistryOf(json);
  return stored && withChangesInUse(stored);
}

/** The same without the new addresses that no master has recorded yet. */
export function storedRegistryOf(json: RegistryJson | null): Registry | null {
  const systemIdentifier = json?.systemIdentifier ?? json?.promotions.at(-1)?.drill;
  if (json === null || systemIdentifier === undefined || json.nodes.length === 0) return null;
  return {
    ...json,
    epoch: Number(json.epoch),
    version: Number(json.version),
    systemIdentifier,
    voters: json.voters.map((voter) => withWholeConninfo(withReplicationHosts(voter, json.nodes))),
    nodes: json.nodes.map(withWholeConninfo),
  };
}

function replicationOf(rows: ObservationRow['replication']): readonly ReplicationRow[] {
  return (rows ?? []).map((row) => ({
    name: row.name,
    state: row.state,
    sentLsn: row.sent === null ? null : parseLsn(row.sent),
    writeLsn: row.write === null ? null : parseLsn(row.write),
    flushLsn: row.flush === null ? null : parseLsn(row.flush),
    replayLsn: row.replay === null ? null : parseLsn(row.replay),
    priority: row.priority,
    pid: row.pid,
    address: row.address,
    slot: row.slot,
    isIdle: row.idle === true,
  }));
}

export function observationOf(row: ObservationRow): Observation {
  const shown = parseShownSettings(row.worker_shows);
  const position = parseLsn(row.position ?? '0/0');
  const receivedAlone = row.received === null ? position : parseLsn(row.received);
  const receiver = row.wal_receiver;
  return {
    systemIdentifier: row.system_identifier,
    nodeName: row.node_name,
    inRecovery: row.in_recovery,
    timeline: row.timeline,
    // biome-ignore lint/complexity/useMathMinMax: positions are bigint
    received: receivedAlone > position ? receivedAlone : position,
    replayed: position,
    ...(row.inserted ? { inserted: parseLsn(row.inserted) } : {}),
    readToEnd: row.received !== null || row.at_end,
    replayPaused: row.replay_paused,
    waitsForWal: row.in_recovery && row.at_end,
    ...(row.oldest_commit ? { oldestCommit: row.oldest_commit } : {}),
    replayHeldUp: row.replay_paused || row.held_up,
    readsArchive: row.reads_archive,
    ...(row.is_archive_guarded ? { isArchiveGuarded: true } : {}),
    isDelayed: row.is_delayed,
    ...(row.sender_timeout ? { senderTimeout: row.sender_timeout } : {}),
    walReceiver:
      receiver === null
        ? null
        : {
            status: receiver.status,
            host: receiver.host,
            port: receiver.port,
            lastMessageAgeMs: receiver.ageMs,
            isIdle: receiver.idle === true,
          },
    ...(receiver === null && row.receiver_awaits ? { receiverAwaits: row.receiver_awaits } : {}),
    primaryConninfo: row.primary_conninfo,
    ...(row.knows_require_auth ? { knowsRequireAuth: true } : {}),
    slotName: row.slot_name,
    ballot: parseBallotEpoch(row.primary_conninfo),
    address: '',
    names: row.names,
    ...(row.are_names_unset ? { areNamesUnset: true } : {}),
    fenced: row.fenced,
    diverged: row.diverged,
    isStale: row.is_stale,
    startedAt: Number(row.started_at),
    birthAgeMs: row.birth_age_ms === null ? 0 : Number(row.birth_age_ms),
    priority: shown?.priority ?? Number(row.priority || 100),
    leaseTtlMs: shown?.leaseTtlMs,
    fencingWaitMs: shown?.fencingWaitMs,
    replication: replicationOf(row.replication),
    workers: row.workers ?? [],
    ...(row.stopping ? { stopping: row.stopping } : {}),
    overruled: row.overruled,
    registry: registryOf(row.registry),
    gate:
      row.gate_state && row.gate_run
        ? { state: row.gate_state, run: row.gate_run, permit: row.permit ?? undefined }
        : undefined,
    retryOverride: row.retry_override,
    slots: row.slots ?? [],
  };
}
