/** Checks the options of `restore open`, and completes them from the node's configuration. It changes nothing. */
import { existsSync, realpathSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { readDataMajor } from '../../process/data-version.js';
import { allSystemInstallations } from '../../process/find-postgres.js';
import { preloadSetting } from '../../process/gate-library.js';
import { commandLineSettings, lastBinDirectory } from '../../process/start-configuration.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import type { SettingValues } from '../host/options.js';
import { pgBackRestCallOf } from '../restore/pgbackrest-call.js';
import { replayNames } from '../restore/recovery.js';
import { parseTargetTime, type TargetTime } from '../restore/target-time.js';

export interface RestoreOptions {
  readonly dataDirectory: string;
  readonly targetTime?: string;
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
  readonly targetTime: TargetTime;
  readonly command: string;
  /** The command's name in messages. */
  readonly title: string;
  readonly copyDirectory: string | null;
  /** The values of --set. */
  readonly given: SettingValues;
  readonly username: string | undefined;
  readonly acceptsLoss: boolean;
  readonly timeoutMs: number;
}

export function readRequest(options: RestoreOptions): CopyRequest {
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
    targetTime: parseTargetTime(options.targetTime ?? new Date().toISOString(), Date.now() + 1),
    given: Object.fromEntries((options.set ?? []).map(parseSetting)),
    timeoutMs: parseTimeout(options),
    command:
      options.fromBackup === undefined ? defaultCommand(settings) : validateCommand(options.fromBackup),
    title: options.fromBackup === undefined ? 'pgbackrest restore' : 'the command of --from-backup',
    binDirectory: programsOf(path, settings),
    copyDirectory: options.copyDirectory === undefined ? null : resolve(options.copyDirectory),
    username: options.username,
    acceptsLoss: options.acceptDataLoss === true,
  };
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

/** The maps in pgBackRest's configuration lead to the node's own directories. */
function defaultCommand(settings: ReadonlyMap<string, string>): string {
  const call = pgBackRestCallOf(settings.get('archive_command') ?? '');
  if (call === null)
    throw refused("this node's archive_command does not call pgBackRest, so the backups cannot be found", [
      'Give a command that restores a backup into %d with --from-backup. docs/restore.md has an example.',
    ]);
  return [
    `${call} --pg1-path=%d --type=time --target=%t --target-timeline="$PGKEEPER_TARGET_TIMELINE"`,
    '--tablespace-map-all="$PGKEEPER_TABLESPACE_DIRECTORY" --reset-tablespace-map --reset-link-map --no-link-all restore',
  ].join(' ');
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
