/**
 * Decides how a copy replaces a data directory, and finds out beforehand whether it can. The old data stay until
 * the copy is complete wherever that is possible. Otherwise every known obstacle is ruled out first.
 */

import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { nearestExisting } from '../disk/free-space.js';
import { isTemporary } from '../files/access.js';
import { describeFailure, runProgram } from '../run-command.js';
import { filesWhere } from '../worker-files.js';
import { askSource, type CopySource, tryStreaming } from './copy-source.js';
import { hasBaseBackup } from './fill-copy.js';
import { type FillOptions, usesCommand } from './fill-options.js';
import {
  bytesAt,
  freeSpaceProblem,
  freeSpaceProblemAfterRemoval,
  freeSpaceProblemInside,
} from './needed-space.js';
import { oddFiles } from './odd-files.js';
import {
  externalWalPath,
  isLink,
  isMountPoint,
  listTablespaces,
  mappingsFor,
  ownParts,
  refuseMountsInside,
  refuseShared,
  tablespacePaths,
} from './outside-paths.js';
import { refuseUnreadableSource } from './source-files.js';
import { nestedPlaces, type OutsideParts, placesOf } from './staging.js';
import { copyFolderOf, mayLieBeside, readUnfinished } from './unfinished-data.js';

/** What becomes of data that cannot start. */
export type DamagedData = 'keep' | 'remove';

/** The copy does not fit beside the old data. */
export class NoSpaceBeside extends Error {}

export interface Replacement extends FillOptions {
  /** Replaced by the copy. May be missing or empty. */
  readonly dataDirectory: string;
  /** May the old data be removed before the copy is complete? Default: yes. */
  readonly mayEmpty?: boolean;
  /** The old data may hold commits that the source lacks, as a former master's do. They never go to make room. */
  readonly hasOwnWal?: boolean;
  /** The old data are damaged, given up, or of an earlier major version, so they may go to make room. */
  readonly isOutdated?: boolean;
  /** No copy follows, so even an empty lost+found stays. */
  readonly isDryRun?: boolean;
  /** The plan from before the server was stopped. The copy does nothing worse, and does not read the source again. */
  readonly earlierPlan?: ReplacementPlan | undefined;
}

export interface ReplacementPlan {
  /** `beside` and `inside` the data directory keep the old data until the copy is complete. `emptied` does not. */
  readonly where: 'beside' | 'inside' | 'emptied';
  /** OLD=NEW */
  readonly tablespaces: readonly string[];
  readonly outside: OutsideParts;
  /** Why data must be removed first. Not set if they stay, or if there are none worth keeping. */
  readonly whyEmptied?: string;
}

const programTimeoutMs = 30_000;

/** Throws the reason why no copy can replace the data. The server may be running, and its data do not change. */
export async function planReplacement(request: Replacement): Promise<ReplacementPlan> {
  const { dataDirectory, tablespaces: given = [] } = request;
  const source = await askSource(request);
  refuseMountsInside(dataDirectory);
  // Half rewound or half copied data are useless, and may be removed to make room.
  const isWorthless = readUnfinished(dataDirectory) !== null;
  const tablespaces = mappingsFor(dataDirectory, source.tablespaces, given);
  const places = tablespacePaths(source.tablespaces, tablespaces);
  const outside = { onSource: source.tablespaces, tablespaces: places, wal: externalWalPath(dataDirectory) };
  const plan = { tablespaces, outside };
  if (canReplace(dataDirectory)) {
    // Only a dry run still sees what an interrupted copy has left.
    const leftoverBytes = await bytesAt(copyFolderOf(dataDirectory));
    const lack = freeSpaceProblem(dataDirectory, source.bytes && source.bytes - leftoverBytes);
    if (lack === null) return { ...plan, where: 'beside' };
    if (!isWorthless && request.isOutdated !== true) throw new NoSpaceBeside(lack);
  }
  nestedPlaces(dataDirectory, outside);
  refuseShared(dataDirectory, source.tablespaces, tablespaces, request.isDryRun);
  await tryStreaming(request);
  if (isWorthless || holdsNoServer(dataDirectory)) return { ...plan, where: 'emptied' };
  await refuseLockedFolders(dataDirectory);
  const isAllInside = places.size === 0 && !hasOutsideParts(dataDirectory);
  const whyEmptied = await whyNotKept(request, source, outside);
  if (isAllInside && whyEmptied === null) return { ...plan, where: 'inside' };
  if (whyEmptied !== null && request.hasOwnWal === true)
    throw new Error(
      `the old data may hold commits that the master lacks, and the copy does not fit beside them: ${whyEmptied}; add space, or save what you need, stop the worker and run pgkeeper rejoin --copy --remove-old`,
    );
  if (request.mayEmpty === false) {
    const risk =
      whyEmptied === null
        ? 'the old data lie in several directories, which cannot be replaced in one step'
        : `the old data would have to be removed before the copy begins (${whyEmptied})`;
    throw new Error(
      `${risk}, and no other node has the data of the master; to copy anyway, stop this worker and run pgkeeper rejoin --copy`,
    );
  }
  await refuseUnfitPaths(dataDirectory, source, places);
  const { earlierPlan, isOutdated, isDryRun } = request;
  if (whyEmptied !== null && earlierPlan !== undefined && earlierPlan.where !== 'emptied')
    throw new Error(`the old data can no longer stay during the copy: ${whyEmptied}`);
  // Without a fallback, clone_command does not use pg_basebackup.
  if (earlierPlan === undefined && (!usesCommand(request) || request.command?.onFailure !== undefined)) {
    await refuseUnfitProgram(request, source);
    if (isDryRun !== true && whyEmptied !== null) await refuseUnreadableSource(request, source.major, 'full');
    else if (isOutdated === true) await refuseUnreadableSource(request, source.major, 'quick');
  }
  return whyEmptied === null ? { ...plan, where: 'inside' } : { ...plan, where: 'emptied', whyEmptied };
}

/** Null if the old data can stay while the copy is made inside their directories. */
async function whyNotKept(
  request: Replacement,
  source: CopySource,
  outside: OutsideParts,
): Promise<string | null> {
  if (usesCommand(request) && placesOf(outside).length > 0)
    return `clone_command may restore files straight into ${placesOf(outside).join(' and ')}`;
  const needs = [...outside.tablespaces].map(
    ([oid, path]) => [path, source.tablespaceBytes.get(oid) ?? null] as const,
  );
  return freeSpaceProblemInside([[request.dataDirectory, source.bytes], ...needs], outside.wal);
}

/** lost+found belongs to the file system, not to the server. */
export function listContents(folder: string): readonly string[] {
  return existsSync(folder) ? readdirSync(folder).filter((name) => name !== 'lost+found') : [];
}

/** What a running worker writes again after an operator has emptied its data directory. */
const writtenAgain: readonly string[] = [
  ...filesWhere('emptyCheck', 'ignore'),
  'pgsql_tmp',
  'pg_stat_tmp',
  'standby.signal',
  'postgresql.auto.conf',
];

/** True if the directory is missing or empty, or has only such files. */
export function holdsNoServer(dataDirectory: string): boolean {
  return listContents(dataDirectory).every((name) => writtenAgain.includes(name) || isTemporary(name));
}

/**
 * Can a copy be swapped in by renaming? A mount point cannot be renamed, a symlink would be lost, and the
 * parent may belong to another user. Tablespaces and WAL on other paths occupy the folders that the copy
 * needs.
 */
export function canReplace(dataDirectory: string): boolean {
  const parent = dirname(resolve(dataDirectory));
  try {
    accessSync(parent, constants.W_OK);
    if (!mayLieBeside(dataDirectory) || isMountPoint(dataDirectory)) return false;
    return !isLink(dataDirectory) && !hasOutsideParts(dataDirectory);
  } catch {
    return false;
  }
}

export function hasOutsideParts(dataDirectory: string): boolean {
  return externalWalPath(dataDirectory) !== null || listTablespaces(dataDirectory).length > 0;
}

/** The removal would stop halfway at a folder of another user. */
async function refuseLockedFolders(dataDirectory: string): Promise<void> {
  if (process.geteuid?.() === 0) return;
  for (const { path, kind, stats, isForeign } of await oddFiles(dataDirectory)) {
    const isOfWalDisk = path === 'pg_wal/lost+found' && externalWalPath(dataDirectory) !== null;
    const isSpared = path === 'lost+found' || isOfWalDisk || /^pg_tblspc\/\d+(\/(?!PG_)|$)/.test(path);
    if (isSpared || !isForeign || !stats.isDirectory() || kind === 'link') continue;
    const folder = join(dataDirectory, path);
    const isEmpty = await readdir(folder).then(
      (names) => names.length === 0,
      () => false,
    );
    if (!isEmpty)
      throw new Error(
        `the server's user may not remove what is in ${folder}; move it out of the data directory, or give it to that user`,
      );
  }
}

/** `places`: the local folder of each tablespace of the source, by oid. */
async function refuseUnfitPaths(
  dataDirectory: string,
  source: CopySource,
  places: ReadonlyMap<string, string>,
): Promise<void> {
  for (const path of [...places.values(), externalWalPath(dataDirectory) ?? dataDirectory]) {
    const options = { timeoutMs: programTimeoutMs, asOwnerOf: dataDirectory };
    const test = ['-c', 'test -d "$0" && test -w "$0"', nearestExisting(path)];
    if (!(await runProgram('sh', test, options)).ok)
      throw new Error(
        `the copy needs the directory ${path}, and the server's user may not write there; create it for that user`,
      );
  }
  const needs = [...places].map(([oid, path]) => [path, source.tablespaceBytes.get(oid) ?? 0] as const);
  const removed = [dataDirectory, ...ownParts(dataDirectory)];
  const lack = await freeSpaceProblemAfterRemoval([[dataDirectory, source.bytes ?? 0], ...needs], removed);
  if (lack !== null) throw new Error(lack);
}

async function refuseUnfitProgram(
  { binDirectory, dataDirectory }: Replacement,
  { major }: CopySource,
): Promise<void> {
  if (!hasBaseBackup(binDirectory)) return;
  const program = join(binDirectory, 'pg_basebackup');
  const result = await runProgram(program, ['--version'], {
    timeoutMs: programTimeoutMs,
    asOwnerOf: dataDirectory,
  });
  if (!result.ok) throw new Error(describeFailure(program, result, programTimeoutMs));
  const own = Number(/\(PostgreSQL\) (\d+)/.exec(result.output)?.[1]);
  if (own < major) throw new Error(`${program} is of PostgreSQL ${own}, and the source runs ${major}`);
}
