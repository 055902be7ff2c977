/** Reads postmaster.pid. The file may be stale, and the server's user can write anything into it. */
import { join } from 'node:path';
import { readFileOrEmpty } from './read-file-or-empty.js';

/** A line that the postmaster has not written is ''. */
export interface PidFile {
  /** Null unless it is positive. A server in single-user mode writes a negative one. */
  readonly pid: number | null;
  /** Seconds since 1970. */
  readonly startedAt: string;
  readonly port: string;
  readonly socketDirectory: string;
  /** The first of listen_addresses. */
  readonly listenAddress: string;
  /** The key and id of the System V segment that locks the data directory. */
  readonly sharedMemory: string;
  /** starting, ready, standby or stopping. */
  readonly status: string;
}

export const pidFilePath = (dataDirectory: string): string => join(dataDirectory, 'postmaster.pid');

export function parsePidFile(text: string): PidFile {
  const lines = text.split('\n');
  const line = (number: number): string => lines[number - 1]?.trim() ?? '';
  return {
    pid: /^[1-9]\d*$/.test(line(1)) ? Number(line(1)) : null,
    startedAt: line(3),
    port: line(4),
    socketDirectory: line(5),
    listenAddress: line(6),
    sharedMemory: line(7),
    status: line(8),
  };
}

/** A missing or unreadable file counts as empty. */
export const readPidFile = (dataDirectory: string): PidFile =>
  parsePidFile(readFileOrEmpty(pidFilePath(dataDirectory)));

export const hasFinishedStartup = (dataDirectory: string): boolean =>
  ['ready', 'standby'].includes(readPidFile(dataDirectory).status);
