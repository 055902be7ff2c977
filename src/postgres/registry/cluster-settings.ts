/** The SQL of `pgkeeper set`: its two tables, and what a server knows about its own settings. */

import type pg from 'pg';
import { hasEffectiveWalLevelSql, serverMajorSql } from '../../core/formats/postgres-versions.js';
import { gateGuardsSql } from '../../core/formats/restore-command.js';
import { queryWithTimeout } from '../client/connect.js';
import { foreignSettingsSql, isOwnRowSql } from './foreign-rows.js';

/** New values by setting name. Null resets a setting. */
export type Changes = Readonly<Record<string, string | null>>;

export interface SettingRow {
  readonly name: string;
  /** Null after a reset. */
  readonly value: string | null;
  /** ISO 8601 in UTC with microseconds, so that times compare as text. */
  readonly setAt: string;
  readonly setBy: string;
}

export interface ValidationRequest {
  readonly id: string;
  readonly changes: Changes;
}

export interface StoredSettings {
  readonly rows: readonly SettingRow[];
  /** The settings of other clusters. They are not among `rows`. */
  readonly foreignNames: readonly string[];
  readonly trial: ValidationRequest | null;
  /** Changes with every reload and every new session. */
  readonly loadedAt: string;
  /** On a standby, the commit time of the last replayed transaction, or '' if there is none. */
  readonly replayedUntil: string | null;
  /** recovery_min_apply_delay is set. */
  readonly isDelayed: boolean;
  /** The server runs on with sync_replication_slots: wal_level = logical is in force, or is not needed. */
  readonly maySyncSlots: boolean;
  /** The commit gate guards restore_command. */
  readonly gateGuards: boolean;
  /** The names of the registered nodes. */
  readonly nodes: readonly string[];
  /** Changes with every write of pgkeeper.hba. Null if that table is empty, and missing if it was not read. */
  readonly hbaVersion?: string | null;
}

const timeoutMs = 5000;

export async function queryRows<Row>(
  client: pg.Client,
  sql: string,
  values: readonly unknown[] = [],
): Promise<Row[]> {
  return (await queryWithTimeout(client, sql, values, timeoutMs)).rows as Row[];
}

export const timeSql = (time: string): string =>
  `to_char(${time} at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`;

/** For the table `c` in the schema `n`. pg_read_all_data is not enough: the server's module hides the rows from it. */
export const mayReadSql = `has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select')
  and (not pg_has_role('pg_read_all_data', 'usage') or pg_has_role(c.relowner, 'usage') or exists (select from aclexplode(c.relacl) a
    where a.privilege_type = 'SELECT' and case a.grantee when 0 then true else pg_has_role(a.grantee, 'usage') end))`;

/** False with the objects of an older release, or without the grants. Asking logs no error in the server. */
export async function canReadSettings(client: pg.Client): Promise<boolean> {
  const sql = `select from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where n.nspname = 'pgkeeper' and c.relname in ('settings', 'settings_trial')
      and ${mayReadSql}`;
  return (await queryRows(client, sql)).length === 2;
}

/** Cheap enough for every poll, because it leaves out the rules. */
const hbaVersionSql = `(select string_agg(concat_ws(' ', stage, xmin, set_at), ' ' order by stage) from pgkeeper.hba)`;

const storedSql = `select coalesce((select json_agg(json_build_object('name', name, 'value', value,
    'setAt', ${timeSql('set_at')}, 'setBy', set_by) order by name) from pgkeeper.settings r where ${isOwnRowSql}), '[]') as rows,
  ${foreignSettingsSql} as "foreignNames",
  (select to_json(t) from pgkeeper.settings_trial t limit 1) as trial, pg_conf_load_time()::text as "loadedAt",
  current_setting('recovery_min_apply_delay') <> '0' as "isDelayed", array(select name::text from pgkeeper.node_info) as nodes,
  current_setting('wal_level') = 'logical' or ${hasEffectiveWalLevelSql} as "maySyncSlots", ${gateGuardsSql} as "gateGuards",
  case when pg_is_in_recovery() then coalesce(${timeSql('pg_last_xact_replay_timestamp()')}, '') end as "replayedUntil"`;

/** `withHba` needs the table pgkeeper.hba. It saves a worker's poll a second query. */
export async function readStoredSettings(client: pg.Client, withHba = false): Promise<StoredSettings> {
  const sql = withHba ? `${storedSql}, ${hbaVersionSql} as "hbaVersion"` : storedSql;
  return (await queryRows<StoredSettings>(client, sql))[0] as StoredSettings;
}

/**
 * Lets one `pgkeeper set` or `pgkeeper hba` run at a time, until the session ends. Its commits wait for no
 * standby, because the change may be the one that ends such a wait.
 */
export async function beginSetting(client: pg.Client): Promise<boolean> {
  const sql = `select pg_try_advisory_lock('pgkeeper.settings'::regclass::oid::int, 0) as got,
    set_config('synchronous_commit', 'local', false)`;
  return (await queryRows<{ got: boolean }>(client, sql))[0]?.got === true;
}

/** Replaces the trial, or with null removes it. */
export async function storeValidationRequest(
  client: pg.Client,
  trial: ValidationRequest | null,
): Promise<void> {
  await queryRows(client, 'delete from pgkeeper.settings_trial');
  if (trial === null) return;
  const sql = 'insert into pgkeeper.settings_trial (id, changes) values ($1, $2)';
  await queryRows(client, sql, [trial.id, JSON.stringify(trial.changes)]);
}

/** One statement, so that every node sees all of the changes or none. */
export async function storeChanges(client: pg.Client, changes: Changes): Promise<void> {
  const sql = `insert into pgkeeper.settings (name, value, set_at, set_by)
    select key, value, now(), session_user from json_each_text($1)
    on conflict (name) do update set value = excluded.value, set_at = excluded.set_at, set_by = excluded.set_by`;
  await queryRows(client, sql, [JSON.stringify(changes)]);
}

export interface Parameter {
  readonly name: string;
  readonly context: string;
  readonly source: string;
  /** The value in force. It has the bytes of the server's files, whatever the database's encoding is. */
  readonly bytes: Buffer;
  /** What a number without a unit counts, such as 8kB. */
  readonly unit?: string | null;
  readonly pendingRestart: boolean;
}

/** By name in lower case. A few parameters, such as TimeZone, have capitals in pg_settings. */
export async function readParameters(client: pg.Client): Promise<ReadonlyMap<string, Parameter>> {
  const sql = `select lower(name collate "C") as name, context, source, unit, pending_restart as "pendingRestart",
    decode(replace(coalesce(setting, ''), chr(92), repeat(chr(92), 2)), 'escape') as bytes
    from pg_settings`;
  return new Map((await queryRows<Parameter>(client, sql)).map((row) => [row.name, row]));
}

/** What a server has in use, and so needs room for at its next start. */
export interface ServerUse {
  readonly major: number;
  /** Nodes and replicas. */
  readonly nodes: number;
  readonly slots: number;
  /** Those that need wal_level = logical. From PostgreSQL 19 on, only one that was made on a standby does. */
  readonly logicalSlots: number;
  readonly origins: number;
  readonly preparedTransactions: number;
  readonly workerSessions: number;
}

/** The columns of ServerUse that need no registry. */
export const ownUseSql = `${serverMajorSql} as major,
  (select count(*)::int from pg_replication_slots where not temporary) as slots,
  (select count(*)::int from pg_replication_slots s where slot_type = 'logical' and not temporary
    and (not ${hasEffectiveWalLevelSql} or (pg_is_in_recovery() and to_jsonb(s) ->> 'failover' = 'false'))) as "logicalSlots",
  (select count(*)::int from pg_replication_origin) as origins,
  (select count(*)::int from pg_prepared_xacts) as "preparedTransactions"`;

const useSql = `select ${ownUseSql},
  (select count(*)::int from pgkeeper.node_info) + (select count(*)::int from pgkeeper.replica_info) as nodes,
  (select count(*)::int from pg_stat_activity
   where backend_type = 'client backend' and application_name like 'pgk%') as "workerSessions"`;

export async function readServerUse(client: pg.Client): Promise<ServerUse> {
  return (await queryRows<ServerUse>(client, useSql))[0] as ServerUse;
}

/** Returns when this session has reloaded, or after a second. */
export async function reloadServer(client: pg.Client): Promise<void> {
  const loadedAt = 'pg_conf_load_time()::text as at';
  const [before] = await queryRows<{ at: string }>(client, `select ${loadedAt}, pg_reload_conf()`);
  for (let tries = 0; tries < 50; tries++) {
    const [now] = await queryRows<{ at: string }>(client, `select ${loadedAt}, pg_sleep(0.02)`);
    if (now?.at !== before?.at) return;
  }
}

/**
 * For a file that was written again with the values in force. A reload would also apply the operator's unfinished
 * edits, so there is one only if the server has read its files since `loadedAt`, perhaps without that file.
 */
export async function reloadIfLoadedSince(client: pg.Client, loadedAt: string): Promise<void> {
  const [now] = await queryRows<{ at: string }>(client, 'select pg_conf_load_time()::text as at');
  if (now?.at !== loadedAt) await reloadServer(client);
}

/** Reads a file of the data directory. Null if it does not exist. */
export async function readServerFile(client: pg.Client, name: string): Promise<string | null> {
  const sql = 'select pg_read_binary_file($1, 0, 1048576, true) as bytes';
  return (await queryRows<{ bytes: Buffer | null }>(client, sql, [name]))[0]?.bytes?.toString('utf8') ?? null;
}
