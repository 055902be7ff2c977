/**
 * Finds out which version of the registry is installed, how it was installed, and whether this program can
 * use it. It only reads. migrations.ts or CREATE/ALTER EXTENSION installs and upgrades.
 */

/** Runs one statement without parameters, and returns its rows. */
export type RunQuery = (sql: string) => Promise<readonly Readonly<Record<string, unknown>>[]>;

export type InstalledSchema =
  | { readonly kind: 'missing' }
  | { readonly kind: 'extension'; readonly version: string }
  | { readonly kind: 'migration'; readonly version: string }
  /** A schema named pgkeeper that is not ours, or that is partly removed. */
  | { readonly kind: 'foreign'; readonly detail: string };

export type SchemaVerdict =
  | { readonly kind: 'usable'; readonly version: string }
  /**
   * The objects are of another release. Every release has the cluster state, the nodes and the votes, so the
   * worker keeps managing its cluster. A feature that the objects lack is refused when it is requested.
   */
  | { readonly kind: 'differs'; readonly version: string; readonly reason: string; readonly fix: string }
  /** `fix` is what the operator should do. */
  | { readonly kind: 'unusable'; readonly reason: string; readonly fix: string };

const catalogSql = `
  select (select e.extversion from pg_catalog.pg_extension e where e.extname = 'pg_keeper') as extension_version,
    exists (select from pg_catalog.pg_namespace n where n.nspname = 'pgkeeper') as has_schema,
    exists (select from pg_catalog.pg_proc p join pg_catalog.pg_namespace n on n.oid = p.pronamespace
            where n.nspname = 'pgkeeper' and p.proname = 'version' and p.pronargs = 0) as has_version`;

export async function installedSchema(query: RunQuery): Promise<InstalledSchema> {
  const [row] = await query(catalogSql);
  const extension = row?.['extension_version'];
  if (typeof extension === 'string') return { kind: 'extension', version: extension };
  if (row?.['has_schema'] !== true) return { kind: 'missing' };
  if (row['has_version'] !== true) {
    return {
      kind: 'foreign',
      detail: 'there is a schema "pgkeeper", but it does not hold the objects of pgkeeper',
    };
  }
  const [installed] = await query('select pgkeeper.version() as version');
  return { kind: 'migration', version: String(installed?.['version']) };
}

/**
 * Objects and program match if their major and minor versions do. A patch release never changes an object's
 * shape.
 */
export function checkSchemaVersion(installed: InstalledSchema, programVersion: string): SchemaVerdict {
  switch (installed.kind) {
    case 'missing':
      return {
        kind: 'unusable',
        reason: 'the pgkeeper objects are not installed in this database',
        fix: 'on the master: CREATE EXTENSION pg_keeper CASCADE; or, without access to its files: pgkeeper migrate',
      };
    case 'foreign':
      return {
        kind: 'unusable',
        reason: installed.detail,
        fix: 'rename or drop that schema, or use another database',
      };
    case 'extension':
    case 'migration': {
      const order = compareMinor(installed.version, programVersion);
      if (order === 0) return { kind: 'usable', version: installed.version };
      const { version } = installed;
      const reason = `the installed objects have version ${version}, this program is ${programVersion}`;
      if (order > 0)
        return { kind: 'differs', version, reason, fix: 'install the newer pgkeeper on this host' };
      return {
        kind: 'differs',
        version,
        reason,
        fix:
          installed.kind === 'extension'
            ? 'install the new extension files on every server, then on the master: ALTER EXTENSION pg_keeper UPDATE;'
            : 'on the master: pgkeeper migrate',
      };
    }
  }
}

/** Sign of a - b by major, then minor; a part that is no number counts as 0. */
export function compareMinor(a: string, b: string): number {
  const [majorA = 0, minorA = 0] = a.split('.').map((part) => Number.parseInt(part, 10) || 0);
  const [majorB = 0, minorB = 0] = b.split('.').map((part) => Number.parseInt(part, 10) || 0);
  return majorA - majorB || minorA - minorB;
}
