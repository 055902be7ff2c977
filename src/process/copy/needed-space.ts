/** Is there room for a copy: beside a data directory, inside it, or in its place? */
import { existsSync, statfsSync, statSync } from 'node:fs';
import { lstat, readdir, realpath } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { formatBytes } from '../../text/bytes.js';
import { nearestExisting } from '../disk/free-space.js';

/** Describes the lack of space, with both sizes. Null if there is enough, or if that is unknown. */
export function freeSpaceProblem(dataDirectory: string, neededBytes: number | null): string | null {
  const path = dirname(resolve(dataDirectory));
  if (neededBytes === null || !existsSync(path)) return null;
  const freeBytes = freeAt(path);
  if (freeBytes >= neededBytes) return null;
  return `the source has ${formatBytes(neededBytes)}, and only ${formatBytes(freeBytes)} are free at ${path}`;
}

function freeAt(path: string): number {
  const { bavail, bsize } = statfsSync(path);
  return bavail * bsize;
}

/** The size of the source leaves out the WAL that it writes during the copy. */
const withWal = (bytes: number): number => 1.5 * bytes + 64 * 2 ** 20;

/** Does a copy fit into the data directory while the old data are there? They stand in for an unknown size. */
export async function hasSpaceInside(dataDirectory: string, neededBytes: number | null): Promise<boolean> {
  return freeAt(dataDirectory) >= withWal(neededBytes ?? (await bytesIn(await realpath(dataDirectory))));
}

/** Like freeSpaceProblem, for the bytes that each folder needs, when the paths in `removed` are gone. */
export async function freeSpaceProblemAfterRemoval(
  needs: readonly (readonly [string, number])[],
  removed: readonly string[],
): Promise<string | null> {
  const deviceOf = (path: string): number => statSync(nearestExisting(path)).dev;
  for (const [place] of needs) {
    const isThere = (path: string): boolean => deviceOf(path) === deviceOf(place);
    const needed = needs.reduce((sum, [path, bytes]) => sum + (isThere(path) ? bytes : 0), 0);
    let space = freeAt(nearestExisting(place));
    for (const path of removed.filter(isThere))
      if (space < needed) space += await bytesIn(await realpath(path));
    if (space < needed)
      return `the copy needs ${formatBytes(needed)} at ${place}, and even without the old data only ${formatBytes(space)} would be free`;
  }
  return null;
}

/** Follows no links. What cannot be read counts as nothing. */
async function bytesIn(path: string): Promise<number> {
  const stats = await lstat(path).catch(() => null);
  if (stats?.isDirectory() !== true) return stats?.size ?? 0;
  let bytes = 0;
  // That folder is not copied, and the server's log in it may be a long sparse file.
  for (const name of await readdir(path).catch(() => []))
    if (name !== 'pg_stat_tmp') bytes += await bytesIn(join(path, name));
  return bytes;
}
