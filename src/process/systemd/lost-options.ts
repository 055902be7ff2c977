/** The options of a running server that a unit of pgkeeper's would not repeat. That unit gives only -D. */
import { basename, dirname, resolve } from 'node:path';
import { parseBoolean } from '../../text/setting-values.js';
import { lastValue } from '../configuration-file.js';
import type { DataDirectory } from '../data-directory.js';
import { commandLineSettings, commandLineWords } from '../start-configuration.js';

const settingOfFlag: Readonly<Record<string, string>> = {
  B: 'shared_buffers',
  h: 'listen_addresses',
  k: 'unix_socket_directories',
  N: 'max_connections',
  p: 'port',
};

function isSame(given: string, inFile: string | undefined): boolean {
  const flag = parseBoolean(given);
  return given === inFile || (flag !== null && flag === parseBoolean(inFile ?? ''));
}

/** An option is not lost if the configuration files have the same value. */
export function lostOptions(
  { path, configFile, contents }: DataDirectory,
  words = commandLineWords(path),
): readonly string[] {
  const inFiles = (name: string): string | undefined =>
    lastValue(contents.entries, name) ?? (name === 'port' ? '5432' : undefined);
  const flags = words.flatMap((word, i) => {
    const [, letter, rest = ''] = /^-([^-cD])(.*)$/s.exec(word) ?? [];
    if (letter === undefined) return [];
    const name = settingOfFlag[letter];
    return name !== undefined && isSame(rest || (words[i + 1] ?? ''), inFiles(name)) ? [] : [`-${letter}`];
  });
  // The unit names the folder of the file. That folder then is the default for the data and for pg_hba.conf.
  const folder = resolve(words.includes('-D') ? (words[words.indexOf('-D') + 1] ?? path) : path);
  const isFolderEnough =
    basename(configFile) === 'postgresql.conf' &&
    (dirname(configFile) === folder || ['data_directory', 'hba_file'].every(inFiles));
  const named = [...commandLineSettings(path, words)].filter(([name, value]) =>
    name === 'config_file' ? !isFolderEnough : !isSame(value, inFiles(name)),
  );
  return [...flags, ...named.map(([name]) => name)];
}
