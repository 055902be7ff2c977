/** Prepares a server start: clears recovery targets, corrects paths, and reads the server's environment. */

import { existsSync, realpathSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { changeConfiguration } from './configuration-change.js';
import { type FileEntry, lastValue } from './configuration-file.js';
import {
  correctedOptions,
  type DataDirectory,
  findDataDirectory,
  otherDataNamedBy,
  readDataDirectory,
} from './data-directory.js';
import { replaceFile } from './files/durable.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

const targets = ['', '_lsn', '_name', '_time', '_xid'].map((end) => `recovery_target${end}`);

/**
 * The changes to postgresql.auto.conf that clear the recovery target of an earlier restore, which pgBackRest
 * and other tools leave there. The target has no effect until standby.signal exists. Then the server would
 * stop at it, perhaps promote itself, or not follow the next master.
 */
export function withoutRecoveryTarget(dataDirectory: string): Readonly<Record<string, string>> {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return {};
  const { entries } = directory.contents;
  const set = targets.filter((name) => (lastValue(entries, name) ?? '') !== '');
  const timeline = lastValue(entries, 'recovery_target_timeline') ?? 'latest';
  return {
    ...Object.fromEntries(set.map((name) => [name, ''])),
    ...(timeline === 'latest' ? {} : { recovery_target_timeline: 'latest' }),
  };
}

export function voidRecoveryTarget(dataDirectory: string): void {
  const changes = withoutRecoveryTarget(dataDirectory);
  if (Object.keys(changes).length > 0)
    changeConfiguration(join(dataDirectory, 'postgresql.auto.conf'), changes);
}

/**
 * Keeps moved or copied data from starting the server at their old path. Throws if an operator must fix it.
 */
export function correctDataPath(dataDirectory: string): void {
  const options = correctedOptions(dataDirectory);
  if (options !== null) replaceFile(join(dataDirectory, 'postmaster.opts'), options);
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return;
  const other = otherDataNamedBy(directory);
  if (other !== null)
    throw new Error(`${directory.configFile} says data_directory = '${other}'; make it '${dataDirectory}'`);
}

const variable = /^\s*(\w+)\s*=\s*(?:'((?:[^']|'')*)'|([^\s#]+))/;

/** Reads Debian's `environment` file, as pg_ctlcluster does. It may hold archive_command's credentials. */
export function serverEnvironment(dataDirectory: string): Readonly<Record<string, string>> {
  const directory = findDataDirectory(dataDirectory);
  return directory === null ? {} : environmentBeside(directory.configFile);
}

export function environmentBeside(configFile: string): Readonly<Record<string, string>> {
  return parseEnvironment(readFileOrEmpty(join(dirname(configFile), 'environment')));
}

export function parseEnvironment(text: string): Readonly<Record<string, string>> {
  return Object.fromEntries(
    text.split('\n').flatMap((line) => {
      const [, name, quoted, bare] = variable.exec(line) ?? [];
      return name === undefined ? [] : [[name, quoted?.replaceAll("''", "'") ?? bare ?? '']];
    }),
  );
}

/** postmaster.opts puts each argument between double quotes and escapes nothing. */
export function commandLineWords(dataDirectory: string): readonly string[] {
  return readFileOrEmpty(join(dataDirectory, 'postmaster.opts'))
    .trimEnd()
    .replace(/"$/, '')
    .split(/"? "(?=-)|" "/);
}

/** The options of the last start that have the form -c NAME=VALUE or --NAME=VALUE. */
export function commandLineSettings(
  dataDirectory: string,
  words = commandLineWords(dataDirectory),
): ReadonlyMap<string, string> {
  return new Map(
    words.flatMap((word, i) => {
      const [, name, value = ''] =
        (words[i - 1] === '-c' ? /^([\w.-]+)=(.*)$/s : /^-[c-]([\w.-]+)=(.*)$/s).exec(word) ?? [];
      return name === undefined ? [] : [[name.toLowerCase().replaceAll('-', '_'), value] as const];
    }),
  );
}

/** The settings with which the server was last started: its command line, then its files. */
export function configuredSettings(dataDirectory: string): (name: string) => string | undefined {
  const directory = findDataDirectory(dataDirectory);
  const entries = directory === null ? [] : directory.contents.entries;
  const options = commandLineSettings(dataDirectory);
  return (name) => options.get(name) ?? lastValue(entries, name);
}

/**
 * Writes postmaster.opts for a server that has not run on this host yet. pg_ctl and the worker find the programs
 * and the configuration through it. `folder` holds the data now, and `configFile` is null if that lies inside.
 */
export function writeFirstOptions(
  folder: string,
  binDirectory: string,
  target: {
    readonly dataDirectory: string;
    readonly configFile: string | null;
    readonly entries: readonly FileEntry[];
  },
): void {
  const { dataDirectory, configFile } = target;
  const config = configFile === null ? '' : ` "-c" "config_file=${configFile}"`;
  // Without hba_file, PostgreSQL looks for pg_hba.conf in the folder of -D.
  const needsFolder = configFile !== null && lastValue(target.entries, 'hba_file') === undefined;
  const place = needsFolder ? dirname(configFile) : dataDirectory;
  replaceFile(
    join(folder, 'postmaster.opts'),
    `${join(binDirectory, 'postgres')} "-D" "${place}"${config}\n`,
  );
}

/** The folder of the program with which the server was last started. */
export function lastBinDirectory(dataDirectory: string): string | undefined {
  return /^(\/.*?)\/postgres(?: "|$)/m.exec(readFileOrEmpty(join(dataDirectory, 'postmaster.opts')))?.[1];
}

/** The settings with which the real server starts. */
export function settingsOfServer(dataDirectory: string): ReadonlyMap<string, string> {
  const directory = readDataDirectory(dataDirectory);
  const inFiles = directory.contents.entries.map(({ name, value }) => [name, value] as const);
  return new Map([...inFiles, ...commandLineSettings(dataDirectory)]);
}

/** As at the last start. By default the file is in the folder of -D, even if config_file leads elsewhere. */
export function ruleFilePath(
  { path, configFile, contents }: DataDirectory,
  setting: string,
  usual: string,
): string {
  const named = commandLineSettings(path).get(setting) ?? lastValue(contents.entries, setting);
  const words = commandLineWords(path);
  const given = words.includes('-D') ? words[words.indexOf('-D') + 1] : undefined;
  const isInData = given !== undefined && existsSync(given) && realpathSync(given) === realpathSync(path);
  return resolve(isInData ? path : dirname(configFile), named ?? usual);
}
