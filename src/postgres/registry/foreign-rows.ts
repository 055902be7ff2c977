/** Tells the stored settings and rules of this cluster from those that a dump has brought (triggers/mark_cluster.sql). */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';

const ownIdentifierSql = '(select system_identifier::text from pg_control_system())';

/** A registry without nodes has no identifier. */
export const isOwnRegistrySql = `(select coalesce(coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill') = ${ownIdentifierSql}, true)
  from pgkeeper.cluster_state c)`;

/** A condition on the row `r`. The tables of releases before 0.6.0 have no mark, so there the registry decides. */
export const isOwnRowSql = `case when to_jsonb(r) ? 'system_identifier'
  then to_jsonb(r) ->> 'system_identifier' is not distinct from ${ownIdentifierSql} else ${isOwnRegistrySql} end`;

export const foreignSettingsSql = `array(select name from pgkeeper.settings r where not ${isOwnRowSql} order by name)`;

export interface ForeignRows {
  readonly settings: readonly string[];
  readonly hasRules: boolean;
}

const timeoutMs = 5000;

/** Null if there are none, or if the tables cannot be read. */
export async function readForeignRows(client: pg.Client): Promise<ForeignRows | null> {
  const sql = `select ${foreignSettingsSql} as settings, exists (select from pgkeeper.hba r where not ${isOwnRowSql}) as "hasRules"`;
  const result = await queryWithTimeout(client, sql, [], timeoutMs).catch(() => null);
  const found = result?.rows[0] as ForeignRows | undefined;
  return found !== undefined && (found.hasRules || found.settings.length > 0) ? found : null;
}

export function foreignRowsText({ settings, hasRules }: ForeignRows): string {
  const all = [...settings, ...(hasRules ? ['the rules of pgkeeper hba'] : [])];
  return `these stored values came from a dump or from another cluster, and are ignored: ${all.join(', ')}`;
}

export const foreignRowsFix = [
  'store the ones that you want with pgkeeper set or hba; then remove the rest, on the master:',
  ...['settings', 'hba'].map(
    (table) => `DELETE FROM pgkeeper.${table} WHERE system_identifier IS DISTINCT FROM ${ownIdentifierSql};`,
  ),
].join('\n');

/** After pg_upgrade, and while the cluster state still has the old identifier. */
export async function markUpgradedRows(client: pg.Client): Promise<void> {
  const marked = `select attrelid::regclass::text as name from pg_attribute
    where attrelid in ('pgkeeper.settings'::regclass, 'pgkeeper.hba'::regclass) and attname = 'system_identifier'`;
  for (const { name } of (await queryWithTimeout(client, marked, [], timeoutMs)).rows) {
    const sql = `update ${name} r set system_identifier = ${ownIdentifierSql} from pgkeeper.cluster_state c
      where r.system_identifier = coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill')`;
    await queryWithTimeout(client, sql, [], timeoutMs);
  }
}
