/** Checks the options of `restore open`, and completes them from the node's configuration. It changes nothing. */

import { existsSync, realpathSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { isLink, listTablespaces } from '../../process/copy/outside-paths.js';
import { readDataMajor } from '../../process/data-version.js';
import { allSystemInstallations } from '../../process/find-postgres.js';
import { preloadSetting } from '../../process/gate-library.js';
import { commandLineSettings, lastBinDirectory } from '../../process/start-configuration.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { shellWord } from '../../text/shell-word.js';
import type { SettingValues } from '../host/options.js';
import { replayNames } from '../restore/recovery.js';
import {
  parseLsnTarget,
  parseNameTarget,
  parseXidTarget,
  type RecoveryTarget,
  timeTarget,
} from '../restore/recovery-target.js';
import { parseTargetTime } from '../restore/target-time.js';

export interface RestoreOptions {
  readonly dataDirectory: string;
  readonly targetTime?: string;
  readonly beforeXid?: string;
  readonly targetName?: string;
  readonly targetLsn?: string;
  readonly backup?: string;
  readonly fromBackup?: string;
  readonly copyDirectory?: string;
  readonly set?: readonly string[];
  readonly username?: string;
  readonly acceptDataLoss?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

export interface CopyRequest {
  /** This and the next four are the node's. The path has no links. */
  readonly dataDirectory: string;
  readonly configFile: string;
  readonly binDirectory: string;
  readonly nodeName: string;
  readonly settings: ReadonlyMap<string, string>;
  /** A conninfo of the node's server. By default, it comes from the node's files. */
  readonly login?: string | undefined;
  /** Null for all that the archive has. */
  readonly target: RecoveryTarget | null;
  /** `call` is a result of `pgBackRestCallOf`. `title` is the command's name in messages. */
  readonly tool:
    | { readonly kind: 'pgbackrest'; readonly call: string }
    | { readonly kind: 'command'; readonly command: string; readonly title: string };
  /** The value of --backup. */
  readonly label: string | null;
  /** The command line that opens this copy from another backup. */
  readonly lineFor: (label: string) => string;
  readonly copyDirectory: string | null;
  /** The values of --set. */
  readonly given: SettingValues;
  readonly username: string | undefined;
  readonly acceptsLoss: boolean;
  readonly timeoutMs: number;
}

export function readRequest(options: RestoreOptions, step: 'open' | 'test'): CopyRequest {
  const { path, configFile, contents } = readGivenDirectory(resolve(options.dataDirectory));
  const settings = new Map([
    ...contents.entries.map(({ name, value }) => [name, value] as const),
    ...commandLineSettings(path),
  ]);
  return {
    dataDirectory: realpathSync(path),
    configFile,
    settings,
    nodeName: settings.get('pg_keeper.node_name') ?? '',
    target: targetOf(options, settings),
    given: Object.fromEntries((options.set ?? []).map(parseSetting)),
    timeoutMs: parseTimeout(options),
    tool: toolOf(options, settings, step === 'test' && !listTablespaces(path).some(isLink)),
    label: options.backup ?? null,
    lineFor: (backup) => lineOf({ ...options, backup }),
    binDirectory: programsOf(path, settings),
    copyDirectory: options.copyDirectory === undefined ? null : resolve(options.copyDirectory),
    username: options.username,
    acceptsLoss: options.acceptDataLoss === true,
  };
}

function targetOf(options: RestoreOptions, settings: ReadonlyMap<string, string>): RecoveryTarget | null {
  const { targetTime, beforeXid, targetName, targetLsn } = options;
  if (beforeXid !== undefined) return parseXidTarget(beforeXid);
  if (targetName !== undefined) return parseNameTarget(targetName);
  if (targetLsn !== undefined) return parseLsnTarget(targetLsn);
  const zones = ['log_timezone', 'timezone'].flatMap((name) => settings.get(name) ?? []);
  return targetTime === undefined ? null : timeTarget(parseTargetTime(targetTime, Date.now() + 1, zones));
}

function lineOf({ dataDirectory, timeout: _, ...options }: RestoreOptions): string {
  const words = Object.entries(options).flatMap(([key, values]) => {
    const flag = `--${key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
    return [values].flat().flatMap((value) => (typeof value === 'string' ? [flag, value] : [flag]));
  });
  return ['pgkeeper', 'restore', 'open', '-D', resolve(dataDirectory), ...words]
    .map((one) => shellWord(one))
    .join(' ');
}

const settable = ['restore_command', preloadSetting, 'max_locks_per_transaction', 'temp_file_limit'];

/** Any other setting could undo the isolation. */
function parseSetting(text: string): readonly [string, string] {
  const [, given = '', value = ''] = /^([\w.]+)=(.*)$/s.exec(text) ?? [];
  const name = given.toLowerCase();
  if (settable.includes(name) || replayNames.test(name)) return [name, value];
  throw wrongUsage(`--set ${given || text} cannot be given to a copy`, [
    `Give NAME=VALUE for ${settable.join(', ')}, shared_buffers, max_wal_size, dynamic_library_path, or a setting of an extension.`,
  ]);
}

function validateCommand(command: string): string {
  const [, option] = /\bpgbackrest\b[^;&|]*\s(--delta|--force)\b/.exec(command) ?? [];
  if (option !== undefined)
    throw refused(`with ${option}, pgBackRest could overwrite the node's tablespaces or WAL`, [
      'Leave it out. The folder of the copy is empty.',
    ]);
  if (/%d|\bPGKEEPER_DATA_DIRECTORY\b/.test(command.replaceAll('%%', ''))) return command;
  throw refused("the command of --from-backup has no %d, so it could restore into the node's own directory", [
    'Let it restore into %d. For pgBackRest, add: --pg1-path=%d',
  ]);
}

/** `mayClone`: clone_command may serve. It would restore a tablespace over the node's own. */
function toolOf(
  { fromBackup }: RestoreOptions,
  settings: ReadonlyMap<string, string>,
  mayClone: boolean,
): CopyRequest['tool'] {
  if (fromBackup !== undefined)
    return { kind: 'command', command: validateCommand(fromBackup), title: 'the command of --from-backup' };
  const call = pgBackRestCallOf(settings.get('archive_command') ?? '');
  if (call !== null) return { kind: 'pgbackrest', call };
  const command = settings.get('pg_keeper.clone_command') ?? '';
  if (mayClone && command !== '')
    return { kind: 'command', command: validateCommand(command), title: 'clone_command' };
  throw refused("this node's archive_command does not call pgBackRest, so the backups cannot be found", [
    'Give a command that restores a backup into %d with --from-backup. docs/restore.md has an example.',
  ]);
}

function programsOf(dataDirectory: string, settings: ReadonlyMap<string, string>): string {
  const major = readDataMajor(dataDirectory);
  const folder =
    lastBinDirectory(dataDirectory) ||
    settings.get('pg_keeper.bin_directory') ||
    allSystemInstallations().find((one) => one.major === major)?.binDirectory;
  if (folder !== undefined && ['postgres', 'pg_waldump'].every((name) => existsSync(join(folder, name))))
    return folder;
  throw refused(
    `a copy needs postgres and pg_waldump of PostgreSQL ${major} in ${folder ?? 'the usual places'}`,
    ["Install PostgreSQL's server and contrib packages."],
  );
}
