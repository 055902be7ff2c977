/** Opens each database of one server. Reads what a standby does not get, and what this server cannot use. */

import pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { ConnectionError } from '../../postgres/client/failure.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { type Ask, type Fault, loadLocaleSql, type Probed, probeDatabase } from './database-probes.js';
import { isUnexpected, type ReadFailure, readFailureOf } from './read-failure.js';
import { changedCollationsSql } from './text-indexes.js';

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
  /** One of them is a sequence, or a table with pages. The workers' role may not read the rows themselves. */
  readonly hasUnloggedData?: boolean;
  /** The extensions that need a library. */
  readonly extensions: readonly string[];
  readonly changedCollations?: Probed['changedCollations'];
  /** It was asked, and every named collation has its stored version, whether it is used or not. */
  readonly hasSoundCollations?: boolean;
}

export interface DatabaseFault extends Fault {
  /** The database's name. */
  readonly name: string;
}

export interface Contents {
  readonly subscriptions: readonly Subscription[];
  readonly overrides: readonly CommitOverride[];
  readonly databases: readonly DatabaseContents[];
  /** The databases that did not open, or whose catalogs could not be read. */
  readonly unread: readonly DatabaseFault[];
  /** The probes that failed. */
  readonly faults?: readonly DatabaseFault[];
}

/** A session in a template would block CREATE DATABASE. A connection limit of -2 marks an invalid database. */
const namesSql = `select datname::text as name from pg_database
  where datallowconn and not datistemplate and datconnlimit <> -2 order by datname <> current_database(), datname`;

const sharedSql = `select array(${namesSql}) as names,
  (select coalesce(json_object_agg(locale, names), '{}') from (select locale, array_agg(distinct datname) as names
    from pg_database, unnest(array[datcollate, datctype]::text[]) locale
    where datallowconn and datconnlimit <> -2 and locale not in ('C', 'POSIX') group by 1) l) as locales,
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
  select quote_ident(n.nspname) || '.' || quote_ident(c.relname) as name, pg_relation_size(c.oid) > 0 as has_data
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where c.relpersistence = 'u' and (c.relkind = 'r' or c.relkind = 'S' and not exists (
    select from pg_depend d join pg_class t on t.oid = d.refobjid
    where d.classid = 'pg_class'::regclass and d.objid = c.oid and d.refclassid = 'pg_class'::regclass
      and t.relpersistence = 'u')))
select array(select name from unlogged order by has_data is not true, 1 limit 5) as unlogged,
  exists (select from unlogged where has_data) as "hasUnloggedData",
  (select count(*)::int from unlogged) as "unloggedCount",
  array(select e.extname::text from pg_extension e where exists (
    select from pg_depend d join pg_proc p on p.oid = d.objid
    where d.refclassid = 'pg_extension'::regclass and d.refobjid = e.oid and d.classid = 'pg_proc'::regclass
      and d.deptype = 'e' and p.probin is not null) order by 1) as extensions`;

interface SharedRow extends Pick<Contents, 'subscriptions' | 'overrides'> {
  /** The databases that need each locale. */
  readonly locales: Readonly<Record<string, readonly string[]>>;
  readonly names: readonly string[];
}

const sessionsAtOnce = 3;

export interface Wanted {
  readonly withProbes?: boolean;
  readonly withCollations?: boolean;
  readonly onVisit?: ((count: number) => void) | undefined;
}

interface Search extends Wanted {
  readonly conninfo: string;
  readonly deadline: number;
}

/** Without `contents`, the one fault says why. */
interface Visit {
  readonly contents: DatabaseContents | null;
  readonly faults: readonly DatabaseFault[];
}

/** Databases that are not read within `timeoutMs` count as unread. Throws if the server does not answer. */
export async function readContents(
  conninfo: string,
  timeoutMs: number,
  wanted: Wanted = {},
): Promise<Contents> {
  const search = { conninfo, deadline: performance.now() + timeoutMs, ...wanted };
  const [shared] = await inRegistry(search)<SharedRow>(sharedSql);
  const { names, locales, subscriptions, overrides } = shared as SharedRow;
  const ofLocales = await localeFaults(search, locales);
  const found = new Map<string, Visit>();
  const waiting = names.values();
  const visitWaiting = async (): Promise<void> => {
    for (const name of waiting) {
      found.set(name, await confirmedVisit(search, name));
      wanted.onVisit?.(names.length);
    }
  };
  await Promise.all(Array.from({ length: sessionsAtOnce }, visitWaiting));
  const visits = names.flatMap((name) => found.get(name) ?? []);
  const unread = visits.flatMap(({ contents, faults }) => (contents === null ? faults : []));
  const isUntested = ({ name }: DatabaseFault): boolean =>
    !found.has(name) || unread.some((one) => one.name === name && !isBroken(one));
  return {
    subscriptions,
    overrides,
    databases: visits.flatMap(({ contents }) => contents ?? []),
    unread,
    faults: [
      ...ofLocales.filter(isUntested),
      ...visits.flatMap(({ contents, faults }) => (contents === null ? [] : faults)),
    ],
  };
}

const isBroken = ({ cause }: ReadFailure): boolean => cause === 'broken';

function leftMs({ deadline }: Search): number {
  const ms = deadline - performance.now();
  if (ms < 1) throw new ConnectionError('timeout', 'no answer in time');
  return ms;
}

const sessionOf = (search: Search) => ({ applicationName: 'pgkeeper', connectTimeoutMs: leftMs(search) });

function askOf(search: Search, client: pg.Client): Ask {
  return async (sql) => (await queryWithTimeout(client, sql, [], leftMs(search))).rows;
}

function inRegistry(search: Search): Ask {
  return async <Row>(sql: string) =>
    withReusedClient(search.conninfo, sessionOf(search), (client) => askOf(search, client)<Row>(sql));
}

/** This needs no login to the database, so it covers templates, and databases that refuse the role. */
async function localeFaults(
  search: Search,
  locales: SharedRow['locales'],
): Promise<readonly DatabaseFault[]> {
  const faults: DatabaseFault[] = [];
  for (const [locale, names] of Object.entries(locales))
    await inRegistry(search)(`select ${loadLocaleSql(pg.escapeLiteral(locale))}`).catch((error: unknown) => {
      for (const name of names)
        faults.push({ ...readFailureOf(error), name, part: { kind: 'locale', name: locale } });
    });
  return faults;
}

async function visit(search: Search, name: string): Promise<Visit> {
  try {
    return await withClient(
      withKeywords(search.conninfo, { dbname: name }),
      sessionOf(search),
      async (client) => {
        const ask = askOf(search, client);
        const [row] = await ask<DatabaseContents>(databaseSql);
        const { faults, ...probed } = search.withProbes
          ? await probeDatabase(ask, inRegistry(search))
          : { faults: [] };
        // The check of the collations asks again after an error, and reports it.
        const changed = search.withCollations ? await ask(changedCollationsSql).catch(() => null) : null;
        return {
          contents: {
            ...(row as DatabaseContents),
            ...probed,
            name,
            ...(changed?.length === 0 && { hasSoundCollations: true }),
          },
          faults: faults.map((fault) => ({ ...fault, name })),
        };
      },
    );
  } catch (error) {
    return { contents: null, faults: [{ ...readFailureOf(error), name }] };
  }
}

/** A concurrent DROP gives the errors of a broken database. So an error counts only if its object is still there. */
async function confirmedVisit(search: Search, name: string): Promise<Visit> {
  const first = await visit(search, name);
  if (!first.faults.some(isUnexpected)) return first;
  const listed = await inRegistry(search)<{ name: string }>(namesSql).catch(() => null);
  if (listed?.some((one) => one.name === name) === false) return { contents: null, faults: [] };
  // A lost connection may mean a crash, which must not be repeated.
  if (!first.faults.some(isBroken) || first.faults.some(({ cause }) => cause === 'unknown')) return first;
  const second = await visit(search, name);
  return second.faults.some(({ cause }) => cause === 'busy') ? first : second;
}
