/**
 * Archives the WAL that a former master left pending. A new master does not archive what it received as a
 * standby, so without this the archive has a gap before the fork.
 *
 * Only segments that end at or before the fork are archived. The segment with the fork also holds WAL that
 * the cluster has discarded, and recovery could replay that. The new timeline's first segment has its valid
 * part.
 */
import { open, rm, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { PastTimeline } from '../../core/formats/timeline-history.js';
import type { Note } from '../../core/model/reasons.js';
import { formatOfPage } from '../../postgres/voting/wal-page.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { findSideFolder } from '../copy/side-folder.js';
import { segmentStart } from '../copy/wal-files.js';
import { readDataMajor } from '../data-version.js';
import { describeFailure } from '../run-command.js';
import { type ArchiveSettings, runArchiveCommand } from './archive-command.js';
import {
  forgetPending,
  holdPendingFiles,
  makeStatusFolder,
  markArchived,
  markReported,
  type PendingFile,
  pendingFiles,
  removeStatusFolder,
} from './pending-wal.js';
import { pgBackRestCallOf } from './pgbackrest-call.js';

export interface ArchiveRequest {
  readonly dataDirectory: string;
  readonly settings: ArchiveSettings;
  readonly environment: Readonly<Record<string, string>>;
  /** The master's past timelines, each with the position up to which this node shares it. */
  readonly shared: readonly PastTimeline[];
  readonly systemIdentifier: string;
  readonly segmentBytes: number;
  readonly isRunning: boolean;
  /** The server's archiver is running and handles the .ready files. */
  readonly hasArchiver: boolean;
  /** The limit for one run of archive_command. */
  readonly timeoutMs: number;
  /** The space allowed for copies of files that could not be archived. */
  readonly limitBytes: number;
  readonly signal?: AbortSignal;
  readonly onNote: (note: Note) => void;
}

/** A symlink in the data directory to the side folder, whose path may need quotes that the command lacks. */
const linkName = 'pgkeeper.pending';
const retryPauseMs = 1000;
/** A single failure does not end the run: that file may be in the archive already. */
const failuresInRow = 2;

/** Returns how many files are left for a later try. */
export async function archivePending(request: ArchiveRequest): Promise<number> {
  const { dataDirectory } = request;
  const files = await filesToArchive(request);
  if (files.length === 0) return 0;
  const { archived, failure } = await archiveFiles(request, files);
  if (archived.length > 0) {
    const details = { count: archived.length, segments: formatRanges(archived, request.segmentBytes) };
    request.onNote({ code: 'wal-archived', details });
  }
  const left = without(files, archived);
  if (left.length === 0 || request.signal?.aborted === true) return left.length;
  const names = new Set(left.map(({ name }) => name));
  await holdPendingFiles(dataDirectory, request.limitBytes, (name) => names.has(name)).catch(() => undefined);
  const now = (await pendingFiles(dataDirectory)).filter(({ name }) => names.has(name));
  await reportGap(request, now, failure);
  let retriable = 0;
  for (const file of now) {
    if ((await pathOf(request, file)) === null) await forgetPending(dataDirectory, file.name);
    else {
      retriable += 1;
      if (!file.wasReported) await markReported(dataDirectory, file.name).catch(() => undefined);
    }
  }
  return retriable;
}

async function filesToArchive(request: ArchiveRequest): Promise<readonly PendingFile[]> {
  const files: PendingFile[] = [];
  for (const file of await pendingFiles(request.dataDirectory)) {
    // A reported file may have been through a rewind, after which its .done is that of the source.
    const isServersJob =
      file.status === 'done' ? !file.wasReported : file.status === 'ready' && request.hasArchiver;
    if (!isServersJob && isShared(request, file.name)) files.push(file);
    else await forgetPending(request.dataDirectory, file.name);
  }
  return files;
}

function isShared({ shared, segmentBytes }: ArchiveRequest, name: string): boolean {
  const end = shared.find(({ timeline }) => timeline === Number.parseInt(name.slice(0, 8), 16))?.end;
  if (end === undefined) return false;
  return name.endsWith('.history') || segmentStart(name, segmentBytes) + BigInt(segmentBytes) <= end;
}

interface Outcome {
  readonly archived: readonly string[];
  /** Why the others were not archived. */
  readonly failure: string;
}

async function archiveFiles(request: ArchiveRequest, files: readonly PendingFile[]): Promise<Outcome> {
  const { dataDirectory, settings } = request;
  if (settings.library !== '')
    return { archived: [], failure: 'archive_library is set, and only a master can run it' };
  if (settings.command === '') return { archived: [], failure: 'archive_command is empty' };
  const link = join(dataDirectory, linkName);
  const folder = await findSideFolder(dataDirectory, 'pending-wal');
  try {
    await rm(link, { force: true });
    if (folder !== null) {
      await symlink(folder, link);
      await makeStatusFolder(folder);
    }
    const began = performance.now();
    const first = await tryEach(request, files);
    const left = without(files, first.archived);
    if (left.length === 0 || performance.now() - began >= request.timeoutMs / 2) return first;
    await delay(retryPauseMs);
    const second = await tryEach(request, left);
    return { archived: [...first.archived, ...second.archived].sort(), failure: second.failure };
  } finally {
    await rm(link, { force: true });
    if (folder !== null) await removeStatusFolder(folder);
  }
}

/** Archives the files in order, and stops when the archive keeps failing. */
async function tryEach(request: ArchiveRequest, files: readonly PendingFile[]): Promise<Outcome> {
  const { dataDirectory, settings, environment, timeoutMs, signal } = request;
  const options = { timeoutMs, environment, ...(signal === undefined ? {} : { signal }) };
  const archived: string[] = [];
  let failure = 'they were removed from pg_wal before they could be archived';
  let failures = 0;
  for (const file of files) {
    if (signal?.aborted === true || failures >= failuresInRow) break;
    const { name } = file;
    const path = await pathOf(request, file);
    if (path === null) continue;
    const result = await runArchiveCommand(dataDirectory, settings.command, { name, path }, options);
    if (result.ok) {
      await markArchived(dataDirectory, name);
      await forgetPending(dataDirectory, name);
      archived.push(name);
      failures = 0;
    } else {
      failure = maskedMessageOf(describeFailure('archive_command failed', result, timeoutMs));
      failures += result.timedOut ? failuresInRow : 1;
    }
  }
  return { archived, failure };
}

/** Where the file is, relative to the data directory. Null if it is gone. */
async function pathOf(request: ArchiveRequest, { name, hasCopy }: PendingFile): Promise<string | null> {
  const folder = hasCopy ? await findSideFolder(request.dataDirectory, 'pending-wal') : null;
  const inWal = join('pg_wal', name);
  const isInWal = await isIntact(request, join(request.dataDirectory, inWal), name);
  // Prefer pg_wal, which commands expect. A running server may recycle the file there at any time, though.
  if (isInWal && !request.isRunning) return inWal;
  if (folder !== null && (await isIntact(request, join(folder, name), name))) return join(linkName, name);
  return isInWal ? inWal : null;
}

/** The first page of a segment has the system identifier at byte 24. */
export async function isIntact(
  request: Pick<ArchiveRequest, 'dataDirectory' | 'segmentBytes' | 'systemIdentifier'>,
  path: string,
  name: string,
): Promise<boolean> {
  const file = await open(path).catch(() => null);
  if (file === null) return false;
  try {
    if (name.endsWith('.history')) return true;
    const { buffer } = await file.read(Buffer.alloc(32), 0, 32, 0);
    return (
      (await file.stat()).size === request.segmentBytes &&
      formatOfPage(buffer, segmentStart(name, request.segmentBytes), readDataMajor(request.dataDirectory)) !==
        null &&
      BigInt.asUintN(64, BigInt(request.systemIdentifier)) === buffer.readBigUInt64LE(24)
    );
  } finally {
    await file.close();
  }
}

async function reportGap(
  request: ArchiveRequest,
  left: readonly PendingFile[],
  failure: string,
): Promise<void> {
  const news = left.filter(({ wasReported }) => !wasReported);
  // The master compares pgBackRest's archive with its WAL, and may have pushed its own copies already.
  const { command, library } = request.settings;
  if (news.length === 0 || (library === '' && pgBackRestCallOf(command) !== null)) return;
  const copies = news.filter(({ hasCopy }) => hasCopy).length;
  const folder = await findSideFolder(request.dataDirectory, 'pending-wal');
  const kept = copies === 0 ? 'no copy is kept' : `${copies} of ${news.length} are kept in ${folder}`;
  const names = news.map(({ name }) => name);
  const details = { segments: formatRanges(names, request.segmentBytes), why: `${failure} (${kept})` };
  request.onNote({ code: 'archive-gap', details });
}

const maxListed = 5;

/** A few names are listed. More are shown as ranges: "A to F, H". */
export function formatRanges(names: readonly string[], segmentBytes: number): string {
  if (names.length <= maxListed) return names.join(', ');
  const follows = (name = '', before = '') =>
    name.length === 24 &&
    before.length === 24 &&
    segmentStart(name, segmentBytes) === segmentStart(before, segmentBytes) + BigInt(segmentBytes);
  return names
    .map((name, i) => {
      if (!follows(name, names[i - 1])) return `${i === 0 ? '' : ', '}${name}`;
      return follows(names[i + 1], name) ? '' : ` to ${name}`;
    })
    .join('');
}

function without<T extends { readonly name: string }>(
  files: readonly T[],
  names: readonly string[],
): readonly T[] {
  const known = new Set(names);
  return files.filter(({ name }) => !known.has(name));
}
