/** `pgkeeper init`: examines a running master, and finds the settings that it lacks. */

import type pg from 'pg';
import type { SettingValues } from '../../host/machine/options.js';
import { workerRole } from '../../host/machine/password.js';
import { managersSlot } from '../../host/node/former-manager.js';
import { ownUseSql, type ServerUse } from '../../postgres/registry/cluster-settings.js';
import { type ForeignRows, isOwnRegistrySql, readForeignRows } from '../../postgres/registry/foreign-rows.js';
import { type InstalledSchema, installedSchema } from '../../postgres/registry/schema-version.js';
import { moduleVersionSql } from '../../postgres/upkeep/pool-module.js';
import { neededOn } from '../../settings/cluster/needs.js';
import { refused } from '../../terminal/exit-codes.js';

interface Setting {
  readonly setting: string;
  readonly source: string;
  readonly context: string;
}

export interface MasterFacts {
  readonly isStandby: boolean;
  readonly settings: Readonly<Record<string, Setting>>;
  readonly schema: InstalledSchema;
  readonly nodes: readonly { readonly name: string; readonly conninfo: string }[];
  /** The registry came from a dump of another cluster. */
  readonly isRegistryForeign?: boolean;
  readonly foreignRows?: ForeignRows | null;
  readonly hasDblink: boolean;
  readonly moduleVersion?: string | null;
  readonly slots: readonly { readonly name: string; readonly active: boolean }[];
  readonly use: Omit<ServerUse, 'nodes' | 'workerSessions'>;
  readonly roleHasPassword: boolean;
  /** The first mistake in the configuration files. A reload would have no effect, and a restart would fail. */
  readonly fileMistake: string | null;
}

const factsSql = `select pg_is_in_recovery() as "isStandby",
  (select json_object_agg(name, json_build_object('setting', setting, 'source', source, 'context', context))
    from pg_settings) as settings,
  exists (select from pg_available_extensions where name = 'dblink') as "hasDblink",
  ${moduleVersionSql} as "moduleVersion",
  (select coalesce(json_agg(json_build_object('name', slot_name, 'active', active)), '[]') from pg_replication_slots) as slots,
  (select to_json(u) from (select ${ownUseSql}) u) as use,
  exists (select from pg_authid where rolname = $1 and rolpassword is not null) as "roleHasPassword",
  coalesce(
    (select format('%s line %s: %s', sourcefile, sourceline, error) from pg_file_settings
      where error is not null and not exists (select from pg_file_settings where applied) limit 1),
    (select format('pg_hba.conf line %s: %s', line_number, error) from pg_hba_file_rules
      where error is not null and type is null limit 1)
  ) as "fileMistake"`;

export async function readMasterFacts(client: pg.Client): Promise<MasterFacts> {
  const { rows } = await client.query<Omit<MasterFacts, 'schema' | 'nodes'>>(factsSql, [workerRole]);
  await refuseOrdinaryOwner(client);
  const schema = await installedSchema(
    async (sql) => (await client.query<Record<string, unknown>>(sql)).rows,
  );
  const hasRegistry = schema.kind === 'extension' || schema.kind === 'migration';
  const facts = { ...(rows[0] as MasterFacts), schema, nodes: [] };
  if (!hasRegistry) return facts;
  return {
    ...facts,
    nodes: (await client.query('select name, conninfo from pgkeeper.node_info')).rows,
    isRegistryForeign: (await client.query(`select where not ${isOwnRegistrySql}`)).rows.length > 0,
    foreignRows: await readForeignRows(client),
  };
}

/** The owner of a database can create that schema. This superuser's session would then run its functions. */
async function refuseOrdinaryOwner(client: pg.Client): Promise<void> {
  const { rows } = await client.query<{ owner: string }>(
    `select r.rolname as owner from pg_namespace n join pg_roles r on r.oid = n.nspowner
     where n.nspname = 'pgkeeper' and not r.rolsuper`,
  );
  if (rows[0] !== undefined)
    throw refused(`the schema pgkeeper belongs to the role ${rows[0].owner}, which is not a superuser`, [
      'That role could run programs on every node. Drop or rename the schema, or give another database with -d.',
    ]);
}

export interface LackingSettings {
  /** Without these the node cannot work. */
  readonly needed: SettingValues;
  /** These can wait for the next restart. */
  readonly wanted: SettingValues;
}

/** Enough for five nodes, a copy and a backup. It is also PostgreSQL's default. */
const senders = 10;

export function lackingSettings(
  { settings, slots }: Pick<MasterFacts, 'settings' | 'slots'>,
  betterDefaults: SettingValues,
): LackingSettings {
  const is = (name: string, value: string): boolean => settings[name]?.setting === value;
  const needed: Record<string, string> = {};
  const wanted = Object.fromEntries(
    Object.entries(betterDefaults).filter(([name]) => settings[name]?.source === 'default'),
  );
  // A limit would invalidate an existing slot that is further behind. `join` drops a former manager's slots anyway.
  if (slots.some(({ name, active }) => !(active && managersSlot.test(name))))
    delete wanted['max_slot_wal_keep_size'];
  if (is('wal_level', 'minimal')) needed['wal_level'] = 'replica';
  for (const name of ['max_wal_senders', 'max_replication_slots'])
    if (Number(settings[name]?.setting) < senders / 2) needed[name] = String(senders);
  for (const name of ['full_page_writes', 'allow_alter_system', 'track_activities'])
    if (is(name, 'off')) needed[name] = 'on';
  if (is('hot_standby', 'off')) wanted['hot_standby'] = 'on';
  if (is('wal_log_hints', 'off') && is('data_checksums', 'off')) wanted['wal_log_hints'] = 'on';
  return { needed, wanted };
}

const reasons: Readonly<Record<string, string>> = {
  ...neededOn,
  wal_level: 'no standby could stream',
  max_wal_senders: 'there would be too few for the standbys and a fresh copy',
  max_replication_slots: 'there would be too few for the standbys and a fresh copy',
  wal_log_hints: 'pg_rewind could not rejoin a former master',
  listen_addresses: 'the other nodes could not reach this one',
};

/** Says why `init` replaces a value that the operator has chosen. */
export function replacementNotes({ settings }: MasterFacts, changes: SettingValues): readonly string[] {
  return Object.entries(changes).flatMap(([name, value]) => {
    const { source = 'default', setting } = settings[name] ?? {};
    if (source === 'default' || reasons[name] === undefined) return [];
    return [`${name} changes from '${setting}' to '${value}'; otherwise ${reasons[name]}`];
  });
}
