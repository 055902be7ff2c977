/** Reads what a restart of one server would change, and what would keep that server from starting. */

import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { fileSettingNameSql } from '../../postgres/client/file-settings.js';
import { mayRestartSql } from '../../postgres/reports/restart-request.js';
import { standbyLimits } from '../../process/standby-limits.js';
import { maskRuleError } from '../../settings/hba/secrets.js';
import { refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { parseInteger } from '../../text/setting-values.js';
import { grantsHint } from '../connection/sql-failure.js';

export type Limits = Readonly<Record<string, number>>;

export interface Configuration {
  /** The settings that wait for a restart. */
  readonly pending: readonly string[];
  readonly now: Limits;
  readonly next: Limits;
  /** Errors in the configuration files, each with its place. */
  readonly errors: readonly string[];
  /** The library on disk belongs to another minor version than the running server. */
  readonly lacksPlpgsql: boolean;
}

interface FileRow {
  readonly name: string | null;
  readonly setting: string | null;
  readonly place: string | null;
  readonly error: string | null;
}

interface SettingRow {
  readonly name: string;
  readonly setting: string;
  readonly boot_val: string;
  readonly pending_restart: boolean;
}

const timeoutMs = 5000;

const rightsSql = `select ${mayRestartSql('current_user')} and pg_has_role('pg_monitor', 'usage')
    and has_table_privilege('pg_catalog.pg_file_settings', 'select') as allowed,
  has_table_privilege('pg_catalog.pg_hba_file_rules', 'select') as reads_hba`;
const filesSql = `select ${fileSettingNameSql} as name, setting, sourcefile || ':' || sourceline as place, error
  from pg_file_settings order by seqno`;
const settingsSql = `select name, setting, boot_val, pending_restart from pg_settings
  where pending_restart or name = any($1) order by name`;
const hbaSql = `select 'pg_hba.conf:' || line_number || ': ' || error as error from pg_hba_file_rules
  where error is not null and type is null`;

export async function readConfiguration(client: pg.Client): Promise<Configuration> {
  const ask = async <Row>(sql: string, values: readonly unknown[] = []) =>
    (await queryWithTimeout(client, sql, values, timeoutMs)).rows as Row[];
  const [rights] = await ask<{ allowed: boolean; reads_hba: boolean }>(rightsSql);
  if (rights?.allowed !== true)
    throw refused('this role may not restart nodes', [
      "Connect as a superuser or as the workers' role.",
      grantsHint,
    ]);
  // Read the files first. That sets pending_restart in this session, even if nobody has reloaded the server.
  const files = await ask<FileRow>(filesSql);
  const settings = await ask<SettingRow>(settingsSql, [standbyLimits]);
  const hba = rights.reads_hba ? await ask<{ error: string }>(hbaSql) : [];
  const pending = settings.filter((row) => row.pending_restart).map(({ name }) => name);
  const limits = settings.filter(({ name }) => standbyLimits.some((limit) => limit === name));
  const nextOf = ({ name, setting, boot_val, pending_restart }: SettingRow) =>
    pending_restart ? (files.findLast((row) => row.name === name)?.setting ?? boot_val) : setting;
  return {
    pending,
    lacksPlpgsql: await ask('do $$ begin end $$').then(
      () => false,
      (error: unknown) => /plpgsql\.so/.test(messageOf(error)),
    ),
    now: Object.fromEntries(limits.map((row) => [row.name, Number(row.setting)])),
    next: Object.fromEntries(
      limits.map((row) => [row.name, parseInteger(nextOf(row)) ?? Number(row.setting)]),
    ),
    errors: [
      ...files.flatMap((row) => errorOf(row, pending)),
      ...hba.map(({ error }) => maskRuleError(error)),
    ],
  };
}

/**
 * pg_file_settings also reports a valid change, or a removed line, as an error if it needs a restart. For a
 * removed line only the text has the name.
 */
function errorOf({ name, setting, place, error }: FileRow, pending: readonly string[]): readonly string[] {
  const isPending = (one: string): boolean => (place === null ? error?.includes(one) === true : one === name);
  if (error === null || pending.some(isPending)) return [];
  return [[place, name === null ? null : `${name} = '${setting}'`, error].filter(Boolean).join(': ')];
}
