/** Keeps a copy from filling its disk, which may be the node's. */
import { stat, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { ampleBytes } from '../../core/replication/wal-space.js';
import { bytesAt } from '../../process/copy/needed-space.js';
import { listTablespaces } from '../../process/copy/outside-paths.js';
import { defaultSegmentBytes, freeBytes } from '../../process/disk/free-space.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { formatBytes } from '../../text/bytes.js';
import { parseSize } from '../../text/setting-values.js';
import type { CopyRequest } from './request.js';

export interface Space {
  readonly disk: string;
  readonly reserveBytes: number;
  /** The node's size now. The backup may be larger, because it has the dropped tables. */
  readonly expectedBytes: number;
}

export class NoSpace extends CommandFailure {
  constructor(message: string) {
    super(exitCodes.refused, message, ['Put the copy on another disk with --copy-directory DIR.']);
  }
}

const watchMs = 50;

/** How much the node's WAL may still grow on that disk in ordinary work. */
async function walGrowthBytes({ dataDirectory, settings }: CopyRequest, disk: string): Promise<number> {
  const wal = join(dataDirectory, 'pg_wal');
  if ((await stat(wal)).dev !== (await stat(disk)).dev) return 0;
  const bytes = (text: string): number => parseSize(/\d$/.test(text) ? `${text}MB` : text) ?? 0;
  const maxBytes = bytes(settings.get('max_wal_size') ?? '1GB') + bytes(settings.get('wal_keep_size') ?? '0');
  return Math.max(0, maxBytes - (await bytesAt(wal)));
}

/** Refuses a copy that will not fit. The reserve lies above the level at which the worker gives up slots. */
export async function measureSpace(request: CopyRequest, folder: string): Promise<Space> {
  const { dataDirectory } = request;
  const disk = dirname(folder);
  const { blocks, bsize } = await statfs(disk);
  const reserveBytes = Math.min(
    2 * ampleBytes(0) + (await walGrowthBytes(request, disk)),
    Math.max(8 * defaultSegmentBytes, (blocks * bsize) / 3),
  );
  let expectedBytes = 0;
  for (const path of [join(dataDirectory, 'base'), ...listTablespaces(dataDirectory)])
    expectedBytes += await bytesAt(path);
  const free = await freeBytes(disk);
  if (free !== null && free < expectedBytes + reserveBytes)
    throw new NoSpace(
      `the copy needs about ${formatBytes(expectedBytes)}, and ${formatBytes(reserveBytes)} must stay free, but ${disk} has only ${formatBytes(free)}`,
    );
  return { disk, reserveBytes, expectedBytes };
}

/** Aborts when the reserve is reached. Returns the function that ends the watch. */
export function watchSpace({ disk, reserveBytes }: Space, controller: AbortController): () => void {
  const timer = setInterval(async () => {
    if (((await freeBytes(disk)) ?? reserveBytes) < reserveBytes)
      controller.abort(
        new NoSpace(
          `the copy was given up, because less than ${formatBytes(reserveBytes)} were left free at ${disk}`,
        ),
      );
  }, watchMs);
  return () => clearInterval(timer);
}
