/** Names the indexes and columns that would miss rows with the new version, and the commands that rebuild them. */
import pg from 'pg';
import {
  type Collation,
  refreshCommands,
  reindexCommands,
  type TextIndex,
  usesAny,
  versionChangeText,
} from '../../cluster/polls/text-indexes.js';
import { since } from '../../core/formats/postgres-versions.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import type { Findings } from '../host/host-report.js';
import type { Use } from './database-uses.js';

/** `fresh` is a superuser's session on the scratch server. */
export async function checkIndexes(
  fresh: pg.Client,
  { major }: PostgresInstallation,
  uses: readonly Use[],
): Promise<Partial<Findings>> {
  const warnings: string[] = [];
  const losses: string[] = [];
  for (const use of uses) {
    const changed = new Map<Collation, string>();
    for (const collation of use.collations.filter(({ version }) => version !== null)) {
      const version = await versionIn(fresh, collation);
      if (version !== null && version !== collation.version) changed.set(collation, version);
    }
    const found = warningsOf(use, major, changed);
    warnings.push(...found);
    if (found.length > 0)
      losses.push(
        `queries in the database ${use.database} could miss rows until you have rebuilt what the warnings list`,
      );
  }
  return { warnings, losses };
}

/** CREATE COLLATION would refuse a locale that does not fit the scratch database's encoding, so this writes the row. */
async function versionIn(fresh: pg.Client, { provider, locale }: Collation): Promise<string | null> {
  const template = `to_jsonb(c) || jsonb_build_object('oid', 4000000000, 'collname', 'trial', 'collprovider', $1::text,
    'collcollate', $2::text, 'colliculocale', $2::text, 'colllocale', $2::text)`;
  await queryRows(fresh, 'begin');
  try {
    const sql = `insert into pg_collation select n.* from pg_collation c, jsonb_populate_record(c, ${template}) n where c.collname = 'C'`;
    await queryRows(fresh, sql, [provider, locale]);
    const [row] = await queryRows<{ version: string | null }>(
      fresh,
      'select pg_collation_actual_version(4000000000) as version',
    );
    return row?.version ?? null;
  } catch {
    // The check of the files names a locale that this installation lacks.
    return null;
  } finally {
    await queryRows(fresh, 'rollback');
  }
}

/** `versions` has the new version of each collation that changes. */
function warningsOf(use: Use, major: number, versions: ReadonlyMap<Collation, string>): readonly string[] {
  const { collations, indexes } = use;
  const changed = [...versions.keys()].filter(
    (one) => one.isUsers || indexes.some((index) => usesAny(index, [one])),
  );
  const searchChanges =
    [since.textSearchByProvider, since.wordCharactersByProvider].some(
      (one) => use.major < one && major >= one,
    ) && collations.some(({ name, provider }) => name === null && provider !== 'c');
  const vectors = searchChanges ? use.vectors : [];
  // Nearly every major version has newer Unicode tables, and no collation version shows that.
  const byUnicode = collations.filter(({ provider, locale }) => provider === 'b' && locale !== 'C');
  const isOfSearch = (index: TextIndex): boolean => searchChanges && index.isForSearch;
  const isOfUnicode = (index: TextIndex): boolean =>
    index.normalizes || (index.readsCharacters && usesAny(index, byUnicode));
  const reasons = [
    ...changed.map((one) => versionChangeText(one, versions.get(one) ?? '')),
    ...(indexes.some(isOfSearch) || vectors.length > 0
      ? ['how full text search, pg_trgm and ltree read words']
      : []),
    ...(indexes.some(isOfUnicode) ? ['the tables of Unicode'] : []),
  ];
  if (reasons.length === 0) return [];
  const database = pg.escapeIdentifier(use.database);
  const commands = [
    // An UPDATE would fire triggers, and computes the column only if it also sets a column of the expression.
    ...vectors.flatMap(({ table, column, expression }) =>
      expression === null
        ? []
        : `ALTER TABLE ${table} ALTER COLUMN ${column} SET EXPRESSION AS (${expression});`,
    ),
    ...reindexCommands(
      database,
      indexes.filter((index) => usesAny(index, changed) || isOfSearch(index) || isOfUnicode(index)),
    ),
    ...refreshCommands(
      database,
      changed.filter(({ isUsers }) => isUsers),
    ),
  ];
  const stored = vectors
    .filter(({ expression }) => expression === null)
    .map(({ table, column }) => `${table}.${column}`);
  const text = `PostgreSQL ${major} changes ${reasons.join(', and ')}, so queries may miss rows. Right after the upgrade, run this as a superuser in the database ${use.database}:`;
  return [
    ...(commands.length > 0 ? [[text, ...commands].join('\n  ')] : []),
    ...(stored.length > 0
      ? [
          `PostgreSQL ${major} reads words in another way; afterwards, compute these tsvector columns in the database ${use.database} again: ${stored.join(', ')}`,
        ]
      : []),
  ];
}
