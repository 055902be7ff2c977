/** Reads a database's collations, and the indexes whose contents depend on them or on the rules for text. */

export interface Collation {
  readonly oid: string;
  /** Quoted for SQL. Null for the database's default. */
  readonly name: string | null;
  /** c for libc, i for ICU, b for the builtin provider. */
  readonly provider: string;
  readonly locale: string;
  /** The locales that the C library must have. */
  readonly libcLocales: readonly string[];
  /** The version with which the indexes were built. Null if PostgreSQL keeps none. */
  readonly version: string | null;
  /** Not made by initdb. pg_upgrade keeps the stored version of these only. */
  readonly isUsers: boolean;
}

export interface TextIndex {
  /** Quoted for SQL. */
  readonly name: string;
  readonly collations: readonly string[];
  /** It serves full text search, pg_trgm or ltree, which all split text into words and fold their case. */
  readonly isForSearch: boolean;
  /** It may depend on the case or the class of characters. */
  readonly readsCharacters: boolean;
  readonly normalizes: boolean;
}

/** The names of the columns differ between versions, so the rows are read as JSON. */
export const collationsSql = `select '100' as oid, null as name, coalesce(j ->> 'datlocprovider', 'c') as provider,
    coalesce(j ->> 'datlocale', j ->> 'daticulocale', datcollate) as locale, array[datcollate, datctype]::text[] as "libcLocales",
    j ->> 'datcollversion' as version, true as "isUsers"
  from pg_database d, to_jsonb(d) j where datname = current_database()
  union all
  select oid::text, format('%s.%I', collnamespace::regnamespace, collname), collprovider::text,
    coalesce(j ->> 'colllocale', j ->> 'colliculocale', collcollate),
    case when collprovider = 'c' then array[collcollate, collctype]::text[] else '{}' end, collversion, oid >= 16384
  from pg_collation c, to_jsonb(c) j
  where collprovider <> 'd' and (oid >= 16384 or oid < 12000
    or oid in (select refobjid from pg_depend where refclassid = 'pg_collation'::regclass))`;

/** The named collations whose library has another version now, which is in the column `actual`. */
export const changedCollationsSql = `select * from (select c.*, pg_collation_actual_version(oid::oid) as actual from (${collationsSql}) c
  where name is not null and version is not null) c where version <> actual`;

/** pg_depend has no rows for built-in functions and collations, so they are found in the stored expressions. */
export const textIndexesSql = `select * from (
  select format('%s.%I', c.relnamespace::regnamespace, c.relname) as name,
    array(select one::text from unnest(i.indcollation::oid[]) one where one <> 0
      union select m[1] from regexp_matches(tree, ':inputcollid ([1-9]\\d*)', 'g') m) as collations,
    f.searches or k.searches as "isForSearch", f.reads or k.reads as "readsCharacters", f.normalizes
  from pg_index i join pg_class c on c.oid = i.indexrelid, concat(i.indexprs, i.indpred) tree,
    lateral (select coalesce(bool_or(probin ~ 'pg_trgm' or
          array['tsvector', 'tsquery']::regtype[]::oid[] && (proargtypes::oid[] || prorettype)), false) as searches,
        coalesce(bool_or(p.oid >= 16384
          or proname ~ '^(lower|upper|initcap|casefold|substring|regexp_.*)$|regex|icn?like'), false) as reads,
        coalesce(bool_or(proname ~ '^(normalize|is_normalized|unicode_.*)$'), false) as normalizes
      from regexp_matches(tree, ':(?:op)?funcid (\\d+)', 'g') m join pg_proc p on p.oid = m[1]::oid) f,
    lateral (select coalesce(bool_or(opcname ~ '^tsvector_|_trgm_ops$|^gist__?ltree_ops$' or opcintype = 'tsvector'::regtype), false) as searches,
        coalesce(bool_or(opcname ~ '^citext_'), false) as reads
      from pg_opclass o where o.oid = any (i.indclass::oid[])) k
  where c.oid >= 16384 and c.relkind = 'i' and c.relpersistence <> 't' and i.indisvalid) found
  where collations <> '{}' or "isForSearch" or normalizes order by name`;

const maxIndexes = 200;

/** `database` is quoted for SQL. */
export function reindexCommands(database: string, indexes: readonly TextIndex[]): readonly string[] {
  return indexes.length > maxIndexes
    ? [`REINDEX DATABASE ${database};`]
    : indexes.map(({ name }) => `REINDEX INDEX ${name};`);
}

/** These end PostgreSQL's warning, so they come after the rebuild. */
export function refreshCommands(database: string, collations: readonly Collation[]): readonly string[] {
  return collations.map(({ name }) =>
    name === null
      ? `ALTER DATABASE ${database} REFRESH COLLATION VERSION;`
      : `ALTER COLLATION ${name} REFRESH VERSION;`,
  );
}

export function usesAny({ collations }: TextIndex, others: readonly Collation[]): boolean {
  return others.some(({ oid }) => collations.includes(oid));
}

export function versionChangeText({ name, locale, version }: Collation, now: string): string {
  return `${name === null ? `the default collation (${locale})` : `the collation ${name}`} from version ${version} to ${now}`;
}
