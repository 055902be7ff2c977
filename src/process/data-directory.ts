/**
 * What the files of a data directory tell while its server is down: where its configuration is, which port and socket
 * it will have. A running server is asked instead (settings/server-source.ts).
 */
import { existsSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { formatConninfo, keywordOf, withKeywords } from '../core/formats/conninfo.js';
import { defaultSocketFolder } from '../postgres/node-address.js';
import { parseInteger, parseList } from '../text/setting-values.js';
import { type FileContents, lastValue, readConfigurationFile } from './configuration-file.js';
import { textOf } from './text-of.js';

export interface DataDirectory {
  /** With PG_VERSION in it. */
  readonly path: string;
  readonly configFile: string;
  /** postgresql.conf, its includes, then postgresql.auto.conf. */
  readonly contents: FileContents;
}

/**
 * Reads a data directory, or Debian's configuration folder that names one. The configuration may lie elsewhere:
 * postmaster.opts, the command line of the last start, says where.
 */
export function readDataDirectory(given: string): DataDirectory | string {
  const inside = join(given, 'postgresql.conf');
  if (existsSync(join(given, 'PG_VERSION'))) return withFiles(given, configFileOf(given) ?? inside);
  const named = dataPlaceOf(given);
  if (!existsSync(join(named, 'PG_VERSION')))
    return `${given} is not a data directory of PostgreSQL (no PG_VERSION in it)`;
  return withFiles(named, inside);
}

/** The data directory itself, where its configuration folder may have been given. It need not be there just now. */
export function dataPlaceOf(given: string): string {
  return existsSync(join(given, 'PG_VERSION'))
    ? resolve(given)
    : (dataDirectoryNamedIn(given) ?? resolve(given));
}

/** By the postgresql.conf in that folder. */
export function dataDirectoryNamedIn(folder: string): string | undefined {
  const file = join(folder, 'postgresql.conf');
  const named = existsSync(file)
    ? lastValue(readConfigurationFile(file).entries, 'data_directory')
    : undefined;
  return named === undefined ? undefined : resolve(named);
}

/** PostgreSQL's programs are run elsewhere: a path that is relative to this process would lead them astray. */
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
  const words = wordsOf(textOf(join(path, 'postmaster.opts')));
  const named = words.map((word) => /^(?:-c|--)?config[_-]file=(.+)$/.exec(word)?.[1]).find(Boolean);
  if (named !== undefined && existsSync(named)) return named;
  const folder = words[words.indexOf('-D') + 1];
  if (!words.includes('-D') || folder === undefined || isOtherData(folder, path)) return undefined;
  const other = join(folder, 'postgresql.conf');
  return existsSync(other) ? other : undefined;
}

/**
 * The command line of the last start, as it must be for this directory: one that was moved or copied here still has the place it came from in
 * it, and pg_ctl would start what is there. Null = it is right as it is.
 */
export function correctedOptions(path: string): string | null {
  const text = textOf(join(path, 'postmaster.opts'));
  const corrected = text.replace(/"-D" "([^"]*)"/, (all, named: string) =>
    isOtherData(named, path) ? `"-D" "${path}"` : all,
  );
  return corrected === text ? null : corrected;
}

/** A configuration folder is no such place. */
function isOtherData(named: string, path: string): boolean {
  if (!existsSync(named)) return true;
  return existsSync(join(named, 'PG_VERSION')) && !isSameFile(named, path);
}

/** data_directory of the configuration, where it leads to the data of another server. */
export function otherDataNamedBy({ path, contents }: DataDirectory): string | null {
  const named = lastValue(contents.entries, 'data_directory') ?? '';
  return named.startsWith('/') && isOtherData(named, path) ? named : null;
}

function isSameFile(one: string, other: string): boolean {
  const [a, b] = [statSync(one, { bigint: true }), statSync(other, { bigint: true })];
  return a.ino === b.ino && a.dev === b.dev;
}

function wordsOf(commandLine: string): readonly string[] {
  return [...commandLine.matchAll(/"((?:[^"\\]|\\.)*)"|(\S+)/g)].map(
    ([, quoted, bare]) => quoted ?? bare ?? '',
  );
}

/** Socket folder, or localhost where there is none, and port: of the running server, else of the one to be started. */
export function localConninfo(directory: DataDirectory): string {
  const [, , , runningPort, runningSocket] = textOf(join(directory.path, 'postmaster.pid')).split('\n');
  const words = wordsOf(textOf(join(directory.path, 'postmaster.opts')));
  const { entries } = directory.contents;
  const option = (flag: string) => (words.includes(flag) ? words[words.indexOf(flag) + 1] : undefined);
  const portText = runningPort?.trim() || option('-p') || lastValue(entries, 'port') || '5432';
  const port = String(parseInteger(portText) ?? portText);
  const sockets = runningSocket?.trim() || option('-k') || lastValue(entries, 'unix_socket_directories');
  const host = sockets === undefined ? defaultSocketFolder(port) : (parseList(sockets)[0] ?? '');
  return formatConninfo(
    new Map([...(host === undefined ? [] : [['host', host || 'localhost'] as const]), ['port', port]]),
  );
}

/**
 * What a conninfo leaves open of the address is that of the server of this directory, and not what PGHOST and PGPORT lead to. The port
 * is its own in any case: nobody knows it better.
 */
export function conninfoOfServer(directory: DataDirectory | string, given: string): string {
  if (typeof directory === 'string') return given;
  const own = localConninfo(directory);
  const isPlaced = ['host', 'hostaddr'].some((keyword) => keywordOf(given, keyword) !== undefined);
  return withKeywords(given, {
    ...(isPlaced ? {} : { host: keywordOf(own, 'host') ?? null }),
    port: keywordOf(own, 'port') ?? null,
  });
}
