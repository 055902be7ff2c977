/** Whether the server of a data directory may read the WAL archive, and the two files that record it. */
import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isUnguarded, noArchiveFile, withoutGuard } from '../../core/formats/restore-command.js';
import { parseBoolean } from '../../text/setting-values.js';
import { makeFolder, removeEntry, replaceFile } from '../files/durable.js';
import { loadsGate, preloadSetting, type SettingOf } from '../gate-library.js';
import { knownNodes } from '../known-nodes.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';

export const readArchiveSetting = 'pg_keeper.read_archive';

/** Has `on` or `off`: this node's default of read_archive. */
export const archiveDefaultFile = 'pgkeeper.archive';

/** A node of a release before 0.6.0 has no such file, and read its archive. */
export function storedArchiveDefault(dataDirectory: string): boolean {
  const text = readFileOrEmpty(join(dataDirectory, archiveDefaultFile)).trim();
  return text === '' ? knownNodes(dataDirectory).length > 0 : text === 'on';
}

/** The default stays on only while the node has an unguarded command. */
export function readsArchiveByDefault(dataDirectory: string, setting: SettingOf): boolean {
  return storedArchiveDefault(dataDirectory) && isUnguarded(setting('restore_command') ?? '');
}

export function mayNodeReadArchive(dataDirectory: string, setting: SettingOf): boolean {
  return parseBoolean(setting(readArchiveSetting) ?? '') ?? readsArchiveByDefault(dataDirectory, setting);
}

/** True if the server's recovery gets WAL from an archive. */
export function recoveryReadsArchive(dataDirectory: string, setting: SettingOf): boolean {
  const command = setting('restore_command') ?? '';
  if (!existsSync(join(dataDirectory, noArchiveFile))) return isUnguarded(withoutGuard(command));
  return isUnguarded(command) && !loadsGate(setting(preloadSetting) ?? '');
}

export function writeArchiveDefault(folder: string, setting: SettingOf): void {
  const [file, text] = [
    join(folder, archiveDefaultFile),
    readsArchiveByDefault(folder, setting) ? 'on\n' : 'off\n',
  ];
  if (readFileOrEmpty(file) !== text) replaceFile(file, text);
}

/** Prepares the first start of a new server, which comes before that of its worker. */
export function writeArchiveAccess(folder: string, setting: SettingOf, isNode: boolean): void {
  writeArchiveDefault(folder, setting);
  const file = join(folder, noArchiveFile);
  if (!isNode || mayNodeReadArchive(folder, setting)) return removeEntry(file);
  if (existsSync(file)) return;
  makeFolder(dirname(file), 0o700, statSync(folder));
  replaceFile(file, '');
}
