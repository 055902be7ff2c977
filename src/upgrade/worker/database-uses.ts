/** Reads what each database needs from the installation of PostgreSQL. */
import type pg from 'pg';
import {
  type Collation,
  collationsSql,
  type TextIndex,
  textIndexesSql,
} from '../../cluster/polls/text-indexes.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import type { Workspace } from '../host/private-server.js';
import { copiedTablesSql } from '../host/subscriptions.js';
import type { Login } from '../host/superuser-login.js';
import { queryAsSuperuser } from '../host/superuser-query.js';
import { upgradeSession } from './outcome.js';

export interface Use {
  readonly database: string;
  readonly major: number;
  readonly extensions: readonly { readonly name: string; readonly version: string }[];
  /** The functions in C. */
  readonly functions: readonly { readonly name: string; readonly library: string; readonly symbol: string }[];
  /** One example of each, as name=value. */
  readonly columnOptions: readonly string[];
  /** What roles, databases and functions set. */
  readonly settings: readonly {
    readonly name: string;
    readonly value: string;
    readonly setters: readonly string[];
  }[];
  /** `init` is the template's function that reads the options. */
  readonly dictionaries: readonly {
    readonly name: string;
    readonly init: string;
    readonly options: string;
  }[];
  readonly collations: readonly Collation[];
  readonly indexes: readonly TextIndex[];
  /** The indexes with btree_gist's operator classes for inet and cidr. */
  readonly gistInetIndexes: readonly string[];
  /** The users' functions whose bodies have something that a version changes. */
  readonly bodies: Readonly<Record<'nonStandardStrings' | 'jsonArrays', readonly string[]>>;
  /** The columns of the type tsvector. The names are quoted for SQL. A generated column has an expression. */
  readonly vectors: readonly {
    readonly table: string;
    readonly column: string;
    readonly expression: string | null;
  }[];
  /** A problem for each subscription that is still copying a table, unless pg_upgrade checks that. */
  readonly copiedTables: readonly string[];
}

const listOf = (sql: string): string => `(select coalesce(json_agg(one), '[]') from (${sql}) one)`;

const settingsSql = `select lower(split_part(entry, '=', 1)) as name, substr(entry, strpos(entry, '=') + 1) as value, array_agg(setter order by setter) as setters
  from (select setconfig, coalesce(nullif(concat_ws(' in ', 'the role ' || rolname, 'the database ' || datname), ''), 'ALTER ROLE ALL')
      from pg_db_role_setting left join pg_roles r on r.oid = setrole left join pg_database d on d.oid = setdatabase
    union all select proconfig, format('the function %s in the database %s', oid::regprocedure, current_database())
      from pg_proc where oid >= 16384 and proconfig is not null) c (entries, setter), unnest(entries) entry
  group by 1, 2`;

const gistInetSql = `select indexrelid::regclass::text from pg_index where indclass::oid[] && array(
    select c.oid from pg_opclass c join pg_am a on a.oid = opcmethod
    where amname = 'gist' and opcname in ('gist_inet_ops', 'gist_cidr_ops') and opcdefault) order by 1`;

const bodiesWith = (pattern: string): string => `array(select oid::regprocedure::text from pg_proc p
  where oid >= 16384 and prosrc ~* '${pattern}'
    and not exists (select from pg_depend where (classid, objid, deptype) = (p.tableoid, p.oid, 'e')) order by 1)`;

const useSql = `select to_json(use) as use from (select current_database() as database, major,
  ${listOf('select extname as name, extversion as version from pg_extension')} as extensions,
  ${listOf(`select oid::regprocedure::text as name, probin as library, prosrc as symbol from pg_proc
    where probin is not null and oid >= 16384 order by oid`)} as functions,
  array(select min(entry) from pg_attribute, unnest(attoptions) entry where attrelid >= 16384
    group by split_part(entry, '=', 1)) as "columnOptions",
  ${listOf(settingsSql)} as settings,
  ${listOf(`select d.oid::regdictionary::text as name, p.prosrc as init, dictinitoption as options
    from pg_ts_dict d join pg_ts_template t on t.oid = dicttemplate join pg_proc p on p.oid = tmplinit
    where d.oid >= 16384 and dictinitoption is not null`)} as dictionaries,
  ${listOf(collationsSql)} as collations,
  ${listOf(textIndexesSql)} as indexes,
  array(${gistInetSql}) as "gistInetIndexes",
  json_build_object(
    'nonStandardStrings', ${bodiesWith('escape_string_warning|standard_conforming_strings\\W+(to\\W+)?(off|false|no|0)')},
    'jsonArrays', ${bodiesWith('\\mjson_array\\s*\\(\\s*(select|with)\\M')}) as bodies,
  ${listOf(`select c.oid::regclass::text as "table", quote_ident(attname) as "column", 
      (select pg_get_expr(adbin, adrelid) from pg_attrdef where (adrelid, adnum) = (attrelid, attnum) and attgenerated <> '') as expression
    from pg_attribute join pg_class c on c.oid = attrelid
    where atttypid = 'tsvector'::regtype and relkind in ('r', 'p', 'm') and attinhcount = 0 and relpersistence <> 't' and c.oid >= 16384 order by 1, 2`)} as vectors,
  array(select problem from (${copiedTablesSql}) one where major < ${since.upgradeKeepsSubscriptions}) as "copiedTables"
  from (select ${serverMajorSql} as major) version) use`;

const timeoutMs = 600_000;

/** `logins` serve for a database to which the workers' role may not connect. */
export async function readUses(
  conninfo: string,
  workspace: Workspace,
  logins: readonly Login[],
): Promise<{ readonly uses: readonly Use[]; readonly unread: readonly string[] }> {
  const sql = 'select datname as name from pg_database where datallowconn order by 1';
  const databases = await withClient(conninfo, upgradeSession, (client) =>
    queryRows<{ name: string }>(client, sql),
  );
  const read = async (client: pg.Client): Promise<Use> =>
    (await queryWithTimeout(client, useSql, [], timeoutMs)).rows[0].use;
  const [uses, unread]: [Use[], string[]] = [[], []];
  for (const { name } of databases) {
    const use = await withClient(withKeywords(conninfo, { dbname: name }), upgradeSession, read).catch(() =>
      queryAsSuperuser<Use>(workspace, logins, { database: name, sql: useSql }),
    );
    if (use === null) unread.push(name);
    else uses.push(use);
  }
  return { uses, unread };
}
