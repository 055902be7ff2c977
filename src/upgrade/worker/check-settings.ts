/** Tries the settings of the server, and of its roles, databases and functions, with the new version. */
import { join } from 'node:path';
import pg from 'pg';
import { formatFirstItems } from '../../cluster/diagnosis/moves/loss.js';
import { since } from '../../core/formats/postgres-versions.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { settingLine } from '../../process/configuration-change.js';
import type { FileEntry } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { replaceFile } from '../../process/files/durable.js';
import { plainMessages } from '../../process/private-server.js';
import { bytesOfText } from '../../process/raw-text.js';
import { commandLineSettings } from '../../process/start-configuration.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import { failureText } from '../../settings/cluster/test-start.js';
import { messageOf } from '../../text/error-text.js';
import { parseInteger } from '../../text/setting-values.js';
import { newIn } from '../host/folders.js';
import { runAt, type Workspace } from '../host/private-server.js';
import type { Use } from './database-uses.js';

type Setting = readonly [name: string, value: string];

/** These would lead the trial to the files of the real server. */
const ofRealFiles = ['data_directory', 'config_file'];

const unknownName = /unrecognized configuration parameter/;

/** Returns why the new version does not start with these lines in its configuration file, or null. */
async function rejectionOf(workspace: Workspace, settings: readonly Setting[]): Promise<string | null> {
  const file = join(workspace.folder, 'trial.conf');
  replaceFile(file, bytesOfText(settings.map(([name, value]) => `${settingLine(name, value)}\n`).join('')));
  const options = [`config_file=${file}`, ...plainMessages].flatMap((option) => ['-c', option]);
  const args = ['-C', 'port', '-D', newIn(workspace.folder), ...options];
  const result = await runAt(workspace, join(workspace.newBin, 'postgres'), args, { readsAll: true });
  return result.ok ? null : failureText(result, workspace.folder);
}

function removalOf({ name, path, line }: FileEntry): string {
  if (path.endsWith(setFileName)) return `run pgkeeper set --reset ${name}`;
  return path.endsWith('.auto.conf') ? `run ALTER SYSTEM RESET ${name}` : `remove line ${line} of ${path}`;
}

/** `values` is the configuration of the first start with the new version. */
export async function configurationProblems(
  workspace: Workspace,
  { path, contents }: DataDirectory,
  major: number,
  values: ReadonlyMap<string, string>,
): Promise<readonly string[]> {
  const commandLine = commandLineSettings(path);
  const inForce = [...values].filter(([name]) => !ofRealFiles.includes(name));
  // PostgreSQL also checks a value in a file when the command line overrides it.
  const overridden = inForce.flatMap(([name, value]): Setting[] => {
    const entry = contents.entries.findLast((one) => one.name === name);
    return commandLine.has(name) && entry !== undefined && entry.value !== value ? [[name, entry.value]] : [];
  });
  const problems = new Set<string>();
  for (const settings of [inForce, overridden]) {
    if (settings.length === 0 || (await rejectionOf(workspace, settings)) === null) continue;
    // PostgreSQL's message does not always name the setting, so each one is tried alone.
    for (const [name, value] of settings) {
      const error = await rejectionOf(workspace, [[name, value]]);
      if (error === null) continue;
      const isUnknown = unknownName.test(error);
      const steps = [
        ...contents.entries
          .filter((entry) => entry.name === name && (isUnknown || entry.value === value))
          .map(removalOf),
        ...(commandLine.has(name) && (isUnknown || commandLine.get(name) === value)
          ? ["remove it from the server's command line"]
          : []),
      ];
      const fault = isUnknown ? `has no setting ${name}` : `rejects ${name} = ${value} (${error})`;
      problems.add(`PostgreSQL ${major} ${fault}; ${steps.join(', and ') || 'give another value'}`);
    }
  }
  return [...problems];
}

/** Their values name a file or a locale. */
const fileSettings = /^(timezone|timezone_abbreviations|lc_(messages|monetary|numeric|time))$/;
/** The scratch database's encoding lacks a character of the value, which says nothing about the setting. */
const untranslatable = '22P05';

/** As in pg_upgrade, the statement checks the value, and does not demand a role or tablespace that it names. */
function trialOf(name: string, value: string): string {
  const text = pg.escapeLiteral(value);
  // ALTER ROLE would demand a conversion to the scratch database's encoding.
  if (name === 'client_encoding') return `select convert('', ${text}, ${text})`;
  return `alter role current_user set ${pg.escapeIdentifier(name)} to ${text}`;
}

/**
 * `fresh` is a superuser's session on the scratch server. Call this before the session loads a library, which would
 * reject unknown names with its prefix although pg_upgrade accepts them.
 */
export async function storedSettingProblems(
  fresh: pg.Client,
  major: number,
  uses: readonly Use[],
): Promise<readonly string[]> {
  const all = uses.flatMap(({ settings }) => settings);
  const problems: string[] = [];
  for (const { name, value } of new Map(all.map((one) => [`${one.name}=${one.value}`, one])).values()) {
    await queryRows(fresh, 'begin');
    const error = await queryRows(fresh, trialOf(name, value)).then(
      () => null,
      (failure: pg.DatabaseError) => (failure.code === untranslatable ? null : messageOf(failure)),
    );
    await queryRows(fresh, 'rollback');
    if (error === null) continue;
    const same = all.filter((one) => one.name === name && one.value === value);
    const [first, ...others] = new Set(same.flatMap(({ setters }) => setters));
    const fact = `${first} sets ${name} to ${value}${others.length > 0 ? `, like ${formatFirstItems(others)}` : ''}`;
    if (unknownName.test(error))
      problems.push(`PostgreSQL ${major} has no setting ${name}, and ${fact}; reset it`);
    else if (fileSettings.test(name))
      problems.push(`${fact}; install that for PostgreSQL ${major}, or reset the setting (${error})`);
    else problems.push(`${fact}; PostgreSQL ${major} rejects that value, so reset the setting (${error})`);
  }
  return problems;
}

const locksSetting = 'max_locks_per_transaction';

export function lockWarnings(
  from: number,
  to: number,
  values: ReadonlyMap<string, string>,
): readonly string[] {
  const locks = parseInteger(values.get(locksSetting) ?? '');
  if (locks === null || from >= since.halvedLockCapacity || to < since.halvedLockCapacity) return [];
  return [
    `${locksSetting} is set to ${locks}, and PostgreSQL ${to} needs twice the value for the same number of locks; ` +
      `unless you have doubled it already, run pgkeeper set ${locksSetting}=${2 * locks} and pgkeeper restart`,
  ];
}

interface Default {
  readonly name: string;
  readonly type: string;
  readonly value: string;
}

const defaultsSql = `select lower(name) as name, vartype as type,
    case when unit ~ '^[0-9]' then boot_val || ' * ' || unit else concat(boot_val, unit) end as value
  from pg_settings where context <> 'internal' and boot_val is not null order by 1`;

/** `old` is a session on the running server, and `fresh` one on the scratch server. */
export async function defaultWarnings(
  old: pg.Client,
  fresh: pg.Client,
  major: number,
  values: ReadonlyMap<string, string>,
): Promise<readonly string[]> {
  const next = new Map((await queryRows<Default>(fresh, defaultsSql)).map((one) => [one.name, one]));
  const changes = (await queryRows<Default>(old, defaultsSql))
    // The new default of the locks has the capacity of the old one.
    .filter(({ name }) => !values.has(name) && name !== locksSetting)
    .flatMap(({ name, type, value }) => {
      const after = next.get(name);
      return after?.type === type && after.value !== value
        ? [`${name} from '${value}' to '${after.value}'`]
        : [];
    });
  if (changes.length === 0) return [];
  return [
    `PostgreSQL ${major} changes the default of ${changes.join(', ')}; to keep an old value, set it with pgkeeper set`,
  ];
}
