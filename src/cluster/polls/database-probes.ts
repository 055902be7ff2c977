/**
 * Makes a server use what a database needs from its host: locales, libraries, dictionaries and tablespaces.
 * No probe reads or locks a user's table, or calls a user's function.
 */

import { type ReadFailure, readFailureOf } from './read-failure.js';

export type Ask = <Row>(sql: string) => Promise<readonly Row[]>;

export interface Part {
  readonly kind: 'locale' | 'collation' | 'library' | 'dictionary' | 'tablespace';
  readonly name: string;
}

export interface Fault extends ReadFailure {
  /** Absent if the error concerns the whole database. */
  readonly part?: Part;
}

export interface Probed {
  readonly faults: readonly Fault[];
  /** The collations whose version on this host is not the stored one, each with both versions. */
  readonly changedCollations: readonly string[];
}

/** Any role can load a locale this way, in any database. `locale` is an SQL expression. */
export const loadLocaleSql = (locale: string): string => `set_config('lc_time', ${locale}, true)`;

/**
 * The version of a libc collation is known without its locale, so only a comparison proves it. That needs USAGE on its
 * schema. The validator of C functions loads their library and looks up their symbols.
 */
const probesSql = `select 'collation' as kind, collname::text as name,
    format('select %s, nullif(pg_collation_actual_version(%s), %3$L) || '', not '' || %3$L as change',
      case when has_schema_privilege(collnamespace, 'usage')
          then format('''a'' < ''b'' collate %s.%I', collnamespace::regnamespace, collname)
        when collprovider = 'c' then format($$${loadLocaleSql('%L')}, ${loadLocaleSql('%L')}$$, collcollate, collctype)
        else 'null' end, oid, collversion) as sql
  from pg_collation
  where oid in (select refobjid from pg_depend where refclassid = 'pg_collation'::regclass and objid >= 16384)
  union all
  select 'tablespace', spcname::text, format('select count(*) from pg_ls_dir(%L, false, false)',
      format('pg_tblspc/%s/PG_%s_%s/%s', t.oid, current_setting('server_version_num')::int / 10000, catalog_version_no, d.oid))
  from pg_tablespace t, pg_control_system(), pg_database d
  where datname = current_database() and t.oid >= 16384
    and t.oid in (select reltablespace from pg_class where relfilenode <> 0 and relpersistence <> 't')
  union all
  select 'library', probin, format('select count(fmgr_c_validator(oid)) from pg_proc where oid = any (%L)', array_agg(oid))
  from pg_proc where oid >= 16384 and prolang = (select oid from pg_language where lanname = 'c')
    and has_function_privilege(oid, 'execute') group by probin
  union all
  select 'dictionary', dictname::text, format('select ts_lexize(%s::oid, ''a'')', oid) from pg_ts_dict where oid >= 16384`;

/** Never rejects. The workers' role may list a directory only in the registry's database. */
export async function probeDatabase(inDatabase: Ask, inRegistry: Ask): Promise<Probed> {
  const faults: Fault[] = [];
  const changedCollations: string[] = [];
  const probes = await inDatabase<Part & { readonly sql: string }>(probesSql).catch((error: unknown) => {
    faults.push(readFailureOf(error));
    return [];
  });
  for (const { sql, ...part } of probes) {
    try {
      const [row] = await (part.kind === 'tablespace' ? inRegistry : inDatabase)<{ change?: string | null }>(
        sql,
      );
      if (row?.change) changedCollations.push(`"${part.name}" (${row.change})`);
    } catch (error) {
      const failure = readFailureOf(error);
      faults.push({ ...failure, part });
      // The session may have ended.
      if (failure.cause === 'busy' || failure.cause === 'unknown') break;
    }
  }
  return { faults, changedCollations };
}
