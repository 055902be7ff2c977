/** Which files in a data directory are the logs of its server. */
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path';
import { rememberedLogFile } from '../log-file.js';
import { configuredSettings } from '../start-configuration.js';
import { postgresFolders } from './data-layout.js';

/** Paths are relative to the data directory. */
export interface LogPaths {
  /** Folders that hold nothing but logs. */
  readonly folders: readonly string[];
  /** Logs in a folder that holds other files too. */
  readonly files: readonly { readonly folder: string; readonly names: RegExp }[];
}

/** Names that are usually given to `pg_ctl -l`. They also count where no worker has seen the server run. */
const usualNames = /^(.*\.log|logfile|serverlog|nohup\.out)([.-].*)?$/;

/** Call this while the server's own configuration is in place. */
export async function logPaths(dataDirectory: string): Promise<LogPaths> {
  const setting = configuredSettings(dataDirectory);
  const folders = ['log', 'pg_log'];
  const files = [{ folder: '', names: usualNames }];
  const collected = inside(dataDirectory, setting('log_directory') ?? 'log');
  if (collected === '' || postgresFolders.includes(collected ?? '')) {
    files.push({ folder: collected ?? '', names: collectedNames(setting('log_filename')) });
  } else if (collected !== null) folders.push(collected);
  const stderr = await rememberedLogFile(dataDirectory);
  const folder = stderr === null ? null : inside(dataDirectory, dirname(stderr));
  // Also match the files that logrotate has rotated.
  if (stderr !== null && folder !== null)
    files.push({ folder, names: new RegExp(`^${literal(basename(stderr))}([.-]\\d.*)?$`) });
  return { folders, files };
}

/** The names that log_filename gives. A pattern of escapes alone would also match the server's own files. */
function collectedNames(logFilename = 'postgresql-%Y-%m-%d_%H%M%S.log'): RegExp {
  const stem = literal(logFilename.replace(/\.log$/, '')).replaceAll(/%./g, '[A-Za-z0-9:+-]+');
  const isDistinct = !logFilename.endsWith('.log') && /[a-z]{2}/i.test(logFilename.replaceAll(/%./g, ''));
  return new RegExp(`^${stem}(\\.(log|csv|json)(\\..*)?)${isDistinct ? '?' : ''}$`);
}

/** The logs that are there now. None lies within another, and none behind a link. */
export function listLogs(dataDirectory: string, { folders, files }: LogPaths): readonly string[] {
  const isHere = (path: string) =>
    existsSync(join(dataDirectory, path)) && inside(dataDirectory, path) === path;
  const named = files
    .filter(({ folder }) => isHere(folder))
    .flatMap(({ folder, names }) =>
      readdirSync(join(dataDirectory, folder), { withFileTypes: true })
        .filter((entry) => entry.isFile() && names.test(entry.name) && !entry.name.endsWith('.conf'))
        .map(({ name }) => join(folder, name)),
    );
  const all = [...new Set([...folders.filter(isHere), ...named])];
  const present = folders.filter(isHere);
  return all.filter((path) => !isBelowAny(path, present));
}

export function isBelowAny(path: string, folders: readonly string[]): boolean {
  return folders.some((folder) => path.startsWith(`${folder}/`));
}

/** The path relative to the data directory, with links resolved. Null if it lies outside. */
function inside(dataDirectory: string, path: string): string | null {
  const top = realpathSync(dataDirectory);
  const full = resolve(top, path);
  const found = relative(top, existsSync(full) ? realpathSync(full) : full);
  return /^\.\.(\/|$)/.test(found) || isAbsolute(found) ? null : found;
}

function literal(text: string): string {
  return text.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&');
}
