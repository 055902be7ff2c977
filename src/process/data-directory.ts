/**
 * Reads from a stopped server's files where its configuration is, and which port and socket it will use. A
 * running server is queried instead (settings/server-source.ts).
 */

import { existsSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { formatConninfo, keywordOf, withKeywords } from '../core/formats/conninfo.js';
import { defaultSocketFolder } from '../postgres/client/node-address.js';
import { parseInteger, parseList } from '../text/setting-values.js';
import { type FileContents, lastValue, readConfigurationFile } from './configuration-file.js';
import { withRightsAt } from './files/user-rights.js';
import { readPidFile } from './pid-file.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

export interface DataDirectory {
  /** The folder that holds PG_VERSION. */
  readonly path: string;
  readonly configFile: string;
  /** postgresql.conf, its includes, then postgresql.auto.conf. */
  readonly contents: FileContents;
}

/**
 * Reads a data directory, or Debian's configuration folder that names one. The configuration may lie
 * elsewhere: postmaster.opts, the command line of the last start, says where.
 */
export function readDataDirectory(given: string, toError: (message: string) => Error = Error): DataDirectory {
  const directory = findDataDirectory(given);
  if (directory === null) throw toError(noDataDirectoryMessage(given));
  return directory;
}

/** Like readDataDirectory, but null if there is none. */
export function findDataDirectory(given: string): DataDirectory | null {
  return withRightsAt(given, () => directoryIn(given));
}

export const noDataDirectoryMessage = (given: string): string =>
  `${given} is not a data directory of PostgreSQL (no PG_VERSION in it)`;

function directoryIn(given: string): DataDirectory | null {
  const inside = join(given, 'postgresql.conf');
  if (existsSync(join(given, 'PG_VERSION'))) return withFiles(given, configFileOf(given) ?? inside);
  const named = resolveDataPath(given);
  if (!existsSync(join(named, 'PG_VERSION'))) return null;
  return withFiles(named, inside);
}

/** Resolves a data directory or a configuration folder to the data directory, which need not exist now. */
export function resolveDataPath(given: string): string {
  return existsSync(join(given, 'PG_VERSION'))
    ? resolve(given)
    : (dataDirectoryNamedIn(given) ?? resolve(given));
}

/** The data_directory setting of the postgresql.conf in that folder. */
export function dataDirectoryNamedIn(folder: string): string | undefined {
  const file = join(folder, 'postgresql.conf');
  const named = existsSync(file)
    ? lastValue(readConfigurationFile(file).entries, 'data_directory')
    : undefined;
  return named === undefined ? undefined : resolve(named);
}

/** Makes the path absolute, because PostgreSQL's programs run in another working directory. */
function withFiles(given: string, configFile: string): DataDirectory {
  const path = resolve(given);
  const main = readConfigurationFile(configFile);
  const auto = join(path, 'postgresql.auto.conf');
  const own = existsSync(auto) ? readConfigurationFile(auto) : { entries: [], problems: [] };
  return {
    path,
    configFile,
    contents: { entries: [...main.entries, ...own.entries], problems: [...main.problems, ...own.problems] },
  };
}

/** From `"-c" "config_file=/etc/..."` or `"-D" "/etc/..."` of the last start. */
function configFileOf(path: string): string | undefined {
  const words = splitWords(readFileOrEmpty(join(path, 'postmaster.opts')));
  const named = words.map((word) => /^(?:-c|--)?config[_-]file=(.+)$/.exec(word)?.[1]).find(Boolean);
  if (named !== undefined && existsSync(named)) return named;
  const folder = words[words.indexOf('-D') + 1];
  if (!words.includes('-D') || folder === undefined || isOtherData(folder, path)) return undefined;
  const other = join(folder, 'postgresql.conf');
  return existsSync(other) ? other : undefined;
}

/**
 * Returns postmaster.opts corrected for this directory, or null if it is right. After a move or a copy the
 * file still names the old path, and pg_ctl would start the server there. pg_ctl cannot resolve a relative
 * path either.
 */
export function correctedOptions(path: string): string | null {
  const text = readFileOrEmpty(join(path, 'postmaster.opts'));
  const corrected = text.replace(/"-D" "([^"]*)"/, (all, named: string) =>
    !named.startsWith('/') || isOtherData(named, path) ? `"-D" "${path}"` : all,
  );
  return corrected === text ? null : corrected;
}

/** Is `named` missing, or another data directory than `path`? A configuration folder is neither. */
function isOtherData(named: string, path: string): boolean {
  if (!existsSync(named)) return true;
  return existsSync(join(named, 'PG_VERSION')) && !isSameFile(named, path);
}

/** The data_directory setting, if it points to another server's data. */
export function otherDataNamedBy({ path, contents }: DataDirectory): string | null {
  const named = lastValue(contents.entries, 'data_directory') ?? '';
  return named.startsWith('/') && isOtherData(named, path) ? named : null;
}

function isSameFile(one: string, other: string): boolean {
  const [a, b] = [statSync(one, { bigint: true }), statSync(other, { bigint: true })];
  return a.ino === b.ino && a.dev === b.dev;
}

function splitWords(commandLine: string): readonly string[] {
  return [...commandLine.matchAll(/"((?:[^"\\]|\\.)*)"|(\S+)/g)].map(
    ([, quoted, bare]) => quoted ?? bare ?? '',
  );
}

/** The socket folder (or localhost) and the port of the running server, or else of its next start. */
export function localConninfo(directory: DataDirectory): string {
  const running = readPidFile(directory.path);
  const words = splitWords(readFileOrEmpty(join(directory.path, 'postmaster.opts')));
  const { entries } = directory.contents;
  const option = (flag: string) => (words.includes(flag) ? words[words.indexOf(flag) + 1] : undefined);
  const portText = running.port || option('-p') || lastValue(entries, 'port') || '5432';
  const port = String(parseInteger(portText) ?? portText);
  const sockets = running.socketDirectory || option('-k') || lastValue(entries, 'unix_socket_directories');
  const first = sockets === undefined ? defaultSocketFolder(port) : (parseList(sockets)[0] ?? '');
  // A relative folder starts at the data directory.
  const host = first !== undefined && /^[^/@]/.test(first) ? resolve(directory.path, first) : first;
  return formatConninfo(
    new Map([...(host === undefined ? [] : [['host', host || 'localhost'] as const]), ['port', port]]),
  );
}

/**
 * Completes a conninfo with the address of this directory's server, instead of PGHOST and PGPORT. A host in
 * the conninfo is kept. The port always comes from the server's files, which are authoritative.
 */
export function conninfoOfServer(directory: DataDirectory | null, given: string): string {
  if (directory === null) return given;
  const own = localConninfo(directory);
  const isPlaced = ['host', 'hostaddr'].some((keyword) => keywordOf(given, keyword) !== undefined);
  return withKeywords(given, {
    ...(isPlaced ? {} : { host: keywordOf(own, 'host') ?? null }),
    port: keywordOf(own, 'port') ?? null,
  });
}
