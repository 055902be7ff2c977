/**
 * Allows one worker per data directory. Two would compete for the same votes, and start and stop the same
 * server. On Linux the lock is an abstract socket, which the kernel releases however the process ends. Other
 * systems have no lock. The worker also hears on that socket that systemd is about to stop the server.
 */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readlinkSync, realpathSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { basename, dirname, join } from 'node:path';
import { textOf } from './text-of.js';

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

/** Resolves when the worker is ready for the stop, or at once if no worker runs. */
export function tellOfUnitStop(dataDirectory: string): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(markOf(dataDirectory), () => socket.write('stop\n'));
    socket.on('error', () => undefined).on('close', () => resolve());
    socket.resume();
  });
}

const held = new Map<string, Server>();
const silentCallerMs = 5000;

/** False if another worker on this host has the directory. `onUnitStop` must not reject. */
export function claimDataDirectory(
  dataDirectory: string,
  onUnitStop: () => Promise<void> = () => Promise.resolve(),
): Promise<boolean> {
  if (process.platform !== 'linux') return Promise.resolve(true);
  let stop: Promise<void> | null = null;
  const answer = (socket: Socket): void => {
    socket.unref().on('error', () => undefined);
    socket.setTimeout(silentCallerMs, () => socket.destroy());
    socket.once('data', () => {
      socket.setTimeout(0);
      stop ??= onUnitStop().finally(() => {
        stop = null;
      });
      void stop.then(() => socket.destroy());
    });
  };
  return new Promise((resolve) => {
    const mark = createServer(answer);
    mark.maxConnections = 16;
    mark.once('error', (error: NodeJS.ErrnoException) => resolve(error.code !== 'EADDRINUSE'));
    mark.listen(markOf(dataDirectory), () => {
      mark.unref();
      held.set(dataDirectory, mark);
      resolve(true);
    });
  });
}

/** Lets a worker start on a directory that this process has claimed. */
export function releaseDataDirectory(dataDirectory: string): void {
  held.get(dataDirectory)?.close();
  held.delete(dataDirectory);
}

/** The process that holds the lock. Null if there is none, or if it belongs to another user. */
export function workerPid(dataDirectory: string): number | null {
  const name = markOf(dataDirectory).slice(1);
  const sockets = textOf('/proc/net/unix')
    .split('\n')
    .filter((line) => line.includes(name))
    .map((line) => `socket:[${line.trim().split(/\s+/)[6]}]`);
  if (sockets.length === 0) return null;
  const pids = readdirSync('/proc').filter((one) => /^\d+$/.test(one));
  const found = pids.find((pid) => openFilesOf(pid).some((file) => sockets.includes(file)));
  return found === undefined ? null : Number(found);
}

function openFilesOf(pid: string): readonly string[] {
  const orNothing = (read: () => readonly string[]): readonly string[] => {
    try {
      return read();
    } catch {
      return [];
    }
  };
  return orNothing(() => readdirSync(`/proc/${pid}/fd`)).flatMap((fd) =>
    orNothing(() => [readlinkSync(`/proc/${pid}/fd/${fd}`)]),
  );
}
