/**
 * Makes read-only files and folders writable for the time of a rewind or a copy. pg_rewind opens every file
 * that its source also has for writing, and gives up halfway if it cannot.
 */

import { chmod, copyFile, lchown, lstat, rmdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { flushAsync, moveEntryAsync } from '../files/durable-async.js';
import { isServerData } from './data-layout.js';
import { type OddFile, oddFiles } from './odd-files.js';
import { giveToOwner } from './side-folder.js';

export interface Unlocked {
  /** Folders of another user that stay closed to the server's user. */
  readonly lockedFolders: readonly string[];
  /** Restores the modes and owners on whatever is at those paths now. */
  relock(): Promise<void>;
}

export async function unlockFiles(dataDirectory: string): Promise<Unlocked> {
  const changed: OddFile[] = [];
  const lockedFolders: string[] = [];
  const seen = new Set<string>();
  // The contents of an unreadable folder show only once it is unlocked.
  for (let goesOn = true; goesOn; ) {
    const locked = (await oddFiles(dataDirectory)).filter(
      ({ kind, path }) => (kind === 'read-only' || kind === 'unreadable') && !seen.has(path),
    );
    for (const file of locked) {
      seen.add(file.path);
      try {
        // The server must be able to write its own files afterwards.
        const isServers = isServerData(file.path) || /^(backup_label|tablespace_map)$/.test(file.path);
        if ((await unlock(dataDirectory, file)) && !isServers) changed.push(file);
      } catch {
        if (file.stats.isDirectory()) lockedFolders.push(join(dataDirectory, file.path));
      }
    }
    goesOn = locked.some(({ kind, stats }) => kind === 'unreadable' && stats.isDirectory());
  }
  const relock = async () => {
    for (const file of changed.toReversed()) await lock(dataDirectory, file).catch(() => undefined);
  };
  return { lockedFolders, relock };
}

const isRoot = () => process.geteuid?.() === 0;

/** Returns true if the mode and the owner must be restored later. */
async function unlock(dataDirectory: string, { path, stats, isForeign }: OddFile): Promise<boolean> {
  const full = join(dataDirectory, path);
  if (!isForeign || isRoot()) {
    await giveToOwner(dataDirectory, full);
    await chmod(full, stats.mode | (stats.isDirectory() ? 0o700 : 0o600));
    return true;
  }
  if (stats.isDirectory()) {
    if (basename(path) !== 'lost+found') throw new Error(`${full} belongs to another user`);
    // This fails unless it is empty. fsck makes a new one when it needs it.
    await rmdir(full);
    return false;
  }
  // Only root may change the owner, but the owner of a folder may replace its files.
  const temporary = `${full}.pgkeeper`;
  await copyFile(full, temporary);
  await chmod(temporary, 0o600 | (stats.mode & 0o100));
  await flushAsync(temporary);
  await moveEntryAsync(temporary, full);
  return false;
}

async function lock(dataDirectory: string, { path, stats }: OddFile): Promise<void> {
  const full = join(dataDirectory, path);
  const now = await lstat(full);
  if (now.isSymbolicLink() || now.isDirectory() !== stats.isDirectory()) return;
  if (isRoot()) await lchown(full, stats.uid, stats.gid);
  await chmod(full, stats.mode);
}
