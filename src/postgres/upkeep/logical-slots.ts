/** Reads the logical replication slots of a server, and the settings on which their failover depends. */
import type pg from 'pg';
import { keywordOf } from '../../core/formats/conninfo.js';
import { parseLsn } from '../../core/formats/lsn.js';
import {
  hasEffectiveWalLevelSql,
  isRepackSlotSql,
  serverMajorSql,
  since,
} from '../../core/formats/postgres-versions.js';
import { type AwaitedSetting, isWorkersValue, parseSlotNames } from '../../core/replication/awaited-slots.js';
import type { LogicalPoll, LogicalSlot, Prerequisite } from '../../core/replication/logical-slots.js';
import { queryWithTimeout } from '../client/connect.js';
import { fileSettingNameSql } from '../client/file-settings.js';
import { lostSlot } from '../voting/observation.js';

/** A condition: the server has logical slots, or is set up for failover slots. */
export const usesLogicalSlotsSql = `(exists (select from pg_replication_slots where slot_type = 'logical' and not ${isRepackSlotSql})
  or coalesce(current_setting('sync_replication_slots', true) = 'on'
    or current_setting('synchronized_standby_slots', true) <> '', false))`;

/** A column that older versions lack. */
const flag = (column: string) => `coalesce((to_jsonb(s) ->> '${column}')::boolean, false)`;

const pollSql = `
select ${serverMajorSql} as major, pg_is_in_recovery() as in_recovery,
  (case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end)::text as position,
  (select json_agg(json_build_object('name', slot_name, 'database', database, 'plugin', plugin, 'active', active,
      'temporary', temporary, 'invalid', ${lostSlot} or ${flag('conflicting')}, 'twoPhase', two_phase,
      'failover', ${flag('failover')}, 'synced', ${flag('synced')}, 'confirmed', confirmed_flush_lsn::text) order by slot_name)
    from pg_replication_slots s where slot_type = 'logical') as slots,
  (select json_object_agg(application_name, flush_lsn::text) from pg_stat_replication
    where state = 'streaming' and sent_lsn >= flush_lsn
      and pid not in (select active_pid from pg_replication_slots where slot_type = 'logical' and active)) as streams,
  array_remove(array[
    case when current_setting('wal_level') <> 'logical' and not ${hasEffectiveWalLevelSql} then 'wal_level' end,
    case when current_setting('hot_standby_feedback') <> 'on' then 'hot_standby_feedback' end,
    case when current_setting('sync_replication_slots', true) is distinct from 'on' then 'sync_replication_slots' end,
    case when current_setting('primary_slot_name') = '' then 'primary_slot_name' end], null) as lacks,
  current_setting('primary_conninfo') as follows,
  current_setting('shared_preload_libraries') ~ 'pg_failover_slots' as has_other_copier`;

interface PollRow {
  readonly major: number;
  readonly in_recovery: boolean;
  readonly position: string;
  readonly slots: readonly (Omit<LogicalSlot, 'confirmed'> & { readonly confirmed: string | null })[] | null;
  readonly streams: Readonly<Record<string, string>> | null;
  readonly lacks: readonly Prerequisite[];
  readonly follows: string;
  readonly has_other_copier: boolean;
}

async function rowOf<Row>(client: pg.Client, sql: string, timeoutMs: number): Promise<Row> {
  const [row] = (await queryWithTimeout(client, sql, [], timeoutMs)).rows as Row[];
  if (row === undefined) throw new Error('the query for logical slots returned no row');
  return row;
}

export async function pollLogicalSlots(client: pg.Client, timeoutMs: number): Promise<LogicalPoll> {
  const row = await rowOf<PollRow>(client, pollSql, timeoutMs);
  return {
    major: row.major,
    inRecovery: row.in_recovery,
    position: parseLsn(row.position),
    slots: (row.slots ?? []).map((slot) => ({
      ...slot,
      confirmed: slot.confirmed === null ? null : parseLsn(slot.confirmed),
    })),
    streams: new Map(Object.entries(row.streams ?? {}).map(([name, flush]) => [name, parseLsn(flush)])),
    lacks: keywordOf(row.follows, 'dbname') ? row.lacks : [...row.lacks, 'dbname'],
    hasOtherCopier: row.has_other_copier,
  };
}

/** The registry of the local server, and its physical slots. */
export interface Surroundings {
  readonly master: string | null;
  readonly nodes: readonly { readonly name: string; readonly conninfo: string }[];
  readonly syncMembers: readonly string[];
  readonly syncNeeded: number;
  readonly physical: readonly string[];
  readonly usesLogical: boolean;
}

const surroundingsSql = `
select c.master, c.sync_members as "syncMembers", c.sync_needed as "syncNeeded",
  (select coalesce(json_agg(json_build_object('name', name, 'conninfo', conninfo) order by seqno), '[]')
    from pgkeeper.node_info) as nodes,
  array(select slot_name::text from pg_replication_slots where slot_type = 'physical' and not ${lostSlot}) as physical,
  ${usesLogicalSlotsSql} as "usesLogical"
from pgkeeper.cluster_state c`;

export function readSurroundings(client: pg.Client, timeoutMs: number): Promise<Surroundings> {
  return rowOf(client, surroundingsSql, timeoutMs);
}

const awaitedSql = `
with entries as (select setting, seqno, sourcefile like '%/postgresql.auto.conf' as is_altered
  from pg_file_settings where ${fileSettingNameSql} = 'synchronized_standby_slots')
select setting as value, (select setting from entries where is_altered order by seqno desc limit 1) as altered,
  source = 'command line' or exists (select from entries where not is_altered) as is_configured
from pg_settings where name = 'synchronized_standby_slots'`;

/** Needs PostgreSQL 17. */
export async function readAwaitedSlots(client: pg.Client, timeoutMs: number): Promise<AwaitedSetting> {
  const row = await rowOf<{ value: string; altered: string | null; is_configured: boolean }>(
    client,
    awaitedSql,
    timeoutMs,
  );
  return {
    names: parseSlotNames(row.value),
    altered: row.altered === null ? null : parseSlotNames(row.altered),
    isConfigured: row.is_configured,
  };
}

/** An empty list removes the value from postgresql.auto.conf. */
export async function writeAwaitedSlots(
  client: pg.Client,
  names: readonly string[],
  timeoutMs: number,
): Promise<void> {
  const sql =
    names.length === 0
      ? 'alter system reset synchronized_standby_slots'
      : `alter system set synchronized_standby_slots = ${client.escapeLiteral(names.join(', '))}`;
  await queryWithTimeout(client, sql, [], timeoutMs);
  await queryWithTimeout(client, 'select pg_reload_conf()', [], timeoutMs);
}

/** Removes the worker's value, if there is one. Consumers would wait forever for slots that are dropped. */
export async function resetAwaitedSlots(client: pg.Client, timeoutMs: number): Promise<void> {
  const { major } = await pollLogicalSlots(client, timeoutMs);
  if (major >= since.failoverSlots && isWorkersValue(await readAwaitedSlots(client, timeoutMs)))
    await writeAwaitedSlots(client, [], timeoutMs);
}

/** Returns false if the server was promoted, or the slot is in use or gone. */
export async function dropOnStandby(client: pg.Client, name: string, timeoutMs: number): Promise<boolean> {
  const sql = `select pg_drop_replication_slot(slot_name) from pg_replication_slots
    where slot_name = $1 and not active and pg_is_in_recovery()`;
  return (await queryWithTimeout(client, sql, [name], timeoutMs)).rows.length > 0;
}

/** True if the slot sync worker is waiting for an answer. It reads no new primary_conninfo until it has one. */
export async function isSlotSyncWaiting(client: pg.Client, timeoutMs: number): Promise<boolean> {
  const sql = `select from pg_stat_activity where backend_type = 'slotsync worker' and wait_event ilike 'libpqwalreceiver%'`;
  return (await queryWithTimeout(client, sql, [], timeoutMs)).rows.length > 0;
}

/** Makes a master write a running-xacts record. An idle master writes none by itself. */
export async function logStandbySnapshot(client: pg.Client, timeoutMs: number): Promise<void> {
  await queryWithTimeout(client, 'select pg_log_standby_snapshot()', [], timeoutMs);
}
