/**
 * Saves the WAL that only this server has, before its data are rewound or copied. The WAL from the fork with
 * the master's history on is set aside with a description. This is best effort and limited in size: the node
 * rejoins in any case.
 */

import { constants, readdirSync, readFileSync, statSync } from 'node:fs';
// Asynchronous, so that copying a gigabyte does not block the worker.
import { copyFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { formatLsn, type Lsn } from '../../core/formats/lsn.js';
import type { LostWal } from '../../core/model/events.js';
import { messageOf } from '../../text/error-text.js';
import { readControlFile } from '../control-file.js';
import { freeBytes } from '../disk/free-space.js';
import { replaceFile } from '../files/durable.js';
import { flushAsync, removeEntryAsync } from '../files/durable-async.js';
import { makeFolder } from './kept-files.js';
import { type History, ownHistory, partingOf, sourceHistory } from './timelines.js';
import { historyFiles, type Segment, writtenSegments } from './wal-files.js';
import { walContents } from './wal-records.js';

export interface LostWalRequest {
  readonly dataDirectory: string;
  readonly source: string;
  /** The limit for all saved WAL, including that of earlier rejoins. 0 keeps nothing. */
  readonly limitBytes: number;
  /** This server's last timeline has the same number as a timeline of the source, but different WAL. */
  readonly sameNumberTwice: boolean;
}

const noteName = 'lost-wal.json';

/** Returns null if nothing is lost. The server must be stopped, with its crash recovery done. */
export async function setLostWalAside(request: LostWalRequest): Promise<LostWal | null> {
  const { dataDirectory } = request;
  const segments = writtenSegments(dataDirectory);
  const timeline = Math.max(readControlFile(dataDirectory).timeline, segments.at(-1)?.timeline ?? 0);
  const own = ownHistory(dataDirectory, timeline);
  const source = await sourceHistory(request.source);
  if (source.systemIdentifier !== readControlFile(dataDirectory).systemIdentifier) return null;
  const begin = lossBegin(own, source, request.sameNumberTwice);
  if (begin === null) return null;
  let to: Lsn = begin.from;
  let commits: number | null = 0;
  let found = false;
  for (const each of timelinesSince(own, begin.timeline)) {
    // biome-ignore lint/complexity/useMathMinMax: positions are bigint
    const from = each.begin > begin.from ? each.begin : begin.from;
    const contents = await walContents(segments, each.timeline, from);
    if (contents === null) continue;
    found = true;
    if (contents.to > to) to = contents.to;
    commits = contents.commits === null || commits === null ? null : commits + contents.commits;
  }
  if (!found) return null;
  const lost = { from: formatLsn(begin.from), to: formatLsn(to), commits };
  const concerned = segments.filter(
    ({ timeline: on, start, bytes }) =>
      on >= begin.timeline && on <= timeline && start <= to && start + BigInt(bytes) > begin.from,
  );
  const facts = { ...lost, timeline, timelineOfMaster: source.timeline };
  return { ...lost, ...(await keep(request, concerned, facts)) };
}

interface Begin {
  readonly timeline: number;
  readonly from: Lsn;
}

function lossBegin(own: History, source: History, sameNumberTwice: boolean): Begin | null {
  const parting = partingOf(own, source);
  if (parting === null) return null;
  // The fork of two timelines with the same number is unknown, so the whole timeline counts as lost.
  if (sameNumberTwice && parting.timeline === own.timeline)
    return { timeline: own.timeline, from: own.past.at(-1)?.end ?? (0n as Lsn) };
  return parting.end === null ? null : { timeline: parting.timeline, from: parting.end };
}

function timelinesSince(own: History, first: number): readonly { timeline: number; begin: Lsn }[] {
  const all = [...own.past.map(({ timeline }) => timeline), own.timeline];
  return all
    .map((timeline, i) => ({ timeline, begin: own.past[i - 1]?.end ?? (0n as Lsn) }))
    .filter(({ timeline }) => timeline >= first);
}

type Kept = Pick<LostWal, 'folder' | 'why'>;

async function keep(
  { dataDirectory, limitBytes }: LostWalRequest,
  segments: readonly Segment[],
  facts: Readonly<Record<string, string | number | null>>,
): Promise<Kept> {
  if (limitBytes === 0) return { folder: null, why: 'lost_wal_limit is 0' };
  const all = join(dirname(dataDirectory), 'pgkeeper_lost_wal');
  try {
    const known = foldersIn(all).find((folder) => isSame(folder, dataDirectory, facts));
    if (known !== undefined) return { folder: known, why: 'saved by an earlier attempt' };
    const total = segments.reduce((sum, { bytes }) => sum + bytes, 0);
    await freeUpSpace(all, limitBytes - Math.min(total, limitBytes));
    const folder = join(all, new Date().toISOString().replaceAll(':', '-'));
    makeFolder(folder);
    // The rewind and the server need room too.
    const maxBytes = Math.min(limitBytes, ((await freeBytes(folder)) ?? Number.POSITIVE_INFINITY) / 2);
    let bytes = 0;
    let left = 0;
    for (const { path, name, bytes: size } of segments) {
      if (bytes + size > maxBytes) left += 1;
      else {
        await copyInto(folder, path, name);
        bytes += size;
      }
    }
    const timelines = new Set(segments.map(({ timeline }) => timeline));
    for (const path of historyFiles(dataDirectory, timelines)) await copyInto(folder, path, basename(path));
    const note = { dataDirectory, ...facts, segments: segments.length - left, segmentsOverTheLimit: left };
    replaceFile(join(folder, noteName), `${JSON.stringify(note, null, 2)}\n`);
    const bound = maxBytes < limitBytes ? 'half of the free space' : 'lost_wal_limit';
    return { folder, why: left === 0 ? '' : `${left} of ${segments.length} segments were over ${bound}` };
  } catch (error) {
    return { folder: null, why: messageOf(error) };
  }
}

async function copyInto(folder: string, path: string, name: string): Promise<void> {
  const to = join(folder, name);
  // Create the file first, so that it gets the same owner and mode as the others in the folder.
  replaceFile(to, '');
  await copyFile(path, to, constants.COPYFILE_FICLONE);
  await flushAsync(to);
}

/** Oldest first. */
function foldersIn(all: string): readonly string[] {
  makeFolder(all);
  return readdirSync(all)
    .sort()
    .map((name) => join(all, name));
}

/** Does this folder hold what an earlier attempt of the same rejoin saved? */
function isSame(
  folder: string,
  dataDirectory: string,
  facts: Readonly<Record<string, string | number | null>>,
): boolean {
  try {
    const note = JSON.parse(readFileSync(join(folder, noteName), 'utf8')) as Readonly<
      Record<string, unknown>
    >;
    return (
      note['dataDirectory'] === dataDirectory &&
      Object.entries(facts).every(([key, value]) => note[key] === value)
    );
  } catch {
    return false;
  }
}

async function freeUpSpace(all: string, mayStayBytes: number): Promise<void> {
  const sizes = foldersIn(all).map((folder) => ({ folder, bytes: sizeOf(folder) }));
  let sum = sizes.reduce((total, { bytes }) => total + bytes, 0);
  for (const { folder, bytes } of sizes) {
    if (sum <= mayStayBytes) return;
    await removeEntryAsync(folder);
    sum -= bytes;
  }
}

function sizeOf(folder: string): number {
  return readdirSync(folder)
    .filter((name) => name !== noteName)
    .reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
}
