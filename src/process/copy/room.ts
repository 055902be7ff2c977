/** Is there room for a second copy beside a data directory? */
import { existsSync, statfsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { formatBytes } from '../../text/bytes.js';

/** Describes the lack of space, with both sizes. Null if there is enough, or if that is unknown. */
export function lackOfRoom(dataDirectory: string, neededBytes: number | null): string | null {
  const place = dirname(resolve(dataDirectory));
  if (neededBytes === null || !existsSync(place)) return null;
  const { bavail, bsize } = statfsSync(place);
  const freeBytes = bavail * bsize;
  if (freeBytes >= neededBytes) return null;
  return `the source has ${formatBytes(neededBytes)}, and only ${formatBytes(freeBytes)} are free at ${place}`;
}
