/** Examines the restored files of a copy before any server touches them. */
import { existsSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { historyName } from '../../process/archive/unarchived-timelines.js';
import { readIdentity } from '../../process/control-file.js';
import { isServerData } from '../../process/copy/data-layout.js';
import { isLink } from '../../process/copy/outside-paths.js';
import { copyRecordName, dataOf, type RestoreCopy } from '../../process/copy/restore-copy.js';
import { readDataMajor } from '../../process/data-version.js';
import { makeFolder, moveEntry, removeEntry, replaceFile } from '../../process/files/durable.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { pathWithin } from '../../setup/join/files.js';
import { refused } from '../../terminal/exit-codes.js';
import { tablespacesOf } from './folders.js';

export function refuseOtherCluster(data: string, dataDirectory: string): void {
  const hints = ['Restore it as a separate server, with pgkeeper init --from-backup.'];
  const [major, own] = [readDataMajor(data), readDataMajor(dataDirectory)];
  if (major !== own)
    throw refused(
      `the backup is of PostgreSQL ${major}, and this node runs ${own}; a copy cannot cross a major upgrade`,
      hints,
    );
  if (readIdentity(data).systemIdentifier !== readIdentity(dataDirectory).systemIdentifier)
    throw refused('the backup is of another cluster', hints);
}

/** An archive that was begun after a failover lacks the history file, and recovery needs that of its target timeline. */
export function addHistoryFiles(data: string, histories: ReadonlyMap<number, string>): void {
  for (const [timeline, text] of histories) {
    const path = join(data, 'pg_wal', historyName(timeline));
    if (!existsSync(path)) replaceFile(path, text);
  }
}

/** Refuses data that the copy would share with the node or with the backup. Removes other links that lead outside. */
export function confineFiles(copy: RestoreCopy): void {
  const data = dataOf(copy);
  const isInside = (path: string): boolean =>
    existsSync(path) && pathWithin(copy.folder, realpathSync(path)) !== null;
  const outside = (what: string): Error =>
    refused(`${what} leads out of the copy, so recovery would change the node or the backup`, [
      'Let the command copy the files into %d, and tablespaces into $PGKEEPER_TABLESPACE_DIRECTORY. For cp, add -L.',
    ]);
  const visit = (path: string): void => {
    const stats = lstatSync(path);
    const name = relative(data, path);
    if (stats.isDirectory()) for (const entry of readdirSync(path)) visit(join(path, entry));
    else if (stats.isFile() && stats.nlink > 1)
      throw refused('the command has made hard links, so recovery would change the backup itself', [
        'Let it copy the files.',
      ]);
    else if (stats.isSymbolicLink() && !isInside(path)) {
      if (name === '' || name.startsWith('..') || isServerData(name))
        throw outside(`the link ${name || path}`);
      removeEntry(path);
      if (name === 'pg_stat_tmp') makeFolder(path, 0o700);
    }
  };
  for (const path of [data, tablespacesOf(copy)]) visit(path);
  if (hasMovedFiles(copy))
    throw refused('the command has moved the backup, so closing the copy would delete it', [
      'Let it copy the files.',
    ]);
  // Recovery would replace the links by those of this file, which are the node's.
  const map = join(data, 'tablespace_map');
  const mapped = [...readFileOrEmpty(map).matchAll(/^(\d+) (.*)/gm)];
  if (mapped.every(([, oid = '']) => isInside(join(data, 'pg_tblspc', oid)))) removeEntry(map);
  else for (const [, , path = ''] of mapped) if (!isInside(path)) throw outside(`${path} in tablespace_map`);
}

function hasMovedFiles(copy: RestoreCopy): boolean {
  const folders = [dataOf(copy), join(dataOf(copy), 'global')];
  const control = join(dataOf(copy), 'global', 'pg_control');
  if (folders.some(isLink) || !existsSync(control)) return false;
  const { birthtimeMs, nlink } = lstatSync(control);
  return nlink === 1 && birthtimeMs > 0 && birthtimeMs < statSync(join(copy.folder, copyRecordName)).mtimeMs;
}

/** Files that are older than the copy may be the only backup. They get names that no removal touches. */
export function keepMovedFiles(copy: RestoreCopy): void {
  if (hasMovedFiles(copy))
    for (const path of [dataOf(copy), tablespacesOf(copy)]) moveEntry(path, `${path}-moved-in`);
}
