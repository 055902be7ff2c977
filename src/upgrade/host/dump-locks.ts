/**
 * Keeps pg_dump within the lock table of the running master. pg_dump holds a lock on each relation that it dumps,
 * and the clients' statements fail when that table is full.
 */
import pg from 'pg';

export interface Locks {
  readonly relations: number;
  readonly sessions: number;
  readonly perSession: number;
  /** The tables on which no other object depends, in groups. Empty if all relations fit. */
  readonly leaves: readonly { readonly schema: string; readonly names: readonly string[] }[];
}

const leavesSql = `select nspname as schema, relname, row_number() over (order by nspname) / 200 as batch
  from pg_class c join pg_namespace n on n.oid = relnamespace join pg_type t on t.oid = reltype
  where relkind = 'r' and c.oid >= 16384 and relpersistence <> 't'
    and not exists (select from pg_subscription_rel where srrelid = c.oid)
    and not exists (select from pg_depend where classid = c.tableoid and objid = c.oid and deptype = 'e')
    and not exists (select from pg_depend where refclassid = t.tableoid and refobjid in (t.oid, t.typarray) and deptype = 'n')
    and not exists (select from pg_depend d where refclassid = c.tableoid and refobjid = c.oid and deptype = 'n'
      and not exists (select from pg_depend part where (part.classid, part.objid) = (d.classid, d.objid)
        and (part.refclassid, part.refobjid) = (c.tableoid, c.oid) and part.deptype in ('a', 'i')))`;

export const locksSql = `select to_json(locks) from (select *, (select coalesce(json_agg(one), '[]') from (
      select schema, array_agg(relname) as names from (${leavesSql}) leaves
      where relations > sessions * "perSession" group by schema, batch) one) as leaves
  from (select sum(setting::int) as sessions, current_setting('max_locks_per_transaction')::int as "perSession",
      (select count(*) from pg_class where relkind in ('r', 'p', 'v', 'm', 'S') and oid >= 16384 and relpersistence <> 't') as relations
    from pg_settings where name in ('max_connections', 'max_prepared_transactions', 'max_worker_processes', 'max_wal_senders')) sizes) locks`;

/** A command line has room for 2 MB. */
const maxBytes = 2 ** 20;

export interface DumpLimit {
  /** The options of pg_dump that leave tables out. Null if the rest is still too much. */
  readonly options: readonly string[] | null;
  readonly leftOut: number;
  readonly reason: string;
}

/** Null if all relations fit. */
export function limitOf({ relations, sessions, perSession, leaves }: Locks): DumpLimit | null {
  const space = sessions * perSession;
  if (relations <= space) return null;
  const leftOut = leaves.reduce((sum, { names }) => sum + names.length, 0);
  const options = leaves.map(
    ({ schema, names }) =>
      `--exclude-table=${pg.escapeIdentifier(schema)}.(${names.map(pg.escapeIdentifier).join('|')})`,
  );
  const fits = relations - leftOut <= space && Buffer.byteLength(options.join()) < maxBytes;
  return {
    options: fits ? options : null,
    leftOut,
    reason: `pg_dump would lock ${relations} relations, and the lock table is made for ${space} locks; run pgkeeper set max_locks_per_transaction=${Math.ceil((2 * relations) / sessions)} and pgkeeper restart`,
  };
}
