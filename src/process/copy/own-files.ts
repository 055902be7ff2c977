/**
 * Carries a node's logs through a rewind or a copy, together with the stray entries that pg_rewind would fail
 * on. pg_rewind removes or overwrites every file, so these wait in a side folder while it runs.
 */

import {
  chmod,
  copyFile,
  lchown,
  link,
  lstat,
  mkdir,
  readdir,
  readlink,
  symlink,
  utimes,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { flushAsync, moveEntryAsync, removeEntryAsync } from '../files/durable-async.js';
import { isServerData } from './data-layout.js';
import { type KeptFiles, makeFolder } from './kept-files.js';
import { oddFiles } from './odd-files.js';
import { isBelowAny, type LogPaths, listLogs } from './own-logs.js';
import { findSideFolder, makeSideFolder } from './side-folder.js';

/** Entries of the side folder are named by their encoded path, in which this name cannot occur. */
const incomplete = '#incomplete';

/** Returns the logs that could not be moved. They stay in place, where the rewind destroys them. */
export async function moveOwnFilesAside(
  dataDirectory: string,
  places: LogPaths,
  kept: KeptFiles,
): Promise<readonly string[]> {
  const logs = listLogs(dataDirectory, places);
  const strays = (await oddFiles(dataDirectory))
    .filter(({ kind, stats }) => kind !== 'read-only' && !stats.isDirectory())
    .map(({ path }) => path)
    .filter((path) => !kept.has(path) && !isServerData(path) && path !== 'standby.signal')
    .filter((path) => !logs.includes(path) && !isBelowAny(path, logs));
  const left: string[] = [];
  for (const path of [...logs, ...strays]) {
    try {
      const aside = await makeSideFolder(dataDirectory, 'own-files');
      await moveAside(join(dataDirectory, path), aside, encodeURIComponent(path));
    } catch {
      if (logs.includes(path)) left.push(path);
      // A pipe cannot be copied to another file system, and pg_rewind would wait for ever to open it.
      else if (!(await lstat(join(dataDirectory, path))).isFile())
        await removeEntryAsync(join(dataDirectory, path));
    }
  }
  return left;
}

async function moveAside(path: string, aside: string, name: string): Promise<void> {
  if (await renames(path, join(aside, name))) return;
  const temporary = join(aside, incomplete);
  try {
    await duplicate(path, temporary, false);
    await moveEntryAsync(temporary, join(aside, name));
  } finally {
    await remove(temporary);
  }
  await remove(path);
}

/** Also completes the work of a run that was killed. */
export async function moveOwnFilesBack(dataDirectory: string): Promise<void> {
  const aside = await findSideFolder(dataDirectory, 'own-files');
  if (aside === null) return;
  await remove(join(aside, incomplete));
  for (const name of (await readdir(aside)).filter((one) => one !== incomplete)) {
    const [from, to] = [join(aside, name), join(dataDirectory, decodeURIComponent(name))];
    await remove(to);
    makeFolder(dirname(to));
    if (await renames(from, to)) continue;
    await duplicate(from, to, false);
    await flushAsync(dirname(to));
    await moveEntryAsync(from, join(aside, incomplete));
    await remove(join(aside, incomplete));
  }
  await remove(aside);
}

/** Removes the logs that came with the data of another server. */
export async function removeLogs(folder: string, places: LogPaths): Promise<void> {
  for (const path of listLogs(folder, places)) await remove(join(folder, path));
}

/** Gives a new copy the logs of the data directory that it will replace, which keeps them until then. */
export async function shareLogs(dataDirectory: string, copy: string, places: LogPaths): Promise<void> {
  await removeLogs(copy, places);
  for (const path of listLogs(dataDirectory, places)) {
    makeFolder(dirname(join(copy, path)));
    await duplicate(join(dataDirectory, path), join(copy, path), true);
    await flushAsync(dirname(join(copy, path)));
  }
}

function renames(from: string, to: string): Promise<boolean> {
  return succeeds(moveEntryAsync(from, to));
}

function succeeds(work: Promise<void>): Promise<boolean> {
  return work.then(
    () => true,
    () => false,
  );
}

/** A mount point cannot be removed, only emptied. */
async function remove(path: string): Promise<void> {
  if (await succeeds(removeEntryAsync(path))) return;
  for (const name of await readdir(path).catch(() => [])) await remove(join(path, name));
}

/** Copies a file, link or folder with its mode, owner and time. `mayLink`: a hard link will do for a file. */
async function duplicate(from: string, to: string, mayLink: boolean): Promise<void> {
  const stats = await lstat(from);
  if (stats.isDirectory()) {
    await mkdir(to, { recursive: true });
    // One unreadable file must not cost all the other logs.
    for (const name of await readdir(from))
      await duplicate(join(from, name), join(to, name), mayLink).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EACCES' && error.code !== 'ENOTSUP') throw error;
      });
  } else if (mayLink && (await succeeds(link(from, to)))) return;
  else if (stats.isSymbolicLink()) await symlink(await readlink(from), to);
  else if (stats.isFile()) await copyFile(from, to);
  else throw Object.assign(new Error(`${from} cannot be copied`), { code: 'ENOTSUP' });
  if (process.geteuid?.() === 0) await lchown(to, stats.uid, stats.gid);
  if (stats.isSymbolicLink()) return;
  await chmod(to, stats.mode);
  await utimes(to, stats.atime, stats.mtime);
  await flushAsync(to);
}
