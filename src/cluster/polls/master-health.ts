/** Reads the troubles that build up on a master while it answers every poll. */

import type pg from 'pg';
import { majorOfNumber, since } from '../../core/formats/postgres-versions.js';
import type { ArchiveFigures } from '../../core/model/server-figures.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { archiveFiguresSql } from '../../postgres/upkeep/archiver.js';
import { visibleSettingSql } from '../../settings/server-source.js';

/** What keeps VACUUM from removing dead rows, and from freezing. */
export interface VacuumBlocker {
  readonly kind: 'slot' | 'prepared' | 'session';
  /** The slot's name, the quoted gid, or the pid. */
  readonly name: string;
  readonly database: string | null;
  /** In transactions. */
  readonly age: number;
  /** No process uses it. */
  readonly isIdle: boolean;
}

export interface MasterHealth {
  /** Null unless anti-wraparound vacuum is far overdue in some database. The name is quoted for SQL. */
  readonly oldestIds: { readonly database: string; readonly age: number } | null;
  /** The oldest first. */
  readonly blockers: readonly VacuumBlocker[];
  readonly isReadOnly: boolean;
  /** The quoted names of the users' databases, if each is read-only by its own setting. A single one may be an archive. */
  readonly readOnlyDatabases?: readonly string[] | null;
  /** Backups are scheduled, and archive_command does nothing. */
  readonly discardsWal?: boolean;
  /** Null unless the master archives. */
  readonly archive: ArchiveFigures | null;
  /** The slots that keep much WAL, the largest first. */
  readonly largeSlots: readonly { readonly name: string; readonly bytes: number }[];
  readonly overflow: Overflow | null;
}

/** A transaction with more than 64 subtransactions that have written. A standby that starts stays closed until it ends. */
export interface Overflow {
  /** The session of an open transaction, or the quoted gid and the database of a prepared one. */
  readonly holder: { readonly pid: number } | { readonly gid: string; readonly database: string };
  readonly role: string;
  readonly since: string;
  readonly ageMs: number;
  /** Only the overflow is known, and this is the oldest transaction that may be its cause. */
  readonly isGuess: boolean;
  /** The quoted gids of the younger prepared transactions that may be the cause instead. */
  readonly otherGids: readonly string[];
}

const timeoutMs = 2000;
/** Autovacuum begins at the setting. A large table may take it this many transactions longer. */
const overdueIds = 500_000_000;
/** Leaves 340 million ids, however high the setting is. */
const maxAge = 1_800_000_000;
const maxIdleAge = 1_000_000;
/** A long report beside heavy writes reaches millions. */
const maxActiveAge = 50_000_000;
/** A standby that meets a shorter transaction opens soon enough. A prepared one counts at once: it may never end. */
const minOverflowMs = 5000;
const maxSuspects = 5;
const largeSlotBytes = 5 * 1024 ** 3;

/** An archive_command that archives nothing. It has no backslash, because SQL uses it too. */
export const noOpCommand = /^ *(([/]usr)?([/]bin[/])?true|:|exit 0|cd [.]) *(#.*)?$/;

const isOverdueSql = (age: string, setting: string): string =>
  `${age} > least(current_setting('${setting}')::bigint + ${overdueIds}, ${maxAge})`;

const healthSql = `select
  (select json_build_object('database', quote_ident(datname), 'age', a.age)
    from pg_database, lateral (select greatest(age(datfrozenxid), mxid_age(datminmxid)) as age) a
    where datconnlimit <> -2 and (${isOverdueSql('age(datfrozenxid)', 'autovacuum_freeze_max_age')}
      or ${isOverdueSql('mxid_age(datminmxid)', 'autovacuum_multixact_freeze_max_age')})
    order by a.age desc limit 1) as "oldestIds",
  (select coalesce(json_agg(b order by b.age desc), '[]') from (
      select 'slot' as kind, slot_name::text as name, database, greatest(age(xmin), age(catalog_xmin)) as age, not active as "isIdle"
        from pg_replication_slots
      union all select 'prepared', quote_literal(gid), database, age(transaction), true from pg_prepared_xacts
      union all select 'session', pid::text, datname, greatest(age(backend_xid), age(backend_xmin)), false from pg_stat_activity
        where backend_type = 'client backend' and xact_start < now() - interval '1 min' and query collate "C" !~* '^ *vacuum') b
    where b.age > least(current_setting('autovacuum_freeze_max_age')::int,
      case when b."isIdle" then ${maxIdleAge} else ${maxActiveAge} end)) as blockers,
  (select reset_val = 'on' from pg_settings where name = 'default_transaction_read_only') as "isReadOnly",
  (select array_agg(quote_ident(datname) order by datname) from pg_database d
    where datallowconn and not datistemplate and datname not in ('postgres', current_database())
    having bool_and(exists (select from pg_db_role_setting s, unnest(setconfig) c where s.setdatabase = d.oid and setrole = 0
      and c collate "C" ~* '^default_transaction_read_only=(on|true|yes|1)$'))) as "readOnlyDatabases",
  current_setting('archive_command') collate "C" ~ '${noOpCommand.source}'
    and coalesce(${visibleSettingSql("'backup_command'")}, '') collate "C" ~ '[a-z]' as "discardsWal",
  (select coalesce(json_agg(s order by s.bytes desc), '[]') from (
      select slot_name as name, pg_current_wal_lsn() - restart_lsn as bytes from pg_replication_slots) s
    where s.bytes > ${largeSlotBytes}) as "largeSlots",
  ${archiveFiguresSql} as archive`;

/** The role needs pg_monitor. */
export async function readMasterHealth(client: pg.Client, serverVersion: number): Promise<MasterHealth> {
  const { rows } = await queryWithTimeout(client, healthSql, [], timeoutMs);
  return { ...rows[0], overflow: await readOverflow(client, serverVersion) };
}

interface Suspect extends Omit<Overflow, 'isGuess' | 'otherGids'> {
  readonly isCertain: boolean;
  /** A snapshot leaves out a transaction until one with a later id has ended. */
  readonly isInSnapshots: boolean;
  readonly mayReadFiles: boolean;
}

const hasOverflowSql = `pid in (select pg_stat_get_backend_pid(id) from pg_stat_get_backend_idset() id,
  pg_stat_get_backend_subxact(id) where subxact_overflowed)`;

/** No view counts the subtransactions of a prepared transaction, nor before PostgreSQL 16 those of a session. */
const suspectsSql = (knowsSessions: boolean): string => `select holder, role, "isCertain",
    to_char(began at time zone 'UTC', 'YYYY-MM-DD HH24:MI:SS "UTC"') as since,
    (extract(epoch from now() - began) * 1000)::float8 as "ageMs",
    age(id) > age(pg_snapshot_xmax(pg_current_snapshot())::xid) as "isInSnapshots",
    has_function_privilege('pg_read_binary_file(text)', 'execute') as "mayReadFiles"
  from (
    select json_build_object('pid', pid) as holder, usename as role, xact_start as began, backend_xid as id,
        ${knowsSessions} as "isCertain"
      from pg_stat_activity where backend_xid is not null and xact_start < now() - interval '${minOverflowMs} ms'
        and ${knowsSessions ? hasOverflowSql : 'true'}
    union all select json_build_object('gid', quote_literal(gid), 'database', database), coalesce(owner, ''), prepared,
        transaction, false
      from pg_prepared_xacts) t
  where age(id) > 64 order by "isCertain" desc, began limit ${maxSuspects}`;
/** The file of an exported snapshot has the flag. It goes with the transaction. */
const snapshotOverflowSql = `select where position('sof:1'::bytea in pg_read_binary_file('pg_snapshots/' || pg_export_snapshot())) > 0`;

export async function readOverflow(master: pg.Client, serverVersion: number): Promise<Overflow | null> {
  const ask = async (sql: string) => (await queryWithTimeout(master, sql, [], timeoutMs)).rows;
  const knowsSessions = majorOfNumber(serverVersion) >= since.subtransactionStatus;
  const suspects: readonly Suspect[] = await ask(suspectsSql(knowsSessions));
  const [first, ...others] = suspects;
  if (first === undefined) return null;
  const found = { holder: first.holder, role: first.role, since: first.since, ageMs: first.ageMs };
  if (first.isCertain) return { ...found, isGuess: false, otherGids: [] };
  if (!first.mayReadFiles) return null;
  // Only an idle master needs this, and only once. A commit that has written nothing waits for no standby.
  if (suspects.some(({ isInSnapshots }) => !isInSnapshots)) await ask('select pg_current_xact_id()');
  if ((await ask(snapshotOverflowSql)).length === 0) return null;
  return {
    ...found,
    isGuess: true,
    otherGids: others.flatMap(({ holder }) => ('gid' in holder ? [holder.gid] : [])),
  };
}
