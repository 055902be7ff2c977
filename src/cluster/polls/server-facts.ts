/**
 * Reads what `pgkeeper check` needs from one server, in one short session. The checks themselves are in
 * diagnosis/prerequisites.
 */

import type pg from 'pg';
import { keywordOf } from '../../core/formats/conninfo.js';
import { majorOfNumber, since } from '../../core/formats/postgres-versions.js';
import type { ArchiveFigures } from '../../core/model/server-figures.js';
import { senderTimeoutSetting } from '../../core/switchover/sender-timeout.js';
import { openClient, parseTarget, queryWithTimeout } from '../../postgres/client/connect.js';
import { configuredStandbyNamesSql, fileSettingNameSql } from '../../postgres/client/file-settings.js';
import {
  checkSchemaVersion,
  type InstalledSchema,
  installedSchema,
} from '../../postgres/registry/schema-version.js';
import { archiveFiguresSql } from '../../postgres/upkeep/archiver.js';
import { lostSlot } from '../../postgres/voting/observation.js';
import { pollThrough } from '../../postgres/voting/probe.js';
import { memoryFileName } from '../../settings/memory-sizes.js';
import { programVersion } from '../../terminal/version.js';
import { nameFieldsOf } from '../../text/authentication-lines.js';
import { messageOf } from '../../text/error-text.js';
import { pollSession } from './cluster-poll.js';
import { readRights } from './missing-rights.js';
import { recordIn, type UnreadFact } from './read-failure.js';

export interface ServerSetting {
  readonly value: string;
  /** As in pg_settings.source; null = hidden from this role. */
  readonly source: string | null;
  /** The value after the next restart, if the configuration files differ from the value in force. */
  readonly afterRestart?: string;
}

export interface Streaming {
  readonly name: string;
  readonly state: string | null;
}

export interface ServerContext {
  readonly programVersion: string;
  /** Nodes registered besides this one. */
  readonly others: readonly string[];
  /** The number of replicas. Each of them may stream from this server. */
  readonly replicas?: number;
  /** How many of `others` are witnesses, which do not stream and have no worker. */
  readonly witnesses?: number;
  readonly registered: boolean;
  /** The conninfo that workers use to reach it holds a password. */
  readonly hasPassword: boolean;
  /** The facts of the master, if it was reached. */
  readonly master?: ServerFacts | undefined;
}

export interface ServerSlot {
  readonly name: string;
  readonly lost: boolean;
  /** invalidation_reason. Null before PostgreSQL 17. */
  readonly invalidation?: string | null;
  /** An unused logical slot on a standby, which PostgreSQL does not synchronize with the master. */
  readonly stranded?: boolean;
  /** Null before PostgreSQL 17. */
  readonly failover?: boolean | null;
  /** The WAL that it holds on a master while nobody uses it. Otherwise null. */
  readonly unusedBytes?: number | null;
}

type ConnectionLimits = Readonly<Record<'role' | 'database', number>>;

export interface ServerFacts {
  /** The registered name, or else the name to use in messages. */
  readonly name: string;
  readonly version: string;
  readonly versionNum: number;
  readonly inRecovery: boolean;
  readonly database: string;
  readonly settings: Readonly<Record<string, ServerSetting>>;
  /** Every setting that the role can see. */
  readonly valuesInForce?: Readonly<Record<string, ValueInForce>>;
  readonly role: string;
  readonly superuser: boolean;
  readonly replication: boolean;
  /**
   * The rights from deploy/grants.sql that the role lacks. Empty for a superuser, and before PostgreSQL 15,
   * where the role must be a superuser. Null if none was found, but the installed objects are of another
   * release, so that not all could be examined.
   */
  readonly missingRights: readonly string[] | null;
  /** The rights that the role has only as long as PUBLIC has them. */
  readonly rightsThroughPublic?: readonly string[];
  /** CONNECTION LIMIT of the role and of the database; -1 = none. */
  readonly connectionLimits?: ConnectionLimits;
  readonly dblink: boolean;
  /** May open a connection to another server without a password. */
  readonly dblinkWithoutPassword: boolean;
  readonly schema: InstalledSchema;
  /** Null also while the receiver is only connecting. Its values are null for a role without pg_monitor. */
  readonly receiver: {
    readonly status: string | null;
    readonly host: string | null;
    readonly port: number | null;
    readonly name: string | null;
  } | null;
  readonly streaming: readonly Streaming[];
  /** Replication slots of every kind. */
  readonly slots: readonly ServerSlot[];
  /** The disabled subscriptions that have retain_dead_tuples, as quoted identifiers. */
  readonly retainingSubscriptions?: readonly string[];
  /** Null if the server is not meant to archive now, or if this role cannot see it. */
  readonly archive?: ArchiveFigures | null;
  readonly replayPaused: boolean;
  /** The desired synchronous_standby_names from the operator's files, if this role may read them. */
  readonly syncWish: string | null;
  /**
   * The location and text of a configuration error that makes PostgreSQL ignore a reload. Null if there is
   * none, or if this role cannot see it.
   */
  readonly fileMistake: string | null;
  readonly unread?: readonly UnreadFact[];
  /** Ordinary connections still free. */
  readonly freeConnections: number;
  /** Lines of pg_hba.conf that let clients of other hosts in; null = hidden from this role. Print them with maskRules. */
  readonly clientRules: readonly string[] | null;
}

const settingNames = [
  'hot_standby',
  'hot_standby_feedback',
  'sync_replication_slots',
  'wal_level',
  'wal_log_hints',
  'data_checksums',
  'full_page_writes',
  'max_wal_senders',
  'max_replication_slots',
  'max_slot_wal_keep_size',
  'max_connections',
  'max_worker_processes',
  'max_prepared_transactions',
  'max_locks_per_transaction',
  'synchronous_standby_names',
  'synchronous_commit',
  'primary_conninfo',
  'archive_mode',
  'archive_timeout',
  'recovery_min_apply_delay',
  'recovery_target_timeline',
  'wal_retrieve_retry_interval',
  'allow_alter_system',
  'session_replication_role',
  'log_statement',
  'log_min_duration_statement',
  'log_min_duration_sample',
  'log_transaction_sample_rate',
  'auto_explain.log_nested_statements',
  'track_activities',
  senderTimeoutSetting,
] as const;

/** The column `synced` exists from PostgreSQL 17 on. */
const strandedSlot = `(pg_is_in_recovery() and slot_type = 'logical' and not active and not temporary and (to_jsonb(s) ->> 'synced') is distinct from 'true')`;

const unusedBytes = `case when not active and not pg_is_in_recovery() then pg_current_wal_lsn() - restart_lsn end`;

const factsSql = `
select current_setting('server_version') as version, current_setting('server_version_num')::int as version_num,
  pg_is_in_recovery() as in_recovery, current_database() as database, current_user as role,
  r.rolsuper as superuser, r.rolreplication as replication,
  (select json_build_object('role', r.rolconnlimit, 'database', datconnlimit) from pg_database where datname = current_database()) as connection_limits,
  (select json_object_agg(n.name, json_build_object('value', coalesce(current_setting(n.name, true), ''), 'source', s.source))
   from unnest($1::text[]) as n(name) left join pg_settings s using (name)
   where n.name <> 'primary_conninfo' or pg_has_role('pg_read_all_settings', 'usage')) as settings,
  exists (select from pg_extension where extname = 'dblink') as dblink,
  coalesce((select has_function_privilege(p.oid, 'execute') from pg_proc p join pg_extension e on e.extname = 'dblink'
    join pg_depend d on d.objid = p.oid and d.refobjid = e.oid and d.deptype = 'e'
    where p.proname = 'dblink_connect_u' and p.pronargs = 2), false) as dblink_without_password,
  (select json_build_object('status', w.status, 'host', w.sender_host, 'port', w.sender_port, 'conninfo', w.conninfo)
   from pg_stat_wal_receiver w where w.status is null or (w.status <> 'connecting' and w.conninfo is not null)) as receiver,
  (select json_agg(json_build_object('name', application_name, 'state', state)) from pg_stat_replication) as streaming,
  (select json_agg(json_build_object('name', slot_name, 'lost', ${lostSlot}, 'invalidation', to_jsonb(s) -> 'invalidation_reason', 'stranded', ${strandedSlot}, 'failover', to_jsonb(s) -> 'failover',
     'unusedBytes', ${unusedBytes}))
   from pg_replication_slots s where not temporary) as slots,
  case when pg_is_in_recovery() then pg_is_wal_replay_paused() else false end as replay_paused,
  current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
    - coalesce(current_setting('reserved_connections', true)::int, 0) -- 16 and newer
    - (select count(*)::int from pg_stat_activity where backend_type = 'client backend') as free_connections
from pg_roles r where r.rolname = current_user`;

const desiredSyncSql = configuredStandbyNamesSql('pg_file_settings');

const retainingSql = `select quote_ident(subname) as name from pg_subscription where subretaindeadtuples and not subenabled`;

const configuredSql = `select setting from pg_file_settings where ${fileSettingNameSql} = $1 order by seqno desc limit 1`;

/** The sources of a value that hides the server's from this session. */
const sessionSources: readonly unknown[] = ['global', 'database', 'user', 'database user', 'client'];

const afterRestartSql = `select s.name, coalesce(f.setting, s.boot_val) as value from pg_settings s
  left join lateral (select setting from pg_file_settings where ${fileSettingNameSql} = s.name order by seqno desc limit 1) f on true
  where s.name = any($1) and s.context = 'postmaster' and s.source <> 'command line'
    and (f.setting is not null or s.source = 'configuration file') and coalesce(f.setting, s.boot_val) <> s.setting`;

/**
 * A superuser or a role with REPLICATION can copy the whole server anyway, and is left out. From version 7 on, the
 * server's module hides the passwords from members of pg_read_all_data that have no grant.
 */
const conninfoReadersSql = `select r.rolname as name from pg_roles r
  where not r.rolsuper and not r.rolreplication and r.rolname !~ '^pg_' and exists (
    select from pg_roles g where pg_has_role(r.oid, g.oid, 'member') and has_schema_privilege(g.oid, 'pgkeeper', 'usage')
      and (has_column_privilege(g.oid, 'pgkeeper.node_info', 'conninfo', 'select')
        or has_column_privilege(g.oid, 'pgkeeper.cluster_state', 'nodes', 'select')
        or has_column_privilege(g.oid, 'pgkeeper.cluster_state', 'voters', 'select'))
      and (coalesce(current_setting('pg_keeper.gate_version', true), '') in ('', '2', '3', '4', '5', '6')
        or not pg_has_role(g.oid, 'pg_read_all_data', 'usage')
        or exists (select from pg_class c, aclexplode(c.relacl) a where a.grantee in (0, g.oid) and a.privilege_type = 'SELECT'
          and c.oid in ('pgkeeper.node_info'::regclass, 'pgkeeper.cluster_state'::regclass))))
  order by 1`;

export const fileMistakeSql = `select concat(sourcefile, ' line ', sourceline, ': ' || name, ': ', error) as mistake from pg_file_settings
  where error is not null and not exists (select from pg_file_settings where applied) order by seqno limit 1`;

const clientRulesSql = `
select type, database, user_name, concat_ws(' ', address, netmask, auth_method,
  (select string_agg(case when o ~ '[\\s,"#]' then regexp_replace(replace(o, '"', '""'), '=(.*)', '="\\1"') else o end, ' ')
    from unnest(options) as o)) as rest
from pg_hba_file_rules
where error is null and type like 'host%' and auth_method <> 'reject' and database <> '{replication}'
  and address not in ('127.0.0.1', '::1', 'localhost', 'samehost')`;

interface FactsRow {
  readonly version: string;
  readonly version_num: number;
  readonly in_recovery: boolean;
  readonly database: string;
  readonly role: string;
  readonly superuser: boolean;
  readonly replication: boolean;
  readonly settings: Readonly<Record<string, ServerSetting>>;
  readonly dblink: boolean;
  readonly dblink_without_password: boolean;
  readonly receiver: {
    status: string | null;
    host: string | null;
    port: number | null;
    conninfo: string | null;
  } | null;
  readonly streaming: readonly Streaming[] | null;
  readonly slots: readonly ServerSlot[] | null;
  readonly replay_paused: boolean;
  readonly connection_limits: ConnectionLimits;
  readonly free_connections: number;
}

const factsTimeoutMs = 5000;

export async function readServerFacts(client: pg.Client, name: string): Promise<ServerFacts> {
  const ask = async (sql: string, values: readonly unknown[] = []) =>
    (await queryWithTimeout(client, sql, values, factsTimeoutMs)).rows as readonly Record<string, unknown>[];
  const [row] = (await ask(factsSql, [settingNames])) as unknown as readonly FactsRow[];
  if (row === undefined) throw new Error('the server returned no row for the current role');
  const schema = await installedSchema((sql) => ask(sql));
  const isComplete = row.superuser || checkSchemaVersion(schema, programVersion()).kind !== 'differs';
  const rights =
    row.superuser || majorOfNumber(row.version_num) < since.parameterPrivileges
      ? { missing: [], throughPublic: [] }
      : await readRights(ask, row.role, isComplete);
  const unread: UnreadFact[] = [];
  const desiredSync = await ask(desiredSyncSql).catch(
    recordIn(unread, name, 'synchronous_standby_names', []),
  );
  const mistake = await ask(fileMistakeSql).catch(recordIn(unread, name, 'the configuration files', []));
  const [archiving] = await ask(`select ${archiveFiguresSql} as figures`).catch(
    recordIn(unread, name, 'the archiver', []),
  );
  const clientRules = await ask(clientRulesSql).catch(recordIn(unread, name, 'pg_hba.conf', null));
  const retaining =
    majorOfNumber(row.version_num) < since.conflictDetectionSlot
      ? []
      : await ask(retainingSql).catch(recordIn(unread, name, 'the subscriptions', []));
  const settings = { ...row.settings };
  // A physical WAL sender has the server's value, whatever its role has.
  if (sessionSources.includes(settings[senderTimeoutSetting]?.source)) {
    const [configured] = await ask(configuredSql, [senderTimeoutSetting]).catch(
      recordIn(unread, name, 'wal_sender_timeout', []),
    );
    settings[senderTimeoutSetting] = { value: String(configured?.['setting'] ?? '-1'), source: null };
  }
  const afterRestart = await ask(afterRestartSql, [settingNames]).catch(
    recordIn(unread, name, 'the settings for the next start', []),
  );
  for (const { name, value } of afterRestart) {
    const setting = settings[String(name)];
    if (setting !== undefined) settings[String(name)] = { ...setting, afterRestart: String(value) };
  }
  return {
    name,
    version: row.version,
    versionNum: row.version_num,
    inRecovery: row.in_recovery,
    database: row.database,
    settings,
    valuesInForce: (await ask(valuesInForceSql))[0]?.['all'] as Readonly<Record<string, ValueInForce>>,
    role: row.role,
    superuser: row.superuser,
    replication: row.replication,
    missingRights: isComplete || rights.missing.length > 0 ? rights.missing : null,
    rightsThroughPublic: rights.throughPublic,
    connectionLimits: row.connection_limits,
    dblink: row.dblink,
    dblinkWithoutPassword: row.superuser || row.dblink_without_password,
    schema,
    receiver: row.receiver === null ? null : { ...row.receiver, name: receiverName(row.receiver.conninfo) },
    streaming: row.streaming ?? [],
    slots: row.slots ?? [],
    retainingSubscriptions: retaining.map(({ name }) => String(name)),
    archive: (archiving?.['figures'] ?? null) as ArchiveFigures | null,
    replayPaused: row.replay_paused,
    syncWish: (desiredSync[0]?.['setting'] as string | null | undefined) ?? null,
    fileMistake: (mistake[0]?.['mistake'] as string | undefined) ?? null,
    unread,
    freeConnections: row.free_connections,
    clientRules:
      clientRules?.map(
        ({ type, database, user_name, rest }) =>
          `${type} ${nameFieldsOf(database as string[], user_name as string[])} ${rest}`,
      ) ?? null,
  };
}

/** The roles that can read the registered conninfos. */
export async function conninfoReaders(client: pg.Client): Promise<readonly string[]> {
  const result = await queryWithTimeout(client, conninfoReadersSql, [], factsTimeoutMs);
  return result.rows.map(({ name }) => String(name));
}

/**
 * Works like pgkeeper.receiver_name. pg_stat_wal_receiver does not quote values, so each value ends at the
 * next keyword. After a timeline switch it may show primary_conninfo as it was written.
 */
export function receiverName(conninfo: string | null): string | null {
  if (conninfo === null) return null;
  if (!/(^| )dbname=replication .*fallback_application_name=/.test(conninfo))
    return keywordOf(conninfo, 'application_name') ?? null;
  const part = (keyword: string) => new RegExp(`(?:^| )${keyword}=(.*?)(?= [a-z_]+=|$)`).exec(conninfo)?.[1];
  return part('application_name') ?? part('fallback_application_name') ?? null;
}

export interface Reach {
  readonly from: string;
  readonly to: string;
  readonly reached: boolean;
  /** The error of the connection, or of the question to `from`. */
  readonly problem: string | null;
}

const pollMs = 2000;

/** Asks a server whether it reaches the others over dblink. The workers use the same probe. */
export async function reachFrom(
  client: pg.Client,
  from: string,
  others: readonly { readonly name: string; readonly conninfo: string }[],
): Promise<readonly Reach[]> {
  const found: Reach[] = [];
  for (const { name, conninfo } of others) {
    try {
      const reached = await pollThrough(client, conninfo, pollMs, pollMs * 3);
      found.push({ from, to: name, reached, problem: reached ? null : await failureOf(client, conninfo) });
    } catch (error) {
      const problem = messageOf(error);
      found.push({ from, to: name, reached: false, problem });
    }
  }
  return found;
}

async function failureOf(client: pg.Client, conninfo: string): Promise<string | null> {
  const sql = `select pgkeeper.ask($1, 'select 1::text', $2) ->> 'failure' as failure`;
  const { rows } = await queryWithTimeout(client, sql, [conninfo, pollMs], pollMs * 3);
  return (rows[0] as { readonly failure: string | null }).failure;
}

export const factsSession = { ...pollSession, connectTimeoutMs: factsTimeoutMs } as const;

export function openFor(conninfo: string): Promise<pg.Client> {
  return openClient(conninfo, { ...factsSession, applicationName: 'pgkeeper check' });
}

/** host:port of a conninfo, for messages. */
export function addressText(conninfo: string): string {
  const { host, port } = parseTarget(conninfo);
  return host.startsWith('/') ? `${host}/.s.PGSQL.${port}` : `${host}:${port}`;
}

/** Value of a server setting; empty where the server has none of that name. */
export function settingOf(facts: ServerFacts, name: string): string {
  return facts.settings[name]?.value ?? '';
}

export interface ValueInForce {
  /** In the setting's base unit. */
  readonly value: string;
  readonly unit: string | null;
  /** False for a default, which may depend on the host or on other settings. */
  readonly isConfigured: boolean;
  /** `init` or `join` has chosen it by the memory of that host. */
  readonly isSized?: boolean;
  readonly pendingRestart?: boolean;
}

/**
 * reset_val is the value without the session's own SET. The source of such a setting is hidden, so it counts
 * as configured. pg_settings shows archive_command as "(disabled)" without archive_mode; reset_val does not.
 */
export const valuesInForceSql = `select json_object_agg(lower(name collate "C"), json_build_object(
    'value', coalesce(reset_val, ''), 'unit', unit, 'pendingRestart', pending_restart,
    'isSized', coalesce(sourcefile like '%/${memoryFileName}', false),
    'isConfigured', source in ('configuration file', 'command line', 'session'))) as all
  from pg_settings where context <> 'internal'`;
