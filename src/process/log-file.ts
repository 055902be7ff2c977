/**
 * The file to which a server's stderr goes, as set by `pg_ctl -l` or pg_ctlcluster. PostgreSQL does not
 * record it, so the worker reads it from /proc while the server runs and keeps it for the next start.
 */

import { existsSync } from 'node:fs';
import { readFile, readlink, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import type { Disk } from './disk/disk.js';
import { replaceFileAsync } from './files/durable-async.js';
import { runningPostmaster } from './postmaster.js';
import { runProgram } from './run-command.js';

const fallbackName = 'pgkeeper-start.log';
const openTimeoutMs = 5000;

interface Remembered {
  /** A base backup copies this record to other nodes. The path shows that it does not apply there. */
  readonly dataDirectory: string;
  readonly logFile: string;
  /** The process id and start time of the postmaster that was seen. */
  readonly postmaster: string;
}

const recordOf = (dataDirectory: string) => join(dataDirectory, 'pgkeeper.stderr');
const readFileOrEmpty = (path: string) => readFile(path, 'utf8').catch(() => '');

async function remembered(dataDirectory: string): Promise<Remembered | null> {
  try {
    const found = JSON.parse(await readFileOrEmpty(recordOf(dataDirectory))) as Remembered;
    return found.dataDirectory === resolve(dataDirectory) && typeof found.logFile === 'string' ? found : null;
  } catch {
    return null;
  }
}

export async function rememberedLogFile(dataDirectory: string): Promise<string | null> {
  return (await remembered(dataDirectory))?.logFile ?? null;
}

/**
 * Records the log file once for each server start, because logrotate may rename it later. With `disk`, a test write
 * comes first.
 */
export async function learnLogFile(dataDirectory: string, disk?: Disk): Promise<void> {
  const running = await runningPostmaster(dataDirectory);
  if (running === null) return;
  const postmaster = `${running.pid} ${running.startedAt}`;
  if ((await remembered(dataDirectory))?.postmaster === postmaster) return;
  const logFile = (await stderrOf(running.pid)) ?? (await stderrOfCollector(running.pid));
  if (logFile === null || basename(logFile) === fallbackName) return;
  const record: Remembered = { dataDirectory: resolve(dataDirectory), logFile, postmaster };
  await disk?.write('data').done;
  await replaceFileAsync(recordOf(dataDirectory), `${JSON.stringify(record)}\n`);
}

/** Null unless it is a regular file. */
async function stderrOf(pid: number): Promise<string | null> {
  try {
    const descriptor = `/proc/${pid}/fd/2`;
    return (await stat(descriptor)).isFile()
      ? (await readlink(descriptor)).replace(/ \(deleted\)$/, '')
      : null;
  } catch {
    return null;
  }
}

/** With logging_collector on, only the collector (the postmaster's first child) has the original stderr. */
async function stderrOfCollector(postmaster: number): Promise<string | null> {
  const [first = ''] = (await readFileOrEmpty(`/proc/${postmaster}/task/${postmaster}/children`)).split(' ');
  return first === '' ? null : stderrOf(Number(first));
}

/** `pgkeeper run` sets this for itself and its children. */
export const followedLogVariable = 'LOG_FOLLOWED_BY_PGKEEPER';

/**
 * The usual file, and that of `pgkeeper run`. The second is a sparse file, whose length grows while the server runs. It
 * lies in a folder that base backups, pg_rewind and pgBackRest do not copy.
 */
export function fallbackLogFiles(dataDirectory: string): readonly [string, string] {
  return [join(dataDirectory, fallbackName), join(dataDirectory, 'pg_stat_tmp', fallbackName)];
}

export function fallbackLogFile(dataDirectory: string): string {
  const [usual, followed] = fallbackLogFiles(dataDirectory);
  return followedLogVariable in process.env && existsSync(dirname(followed)) ? followed : usual;
}

/** The previous log file if the server's user can append to it, or else the fallback. */
export async function logFileForStart(dataDirectory: string): Promise<string> {
  const logFile = await rememberedLogFile(dataDirectory);
  if (logFile === null) return fallbackLogFile(dataDirectory);
  const options = { timeoutMs: openTimeoutMs, asOwnerOf: dataDirectory };
  const { ok } = await runProgram('/bin/sh', ['-c', 'umask 077; : >> "$1"', 'sh', logFile], options);
  return ok ? logFile : fallbackLogFile(dataDirectory);
}
