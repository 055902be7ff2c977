/** What a server leaves behind that did not start, or was killed: its last words, and lock files in the way of the next start. */
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { bytesAt } from './bytes-at.js';
import { readControlFile } from './control-file.js';
import { type PastTimeline, parseHistory } from './copy/timelines.js';
import { fallbackLogFile } from './log-file.js';
import { textOf } from './text-of.js';

const mostBytes = 100_000;

/** The server's logs from now on: pg_ctl's, and the one that the server's own collector writes. Another one is the operator's to read. */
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
    const collected = textOf(join(this.#dataDirectory, 'current_logfiles'));
    const [, name] = /^stderr (.+)$/m.exec(collected) ?? [];
    const others = name === undefined ? [] : [resolve(this.#dataDirectory, name)];
    return [...new Set([fallbackLogFile(this.#dataDirectory), this.#logFile, ...others])];
  }

  /** Why it did not start, as far as it said so; begins with a separator. */
  complaints(): string {
    const lines = this.#logs().flatMap((path) => this.#newLines(path));
    const severe = lines.filter((line) => /FATAL|PANIC|ERROR|DETAIL|HINT(?!.*Future log output)/.test(line));
    // Severities are translated. Without an English FATAL or PANIC, the end of the log is shown as it is.
    const isEnglish = lines.some((line) => /\b(FATAL|PANIC): /.test(line));
    const said = isEnglish ? severe.slice(-3) : lines.filter((line) => line !== '').slice(-6);
    return said.length === 0 ? '' : ` | ${said.join(' | ')}`;
  }

  #newLines(path: string): readonly string[] {
    try {
      const size = sizeOf(path);
      const from = Math.max(this.#sizes.get(path) ?? 0, size - mostBytes);
      return size <= from
        ? []
        : bytesAt(path, from, size - from)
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
 * The lock files of a server that is dead for certain. Its postmaster may still be a zombie, or its number belong to
 * another program by now: either would stop the next start.
 */
export function removeStaleLocks(dataDirectory: string): void {
  const pidFile = join(dataDirectory, 'postmaster.pid');
  if (!existsSync(pidFile)) return;
  // Lines: pid, data directory, start time, port, socket folder, ...
  const [pid = '', , , port = '', socketFolder = ''] = readFileSync(pidFile, 'utf8').split('\n');
  const socketLock = join(socketFolder, `.s.PGSQL.${port}.lock`);
  const isOurs =
    socketFolder !== '' && existsSync(socketLock) && readFileSync(socketLock, 'utf8').split('\n')[0] === pid;
  if (isOurs) rmSync(socketLock, { force: true });
  rmSync(pidFile, { force: true });
}

/**
 * A standby that has more of its timeline than the master branched off from has got that master's history file. PostgreSQL does not start on
 * such data ("requested timeline 2 does not contain minimum recovery point"): the latest timeline there is may only be its own. Null = there
 * is no such file; else what ends the attempt without them. The file comes anew from whoever this server follows.
 */
export function setLaterTimelinesAside(dataDirectory: string): ((started: boolean) => void) | null {
  const others = timelinesOfOthers(dataDirectory);
  if (others.length === 0) return null;
  for (const path of others) renameSync(path, `${path}.aside`);
  return (started) => {
    for (const path of others)
      if (started) rmSync(`${path}.aside`, { force: true });
      else renameSync(`${path}.aside`, path);
  };
}

/** A later timeline that these data lie on stays, whatever else kept the server from starting: without it what came on it is not replayed. */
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
        const past = parseHistory(textOf(path));
        return needed.some((one) => timelineOf(one.end, past, later) !== one.timeline);
      });
  } catch {
    // No whole data: that is what the failure of the start tells.
    return [];
  }
}

/** Whose record ends at `end`, in the history of `timeline`. */
function timelineOf(end: bigint, past: readonly PastTimeline[], timeline: number): number {
  return past.find((one) => end <= one.end)?.timeline ?? timeline;
}
