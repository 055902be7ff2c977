/** Is a disk of the local server full? */
import { existsSync } from 'node:fs';
import { opendir, stat, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';

export const defaultSegmentBytes = 16 * 2 ** 20;

/** The path itself, or else its nearest ancestor that exists. */
export function nearestExisting(path: string): string {
  return existsSync(path) ? path : nearestExisting(dirname(path));
}

/** Bytes that a user other than root can still write; 0 if no inode is left. Null if that is not known. */
export async function freeBytes(path: string): Promise<number | null> {
  const found = await statfs(path).catch(() => null);
  if (found === null || found.blocks === 0) return null;
  return found.files > 0 && found.ffree === 0 ? 0 : found.bavail * found.bsize;
}

/** PostgreSQL panics when it has no room for one more WAL segment. Null if the directory holds none. */
export async function segmentBytes(walDirectory: string): Promise<number | null> {
  try {
    for await (const { name } of await opendir(walDirectory))
      if (/^[0-9A-F]{24}$/.test(name)) return (await stat(join(walDirectory, name))).size || null;
  } catch {
    // The directory is being replaced, or the segment was recycled.
  }
  return null;
}
