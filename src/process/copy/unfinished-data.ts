/**
 * The marker file of a rewind or copy in progress. It outlasts a crash of this process or the host, and a
 * server must not be started while it exists.
 *
 * The marker lies beside the data directory, because pg_rewind removes unknown files inside. It lies inside
 * only if the parent is not writable. A named pipe, which pg_rewind ignores, then stands in for it during a rewind.
 */

import { existsSync, readdirSync, readFileSync, realpathSync, statSync, truncateSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { flush, moveEntry, removeEntry, replaceFile } from '../files/durable.js';
import { isLink } from './outside-paths.js';

export interface Unfinished {
  readonly what: 'rewind' | 'copy';
  /** Host and port, for messages. */
  readonly source: string;
  /** Only a master of this epoch or a later one may finish the work. Releases before 0.5.0 store none. */
  readonly epoch?: number;
  /** ISO 8601. */
  readonly since: string;
}

/** Resolves the path first: with a trailing slash, the result would lie inside the data directory. */
export function besideOf(dataDirectory: string, ending: string): string {
  return `${resolve(dataDirectory)}.${ending}`;
}

/**
 * False for root if the parent and the data directory have different owners. New files there would get the
 * parent's owner, and be useless to the server's user.
 */
export function mayLieBeside(dataDirectory: string): boolean {
  if (process.getuid?.() !== 0 || !existsSync(dataDirectory)) return true;
  return statSync(dirname(resolve(dataDirectory))).uid === statSync(dataDirectory).uid;
}

/** Where a copy is made. The old data move to oldFolderOf when it is swapped in. */
export function copyFolderOf(dataDirectory: string): string {
  return besideOf(dataDirectory, 'pgkeeper-copy');
}

export { insideCopy } from './data-layout.js';

export function oldFolderOf(dataDirectory: string): string {
  return besideOf(dataDirectory, 'pgkeeper-old');
}

/** A name for old data that are kept. Only the operator removes them. */
export function newSetAsideName(dataDirectory: string): string {
  return besideOf(dataDirectory, `old-${new Date().toISOString().replaceAll(/[:.]/g, '-')}`);
}

/** The old data that were kept under names with this ending, oldest first. */
export function setAsideData(dataDirectory: string, ending = 'old-'): readonly string[] {
  const prefix = besideOf(dataDirectory, ending);
  try {
    const paths = readdirSync(dirname(prefix)).map((name) => join(dirname(prefix), name));
    return paths.filter((path) => path.startsWith(prefix)).sort();
  } catch {
    // The parent is missing, or may not be listed.
    return [];
  }
}

export function unfinishedPaths(dataDirectory: string): readonly [string, string] {
  return [besideOf(dataDirectory, 'pgkeeper-unfinished'), join(dataDirectory, 'pgkeeper.unfinished')];
}

const pipePrefix = 'pgkeeper.rewinding-';

/** A pipe has no contents, so its name has the source's epoch. */
export function rewindPipePath(dataDirectory: string, epoch: number): string {
  return join(dataDirectory, `${pipePrefix}${epoch}`);
}

/** The epochs of the pipes that exist. */
function rewindPipeEpochs(dataDirectory: string): readonly number[] {
  try {
    return readdirSync(dataDirectory)
      .filter((name) => name.startsWith(pipePrefix))
      .map((name) => Number(name.slice(pipePrefix.length)))
      .filter(Number.isInteger);
  } catch {
    // The data directory is missing, or may not be listed.
    return [];
  }
}

function removeRewindPipes(dataDirectory: string): void {
  for (const epoch of rewindPipeEpochs(dataDirectory)) removeEntry(rewindPipePath(dataDirectory, epoch));
}

/** The marker is durable when this returns. */
export function markUnfinished(dataDirectory: string, mark: Unfinished): void {
  const [beside, inside] = unfinishedPaths(dataDirectory);
  const text = `${JSON.stringify(mark)}\n`;
  try {
    // In a folder owned by root, the server's user can empty a marker that it owns, though not remove it.
    const { uid, gid } = statSync(mayLieBeside(dataDirectory) ? dirname(beside) : dataDirectory);
    replaceFile(beside, text, { uid, gid });
  } catch {
    replaceFile(inside, text);
  }
  removeRewindPipes(dataDirectory);
}

export function clearUnfinished(dataDirectory: string): void {
  removeRewindPipes(dataDirectory);
  for (const path of unfinishedPaths(dataDirectory)) {
    try {
      removeEntry(path);
    } catch {
      truncateSync(path);
      flush(path);
    }
  }
}

/** Null if the data are complete. An unreadable marker still counts as a marker. */
export function readUnfinished(dataDirectory: string): Unfinished | null {
  const path = unfinishedPaths(dataDirectory).find((path) => existsSync(path) && statSync(path).size > 0);
  if (path === undefined) {
    const [epoch] = rewindPipeEpochs(dataDirectory);
    return epoch === undefined ? null : { what: 'rewind', epoch, source: 'unknown', since: 'unknown' };
  }
  try {
    return JSON.parse(readFileSync(path, 'utf8')) as Unfinished;
  } catch {
    return { what: 'copy', source: 'unknown', since: 'unknown' };
  }
}

/** Completes a swap that was interrupted between its two renames. The copy was complete by then. */
export function finishSwap(dataDirectory: string): boolean {
  if (existsSync(dataDirectory)) return false;
  const [copy, old] = [copyFolderOf(dataDirectory), oldFolderOf(dataDirectory)];
  if (!existsSync(old)) return false;
  moveEntry(existsSync(join(copy, 'standby.signal')) ? copy : realpathSync(old), dataDirectory);
  if (isLink(old)) removeEntry(old);
  return true;
}

/**
 * Kills any pg_basebackup, pg_rewind or initdb on this folder, and returns whether there was one. These
 * programs outlive a killed worker, and would write into the new copy.
 */
export function endOrphans(folder: string): boolean {
  if (process.platform !== 'linux') return false;
  let found = false;
  for (const entry of readdirSync('/proc')) {
    if (!/^\d+$/.test(entry)) continue;
    try {
      const words = readFileSync(`/proc/${entry}/cmdline`, 'utf8').split('\0');
      const at = words.indexOf('-D');
      if (
        !/\/(pg_basebackup|pg_rewind|initdb)$/.test(words[0] ?? '') ||
        at < 0 ||
        resolve(words[at + 1] ?? '') !== resolve(folder)
      )
        continue;
      process.kill(Number(entry), 'SIGKILL');
      found = true;
    } catch {
      // The process has exited.
    }
  }
  return found;
}

/**
 * Kills a pg_rewind that has outlived its worker. The data are then half rewound, so the marker is written
 * again if pg_rewind has removed it.
 */
export function endOrphanedRewind(dataDirectory: string): void {
  if (endOrphans(dataDirectory) && readUnfinished(dataDirectory) === null)
    markUnfinished(dataDirectory, { what: 'rewind', source: 'unknown', since: 'unknown' });
}
