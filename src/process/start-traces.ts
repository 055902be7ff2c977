/**
 * Handles what a failed start or a killed server leaves behind: log messages, lock files and history files.
 */

import { existsSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { type PastTimeline, parseHistory } from '../core/formats/timeline-history.js';
import { readBytesAt } from './bytes-at.js';
import { readControlFile } from './control-file.js';
import { moveEntry, removeEntry } from './files/durable.js';
import { fallbackLogFile } from './log-file.js';
import { pidFilePath, readPidFile } from './pid-file.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

const maxBytes = 100_000;
/** Clients get these around every stop and start. They would displace the cause. */
const ofSession = /FATAL: {2}(the database system is|terminating .* due to administrator command)/;

/** Reads what the server logs from now on, in pg_ctl's file and the collector's. Other logs are not read. */
export class ServerLog {
  readonly #dataDirectory: string;
  readonly #logFile: string;
  readonly #sizes: ReadonlyMap<string, number>;

  /** `logFile`: where the server's stderr goes. */
  constructor(dataDirectory: string, logFile = fallbackLogFile(dataDirectory)) {
    this.#dataDirectory = dataDirectory;
    this.#logFile = logFile;
    this.#sizes = new Map(this.#logs().map((path) => [path, sizeOf(path)]));
  }

  #logs(): readonly string[] {
    const collected = readFileOrEmpty(join(this.#dataDirectory, 'current_logfiles'));
    const [, name] = /^stderr (.+)$/m.exec(collected) ?? [];
    const others = name === undefined ? [] : [resolve(this.#dataDirectory, name)];
    return [...new Set([fallbackLogFile(this.#dataDirectory), this.#logFile, ...others])];
  }

  /**
   * The log lines that show why the server did not start, with a leading separator. Empty if there are none.
   */
  complaints(): string {
    const lines = this.#logs()
      .flatMap((path) => this.#newLines(path))
      .filter((line) => !ofSession.test(line));
    const severe = lines.filter((line) =>
      /FATAL|PANIC|ERROR|DETAIL|LOG: {2}could not (bind|open)|HINT(?!.*Future log output)/.test(line),
    );
    // Severities are translated. Without an English FATAL or PANIC, the end of the log is shown as it is.
    const isEnglish = lines.some((line) => /\b(FATAL|PANIC): /.test(line));
    const output = isEnglish ? severe.slice(-3) : lines.filter((line) => line !== '').slice(-6);
    return output.length === 0 ? '' : ` | ${output.join(' | ')}`;
  }

  #newLines(path: string): readonly string[] {
    try {
      const size = sizeOf(path);
      const from = Math.max(this.#sizes.get(path) ?? 0, size - maxBytes);
      return size <= from
        ? []
        : readBytesAt(path, from, size - from)
            .toString('utf8')
            .split('\n');
    } catch {
      return [];
    }
  }
}

function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0;
}

/**
 * Removes the lock files of a server that is known to be dead. Its postmaster may still be a zombie, or its
 * pid may have been reused, and either would block the next start.
 */
export function removeStaleLocks(dataDirectory: string): void {
  const pidFile = pidFilePath(dataDirectory);
  if (!existsSync(pidFile)) return;
  const { pid, port, socketDirectory } = readPidFile(dataDirectory);
  const socketLock = join(socketDirectory, `.s.PGSQL.${port}.lock`);
  const isOurs =
    socketDirectory !== '' &&
    existsSync(socketLock) &&
    readFileSync(socketLock, 'utf8').split('\n')[0] === String(pid);
  if (isOurs) rmSync(socketLock, { force: true });
  rmSync(pidFile, { force: true });
}

/**
 * Sets aside the history files of timelines that forked before this standby's position. A standby that is
 * past the fork still fetches the master's history file, and then PostgreSQL refuses to start ("requested
 * timeline 2 does not contain minimum recovery point").
 *
 * Returns null if there is no such file. Otherwise returns a function to call after the next attempt, which
 * deletes the files or puts them back. The server fetches them again from the node that it follows.
 */
export function setLaterTimelinesAside(dataDirectory: string): ((started: boolean) => void) | null {
  const others = timelinesOfOthers(dataDirectory);
  if (others.length === 0) return null;
  for (const path of others) moveEntry(path, `${path}.aside`);
  return (started) => {
    for (const path of others)
      if (started) removeEntry(`${path}.aside`);
      else moveEntry(`${path}.aside`, path);
  };
}

/**
 * Leaves out a later timeline whose history contains these data, whatever made the start fail. Without its
 * history file, the WAL on that timeline would not be replayed.
 */
function timelinesOfOthers(dataDirectory: string): readonly string[] {
  const folder = join(dataDirectory, 'pg_wal');
  try {
    const { timeline, checkpoint, minRecovery } = readControlFile(dataDirectory);
    const needed = [{ end: checkpoint + 1n, timeline }, ...(minRecovery === null ? [] : [minRecovery])];
    return readdirSync(folder)
      .filter((name) => /^[0-9A-F]{8}\.history$/.test(name) && Number.parseInt(name, 16) > timeline)
      .map((name) => join(folder, name))
      .filter((path) => {
        const later = Number.parseInt(basename(path), 16);
        const past = parseHistory(readFileOrEmpty(path));
        return needed.some((one) => timelineOf(one.end, past, later) !== one.timeline);
      });
  } catch {
    // The data are incomplete, which the error of the failed start already reports.
    return [];
  }
}

/** The timeline of the record that ends at `end`, in the history of `timeline`. */
function timelineOf(end: bigint, past: readonly PastTimeline[], timeline: number): number {
  return past.find((one) => end <= one.end)?.timeline ?? timeline;
}
