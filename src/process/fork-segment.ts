/**
 * Completes the first segment of a new timeline on a standby whose source was lost while it sent that segment (P53).
 *
 * Up to the fork, the segment repeats that of the previous timeline, and PostgreSQL prefers it to that one. With a part
 * missing, a promotion ends in a PANIC, and no later start reaches a consistent state.
 */
import { constants } from 'node:fs';
import { type FileHandle, open, readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { parseHistory } from '../core/formats/timeline-history.js';
import { pageBytes, pageHeader } from '../postgres/voting/wal-page.js';
import { segmentName } from './copy/wal-files.js';

/** The server may run: a WAL receiver would write the same bytes. */
export async function completeForkSegment(dataDirectory: string): Promise<void> {
  const folder = join(dataDirectory, 'pg_wal');
  const names = (await readdir(folder)).sort();
  const newest = names.findLast((name) => /^[0-9A-F]{24}$/.test(name)) ?? '';
  const history = `${newest.slice(0, 8)}.history`;
  if (!names.includes(history)) return;
  const past = parseHistory(await readFile(join(folder, history), 'utf8'));
  const fork = past.at(-1)?.end ?? 0n;
  const { size } = await stat(join(folder, newest));
  // A server with a later segment has received all of this one.
  if (newest !== segmentName(parseInt(history, 16), fork, size) || fork % BigInt(size) === 0n) return;
  const parent = past
    .map(({ timeline }) => segmentName(timeline, fork, size))
    .findLast((name) => names.includes(name));
  if (parent === undefined) return;
  const from = await open(join(folder, parent), constants.O_RDONLY | constants.O_NOFOLLOW);
  try {
    const to = await open(join(folder, newest), constants.O_RDWR | constants.O_NOFOLLOW);
    await fill(from, to, fork, Number(fork % BigInt(size))).finally(() => to.close());
  } finally {
    await from.close();
  }
}

async function read(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  return (await file.read(Buffer.alloc(length), 0, length, offset)).buffer;
}

/** The last page shows that the segment is complete, so it is written only when the others are durable. */
async function fill(from: FileHandle, to: FileHandle, fork: bigint, length: number): Promise<void> {
  const last = length - 1 - ((length - 1) % pageBytes);
  const hasLastPage = async (file: FileHandle): Promise<boolean> =>
    (await read(file, last + pageHeader.addressAt, 8)).readBigUInt64LE() === fork - BigInt(length - last);
  if ((await hasLastPage(to)) || !(await hasLastPage(from))) return;
  for (const [offset, bytes] of [
    [0, last],
    [last, length - last],
  ] as const) {
    const { bytesWritten } = await to.write(await read(from, offset, bytes), 0, bytes, offset);
    if (bytesWritten < bytes) throw new Error(`wrote only ${bytesWritten} of ${bytes} bytes`);
    await to.datasync();
  }
}
