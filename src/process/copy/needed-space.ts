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
const walShare = 0.5;
const minWalBytes = 64 * 2 ** 20;

const deviceOf = (path: string): number => statSync(nearestExisting(path)).dev;
export const bytesAt = async (path: string): Promise<number> =>
  existsSync(path) ? bytesIn(await realpath(path)) : 0;

/**
 * Like freeSpaceProblem, for the bytes that each folder needs while the old data are there. Those stand in for an unknown
 * size. The first folder is the data directory, and `wal` is the target of a linked pg_wal.
 */
export async function freeSpaceProblemInside(
  folders: readonly (readonly [string, number | null])[],
  wal: string | null,
): Promise<string | null> {
  const needs: [string, number][] = [];
  for (const [path, bytes] of folders) needs.push([path, bytes ?? (await bytesAt(path))]);
  const walBytes = walShare * needs.reduce((sum, [, bytes]) => sum + bytes, 0);
  // A disk for the WAL is small, and removing the old data would free only the old WAL there.
  if (wal !== null) needs.push([wal, minWalBytes + Math.min(walBytes, await bytesAt(wal))]);
  else if (needs[0] !== undefined) needs[0][1] += minWalBytes + walBytes;
  for (const [place] of needs) {
    const [needed, free] = [neededAt(place, needs), freeAt(nearestExisting(place))];
    if (free < needed)
      return `a second copy needs ${formatBytes(needed)} at ${place}, and only ${formatBytes(free)} are free`;
  }
  return null;
}

/** The sum for all folders on the file system of `place`. */
function neededAt(place: string, needs: readonly (readonly [string, number])[]): number {
  return needs.reduce((sum, [path, bytes]) => sum + (deviceOf(path) === deviceOf(place) ? bytes : 0), 0);
}

/** Like freeSpaceProblem, for the bytes that each folder needs, when the paths in `removed` are gone. */
export async function freeSpaceProblemAfterRemoval(
  needs: readonly (readonly [string, number])[],
  removed: readonly string[],
): Promise<string | null> {
  for (const [place] of needs) {
    const isThere = (path: string): boolean => deviceOf(path) === deviceOf(place);
    const needed = neededAt(place, needs);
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
