/** Checks the options of `restore open`, and completes them from the node's configuration. It changes nothing. */

import { existsSync, realpathSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import type { SettingValues } from '../../host/machine/options.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { isLink, listTablespaces } from '../../process/copy/outside-paths.js';
import { closeCommand } from '../../process/copy/restore-copy.js';
import { readDataMajor } from '../../process/data-version.js';
import { allSystemInstallations } from '../../process/find-postgres.js';
import { preloadSetting } from '../../process/gate-library.js';
import { commandLineSettings, lastBinDirectory } from '../../process/start-configuration.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { replayNames } from '../recovery/recovery.js';
import type { SourceRequest } from '../recovery/restore-source.js';
import { flagOf, lineWith, parseTargetOptions, type TargetOptions } from '../recovery/target-options.js';

export interface RestoreOptions extends TargetOptions {
  readonly dataDirectory: string;
  readonly fromBackup?: string;
  readonly copyDirectory?: string;
  readonly set?: readonly string[];
  readonly username?: string;
  readonly acceptDataLoss?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

export interface CopyRequest extends SourceRequest {
  /** This and the next four are the node's. The path has no links. */
  readonly dataDirectory: string;
  readonly configFile: string;
  readonly binDirectory: string;
  readonly nodeName: string;
  readonly settings: ReadonlyMap<string, string>;
  /** A conninfo of the node's server. By default, it comes from the node's files. */
  readonly login?: string | undefined;
  /** `call` is a result of `pgBackRestCallOf`. `title` is the command's name in messages. */
  readonly tool:
    | { readonly kind: 'pgbackrest'; readonly call: string }
    | { readonly kind: 'command'; readonly command: string; readonly title: string };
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
    ...parseTargetOptions(
      options,
      ['log_timezone', 'timezone'].flatMap((name) => settings.get(name) ?? []),
    ),
    given: Object.fromEntries((options.set ?? []).map(parseSetting)),
    timeoutMs: parseTimeout(options),
    tool: toolOf(options, settings, step === 'test' && !listTablespaces(path).some(isLink)),
    lineFor: (other) => lineWith(wordsOf(options), other),
    adviceFor: (other) =>
      `run: ${closeCommand(resolve(options.dataDirectory))} && ${lineWith(wordsOf(options), other)}`,
    binDirectory: programsOf(path, settings),
    copyDirectory: options.copyDirectory === undefined ? null : resolve(options.copyDirectory),
    username: options.username,
    acceptsLoss: options.acceptDataLoss === true,
  };
}

function wordsOf({ dataDirectory, timeout: _, ...options }: RestoreOptions): readonly string[] {
  const words = Object.entries(options).flatMap(([key, values]) =>
    [values].flat().flatMap((value) => (typeof value === 'string' ? [flagOf(key), value] : [flagOf(key)])),
  );
  return ['restore', 'open', '-D', resolve(dataDirectory), ...words];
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
