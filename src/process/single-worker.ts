/**
 * Allows one worker per data directory. Two would compete for the same votes, and start and stop the same
 * server. On Linux the lock is an abstract socket, which the kernel releases however the process ends. Other
 * systems have no lock.
 */
import { createHash } from 'node:crypto';
import { existsSync, realpathSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { basename, dirname, join } from 'node:path';

/** The real path, also for a directory that does not exist yet. */
function placeOf(dataDirectory: string): string {
  if (existsSync(dataDirectory)) return realpathSync(dataDirectory);
  return join(realpathSync(dirname(dataDirectory)), basename(dataDirectory));
}

function markOf(dataDirectory: string): string {
  const key = createHash('sha256').update(placeOf(dataDirectory)).digest('hex').slice(0, 32);
  return `\0pgkeeper-worker-${key}`;
}

/** Tests the lock without taking it, so that a worker starting now is not refused. False except on Linux. */
export function workerRuns(dataDirectory: string): Promise<boolean> {
  if (process.platform !== 'linux') return Promise.resolve(false);
  return new Promise((resolve) => {
    const socket = connect(markOf(dataDirectory));
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}

/** False if another worker on this host has the directory. */
export function claimDataDirectory(dataDirectory: string): Promise<boolean> {
  if (process.platform !== 'linux') return Promise.resolve(true);
  return new Promise((resolve) => {
    const mark = createServer((socket) => socket.destroy());
    mark.once('error', (error: NodeJS.ErrnoException) => resolve(error.code !== 'EADDRINUSE'));
    mark.listen(markOf(dataDirectory), () => {
      mark.unref();
      resolve(true);
    });
  });
}
