/**
 * Reads what the databases contain that a standby does not get, or cannot use. The catalogs are replicated, so
 * any node can answer.
 */

import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';

export interface Subscription {
  readonly database: string;
  /** Quoted for SQL. */
  readonly name: string;
  readonly synchronousCommit: string;
}

/** A synchronous_commit from ALTER ROLE or ALTER DATABASE. The names are quoted for SQL. Null stands for all. */
export interface CommitOverride {
  readonly role: string | null;
  readonly database: string | null;
  readonly value: string;
}

export interface DatabaseContents {
  readonly name: string;
  /** The first few unlogged tables and sequences, quoted for SQL. */
  readonly unlogged: readonly string[];
  readonly unloggedCount: number;
  /** The extensions that need a library. */
  readonly extensions: readonly string[];
}

export interface UnreadDatabase {
  readonly name: string;
  /** The server refused the login. Otherwise it did not answer in time. */
  readonly isRefused: boolean;
}

export interface Contents {
  readonly subscriptions: readonly Subscription[];
  readonly overrides: readonly CommitOverride[];
  readonly databases: readonly DatabaseContents[];
  readonly unread: readonly UnreadDatabase[];
}

/** A session in a template would block CREATE DATABASE. A connection limit of -2 marks an invalid database. */
const sharedSql = `select current_database() as own,
  array(select datname::text from pg_database where datallowconn and not datistemplate and datconnlimit <> -2
    order by datname <> current_database(), datname) as names,
  (select coalesce(json_agg(json_build_object('database', d.datname, 'name', quote_ident(s.subname),
      'synchronousCommit', s.subsynccommit) order by d.datname, s.subname), '[]')
    from pg_subscription s join pg_database d on d.oid = s.subdbid) as subscriptions,
  (select coalesce(json_agg(json_build_object('role', quote_ident(r.rolname), 'database', quote_ident(d.datname),
      'value', split_part(entry, '=', 2)) order by r.rolname, d.datname), '[]')
    from pg_db_role_setting s cross join unnest(s.setconfig) entry
      left join pg_roles r on r.oid = s.setrole left join pg_database d on d.oid = s.setdatabase
    where split_part(entry, '=', 1) = 'synchronous_commit') as overrides`;

/** The sequence of an unlogged table's column goes without saying. */
const databaseSql = `with unlogged as (
  select quote_ident(n.nspname) || '.' || quote_ident(c.relname) as name
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where c.relpersistence = 'u' and (c.relkind = 'r' or c.relkind = 'S' and not exists (
    select from pg_depend d join pg_class t on t.oid = d.refobjid
    where d.classid = 'pg_class'::regclass and d.objid = c.oid and d.refclassid = 'pg_class'::regclass
      and t.relpersistence = 'u')))
select array(select name from unlogged order by 1 limit 5) as unlogged,
  (select count(*)::int from unlogged) as "unloggedCount",
  array(select e.extname::text from pg_extension e where exists (
    select from pg_depend d join pg_proc p on p.oid = d.objid
    where d.refclassid = 'pg_extension'::regclass and d.refobjid = e.oid and d.classid = 'pg_proc'::regclass
      and d.deptype = 'e' and p.probin is not null) order by 1) as extensions`;

interface SharedRow extends Pick<Contents, 'subscriptions' | 'overrides'> {
  readonly own: string;
  readonly names: readonly string[];
}

const sessionsAtOnce = 3;

/** Databases that are not read within `timeoutMs` count as unread. Throws if the server does not answer. */
export async function readContents(conninfo: string, timeoutMs: number): Promise<Contents> {
  const until = performance.now() + timeoutMs;
  const leftMs = (): number => Math.max(1, until - performance.now());
  const inDatabase = <T>(place: string, work: (client: pg.Client) => Promise<T>): Promise<T> =>
    withClient(place, { applicationName: 'pgkeeper', connectTimeoutMs: leftMs() }, work);
  const rowOf = async <Row>(client: pg.Client, sql: string): Promise<Row> =>
    (await queryWithTimeout(client, sql, [], leftMs())).rows[0] as Row;
  const contentsOf = async (client: pg.Client, name: string): Promise<DatabaseContents> => ({
    ...(await rowOf<DatabaseContents>(client, databaseSql)),
    name,
  });
  const found = new Map<string, DatabaseContents>();
  const refused = new Set<string>();
  const { names, subscriptions, overrides } = await inDatabase(conninfo, async (client) => {
    const shared = await rowOf<SharedRow>(client, sharedSql);
    await contentsOf(client, shared.own).then(
      (contents) => found.set(shared.own, contents),
      () => undefined,
    );
    return shared;
  });
  const waiting = names.filter((name) => !found.has(name));
  const readWaiting = async (): Promise<void> => {
    while (performance.now() < until) {
      const name = waiting.shift();
      if (name === undefined) return;
      try {
        const place = withKeywords(conninfo, { dbname: name });
        found.set(name, await inDatabase(place, (client) => contentsOf(client, name)));
      } catch (error) {
        if (['auth', 'privilege'].includes(classifyFailure(error).kind)) refused.add(name);
      }
    }
  };
  await Promise.all(Array.from({ length: sessionsAtOnce }, readWaiting));
  return {
    subscriptions,
    overrides,
    databases: names.flatMap((name) => found.get(name) ?? []),
    unread: names.filter((name) => !found.has(name)).map((name) => ({ name, isRefused: refused.has(name) })),
  };
}
