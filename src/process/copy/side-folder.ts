/**
 * A folder for files that must outlast a rewind or a copy. It lies beside the data directory. If the parent
 * of the data directory is not writable, it lies in /var/tmp, which outlasts a reboot.
 */

import { createHash } from 'node:crypto';
import { lchown, lstat, mkdir, stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { flushAsync } from '../files/durable-async.js';
import { besideOf } from './unfinished-data.js';

export type SidePurpose = 'own-files' | 'pending-wal' | 'restore';

function placesOf(dataDirectory: string, purpose: SidePurpose): readonly string[] {
  const id = createHash('sha256').update(resolve(dataDirectory)).digest('hex').slice(0, 16);
  return [besideOf(dataDirectory, `pgkeeper-${purpose}`), `/var/tmp/pgkeeper-${purpose}-${id}`];
}

/** Null if there is none. A folder of another user does not count: anybody may write to /var/tmp. */
export async function findSideFolder(dataDirectory: string, purpose: SidePurpose): Promise<string | null> {
  for (const path of placesOf(dataDirectory, purpose)) {
    const found = await lstat(path).catch(() => null);
    if (found?.isDirectory() === true && found.uid === (await stat(dataDirectory)).uid) return path;
  }
  return null;
}

/** Finds or creates the side folder. Throws if neither location is writable. */
export async function makeSideFolder(dataDirectory: string, purpose: SidePurpose): Promise<string> {
  const found = await findSideFolder(dataDirectory, purpose);
  if (found !== null) return found;
  let failure: unknown;
  for (const path of placesOf(dataDirectory, purpose)) {
    try {
      await mkdir(path, { mode: 0o700 });
      await giveToOwner(dataDirectory, path);
      await flushAsync(path);
      await flushAsync(dirname(path));
      return path;
    } catch (error) {
      failure ??= error;
    }
  }
  throw failure;
}

/** Gives a file that root has created to the owner of the data directory. */
export async function giveToOwner(dataDirectory: string, path: string): Promise<void> {
  if (process.geteuid?.() !== 0) return;
  const { uid, gid } = await stat(dataDirectory);
  await lchown(path, uid, gid);
}
