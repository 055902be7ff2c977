/**
 * The file with the memory settings that were sized for this host. postgresql.conf includes it in its first line, so
 * every other line, ALTER SYSTEM and `pgkeeper set` win. A rewind or a fresh copy keeps it, like every configuration file.
 */

import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { settingLine } from '../../process/configuration-change.js';
import { type FileEntry, parseLine } from '../../process/configuration-file.js';
import { removeFile, replaceFile } from '../../process/files/durable.js';
import { usableMemory } from '../../process/memory-limit.js';
import { readPidFile } from '../../process/pid-file.js';
import { hasServerProcess } from '../../process/processes.js';
import { memoryFileName } from '../../settings/memory-sizes.js';
import { editFile, fileText } from './marked-block.js';
import type { SettingValues } from './options.js';

const heading = "# pgkeeper has sized these for this host's memory. A value in any other file wins.";
/** initdb writes its default into the sample's line, and keeps the comment. */
const initdbLine = /^shared_buffers = 128MB\s+# min 128kB\s*$/;

export const memoryFileOf = (configFile: string): string => join(dirname(configFile), memoryFileName);

/** A running server shows the limit of its unit. Without a unit, the server inherits that of this command. */
export function memoryOfServer(dataDirectory: string): number {
  const pid =
    existsSync(dataDirectory) && hasServerProcess(dataDirectory) ? readPidFile(dataDirectory).pid : null;
  return Math.min(usableMemory('self'), usableMemory(pid ?? 'self'));
}

/** The names of the settings to which somebody has given a value in these files. */
export function chosenNames(entries: readonly FileEntry[]): readonly string[] {
  const isOfInitdb = ({ name, path, line }: FileEntry): boolean =>
    name === 'shared_buffers' && initdbLine.test(fileText(path).split('\n')[line - 1] ?? '');
  return entries
    .filter((entry) => entry.path !== memoryFileOf(entry.path) && !isOfInitdb(entry))
    .map(({ name }) => name);
}

/** Without sizes, it removes the file of a former cluster. */
export function writeMemoryFile(configFile: string, dataDirectory: string, sizes: SettingValues): void {
  const lines = Object.entries(sizes).map(([name, size]) => settingLine(name, size));
  if (lines.length === 0) return removeFile(memoryFileOf(configFile));
  const { uid, gid } = statSync(dataDirectory);
  replaceFile(memoryFileOf(configFile), `${[heading, ...lines].join('\n')}\n`, { uid, gid });
  editFile(configFile, (text) => {
    const others = text
      .split('\n')
      .filter((raw) => parseLine(raw)?.value !== memoryFileName)
      .map((raw) => ('shared_buffers' in sizes && initdbLine.test(raw) ? `#${raw}` : raw));
    return [settingLine('include_if_exists', memoryFileName), ...others].join('\n');
  });
}
