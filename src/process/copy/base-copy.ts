/**
 * Replaces the local data by a fresh copy of another server. The copy is made beside the data directory and
 * swapped in only when it is complete.
 *
 * That is impossible with a mount point, an unwritable parent, tablespaces, or WAL on another path. Then the
 * copy is made in a folder inside each place. replacement.ts decides whether the old data must be removed first.
 */

import { existsSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseTarget } from '../../postgres/client/connect.js';
import { messageOf } from '../../text/error-text.js';
import { moveEntry, removeEntry, replaceFile } from '../files/durable.js';
import { removeEntryAsync } from '../files/durable-async.js';
import { removeStaleLocks } from '../start-traces.js';
import { filesWhere } from '../worker-files.js';
import { endCloneCommand } from './clone-command.js';
import { fillCopy } from './fill-copy.js';
import { usesCommand } from './fill-options.js';
import {
  type KeptFiles,
  makeFolder,
  removeOtherKeys,
  replaceByLink,
  restoreConfiguration,
  saveConfiguration,
} from './kept-files.js';
import { insideCopyFolders, isLink, removeOwnParts } from './outside-paths.js';
import { moveOwnFilesBack, removeLogs, shareLogs } from './own-files.js';
import { type LogPaths, listLogs, logPaths } from './own-logs.js';
import {
  holdsNoServer,
  listContents,
  planReplacement,
  type Replacement,
  type ReplacementPlan,
} from './replacement.js';
import { discardInnerCopy } from './restore-copy.js';
import { linkToPlaces, moveToPlaces, nestedPlaces, removeStaged, stagedOptions } from './staging.js';
import {
  clearUnfinished,
  copyFolderOf,
  endOrphanedRewind,
  endOrphans,
  finishSwap,
  insideCopy,
  markUnfinished,
  newSetAsideName,
  oldFolderOf,
} from './unfinished-data.js';
import { unlockFiles } from './unlock-files.js';

export interface CopyRequest extends Replacement {
  /** Keeps the configuration and the logs of the old data directory. */
  readonly keepConfiguration?: boolean;
  /** Makes further changes to the complete copy, before it is swapped in. */
  readonly finish?: (folder: string) => void;
  /** Keeps the old data beside the new data, if possible. */
  readonly keepOld?: boolean;
  /** The source's epoch, for the marker of unfinished data. */
  readonly epoch?: number;
}

export interface CopyOutcome {
  readonly how: string;
  /** Where the old data are. Null if they were removed, or if there were none. */
  readonly old: string | null;
  /** Why the old data could not be removed. */
  readonly trouble?: string;
}

/** Kept until a copy inside is complete. The links in pg_tblspc tell a retry which tablespaces to empty. */
const spared: readonly string[] = ['PG_VERSION', 'pg_tblspc', 'pgkeeper.unfinished'];

/**
 * Throws if no copy can be made, while the server may still be running and its data are intact. Removes the
 * leftovers of earlier copies, which take up space and would be in the way.
 */
export async function prepareCopy(request: CopyRequest): Promise<ReplacementPlan> {
  const { dataDirectory } = request;
  const folders = [copyFolderOf(dataDirectory), join(dataDirectory, insideCopy)];
  endOrphanedRewind(dataDirectory);
  for (const folder of folders) {
    endOrphans(folder);
    await endCloneCommand(folder);
  }
  finishSwap(dataDirectory);
  await discardInnerCopy(dataDirectory);
  for (const folder of [copyFolderOf(dataDirectory), ...insideCopyFolders(dataDirectory)])
    if (existsSync(folder)) await removeEntryAsync(folder);
  // If the data directory is empty, the old folder may hold the only data. Keep it until the copy is done.
  if (existsSync(join(dataDirectory, 'PG_VERSION'))) await clearOld(request);
  return planReplacement(request);
}

/**
 * The server must be stopped. A failure leaves the old data intact, unless they had to be removed first.
 */
export async function copyFrom(request: CopyRequest): Promise<CopyOutcome> {
  const { dataDirectory } = request;
  const plan = await prepareCopy(request);
  // Do this while the old postmaster.pid still shows which lock files are this server's.
  removeStaleLocks(dataDirectory);
  const planned = { ...request, tablespaces: plan.tablespaces };
  const copy = (own: OwnFiles): Promise<CopyOutcome> =>
    plan.where === 'beside' ? copyBeside(planned, own) : copyInside(planned, own, plan);
  if (request.keepConfiguration === false || !existsSync(dataDirectory))
    return copy({ kept: new Map(), logs: null });
  await moveOwnFilesBack(dataDirectory);
  const { relock } = await unlockFiles(dataDirectory);
  try {
    const own = { kept: saveConfiguration(dataDirectory), logs: await logPaths(dataDirectory) };
    return await copy(own);
  } finally {
    await relock();
  }
}

/** What the copy takes over from the data directory that it replaces. */
interface OwnFiles {
  readonly kept: KeptFiles;
  readonly logs: LogPaths | null;
}

async function copyBeside(request: CopyRequest, own: OwnFiles): Promise<CopyOutcome> {
  const { dataDirectory } = request;
  const spaces = emptySpaces(request);
  const [beside, old] = [copyFolderOf(dataDirectory), oldFolderOf(dataDirectory)];
  const keepsOld = request.keepOld === true && !holdsNoServer(dataDirectory);
  let kept: string | null = null;
  let how: string;
  makeFolder(beside);
  try {
    how = await fillCopy(request, beside);
    await finish(request, beside, own);
    await clearOld(request);
    if (keepsOld) {
      // Data to keep get their lasting name at once. The old folder, which a later copy removes, is only a link.
      kept = newSetAsideName(dataDirectory);
      replaceByLink(old, basename(kept));
    }
    if (existsSync(dataDirectory)) moveEntry(dataDirectory, kept ?? old);
    moveEntry(beside, dataDirectory);
  } catch (error) {
    await removeEntryAsync(beside);
    finishSwap(dataDirectory);
    for (const space of spaces) await emptyFolder(space, new Set());
    throw error;
  }
  clearUnfinished(dataDirectory);
  try {
    await removeEntryAsync(old);
    return { how, old: kept };
  } catch (error) {
    // The copy is in place. The next copy tries again to remove the old data.
    return { how, old: kept ?? old, trouble: messageOf(error) };
  }
}

/** Clears the old folder left by a killed run. With `keepOld` it is renamed: it may hold the data to keep. */
async function clearOld({ dataDirectory, keepOld }: CopyRequest): Promise<void> {
  const old = oldFolderOf(dataDirectory);
  if (keepOld === true && !isLink(old) && listContents(old).length > 0)
    moveEntry(old, newSetAsideName(dataDirectory));
  else await removeEntryAsync(old);
}

/**
 * A run that is interrupted after the first removal leaves the marker file and the configuration, so a worker can
 * start and copy again.
 */
async function copyInside(
  request: CopyRequest,
  own: OwnFiles,
  { where, outside }: ReplacementPlan,
): Promise<CopyOutcome> {
  const { dataDirectory, source } = request;
  const inside = join(dataDirectory, insideCopy);
  const emptiesFirst = where === 'emptied';
  // An existing pg_wal symlink is kept.
  const links = [...(outside.wal === null ? [] : ['pg_wal']), ...nestedPlaces(dataDirectory, outside)];
  // clone_command knows only the final places.
  const isStaged = !usesCommand(request);
  const places = isStaged
    ? stagedOptions(outside)
    : outside.wal === null
      ? {}
      : { walDirectory: outside.wal };
  const { host, port } = parseTarget(source);
  const mark = (): void =>
    markUnfinished(dataDirectory, {
      what: 'copy',
      epoch: request.epoch ?? 0,
      source: `${host}:${port}`,
      since: new Date().toISOString(),
    });
  if (emptiesFirst) {
    mark();
    await removeOwnParts(dataDirectory);
    const logs = own.logs === null ? [] : listLogs(dataDirectory, own.logs);
    await emptyFolder(dataDirectory, new Set([...own.kept.keys(), ...logs, ...spared, ...links]));
  }
  let how: string;
  await removeStaged(outside);
  makeFolder(inside);
  try {
    if (places.walDirectory !== undefined) makeFolder(places.walDirectory);
    how = await fillCopy({ ...request, ...places }, inside);
    await finish(request, inside, own);
    if (isStaged) linkToPlaces(inside, outside);
  } catch (error) {
    await removeStaged(outside);
    if (!emptiesFirst) await removeEntryAsync(inside);
    throw error;
  }
  if (!emptiesFirst) {
    mark();
    await removeOwnParts(dataDirectory);
  }
  const names = listContents(inside).filter((name) => !links.includes(name));
  // Move one entry at a time, so that the configuration stays in place throughout.
  for (const name of names) {
    await removeEntryAsync(join(dataDirectory, name));
    moveEntry(join(inside, name), join(dataDirectory, name));
  }
  // The new links are in place now, so a retry recognises these files as this server's.
  await moveToPlaces(outside);
  await emptyFolder(dataDirectory, new Set([...names, ...links, 'pgkeeper.unfinished']));
  clearUnfinished(dataDirectory);
  return { how, old: null };
}

/** From here on the copy can only start as a standby. */
async function finish(request: CopyRequest, folder: string, { kept, logs }: OwnFiles): Promise<void> {
  await removeLogs(folder, await logPaths(folder));
  if (logs !== null) await shareLogs(request.dataDirectory, folder, logs);
  restoreConfiguration(folder, kept);
  if (kept.size > 0) removeOtherKeys(folder, kept);
  replaceFile(join(folder, 'standby.signal'), '');
  const own = ['recovery.signal', 'postmaster.pid', 'backup_manifest', ...filesWhere('afterCopy', 'remove')];
  for (const name of own) removeEntry(join(folder, name));
  request.finish?.(folder);
}

/** The tablespace folders that are empty or missing now, and so will hold only what this copy writes. */
function emptySpaces({ tablespaces }: CopyRequest): readonly string[] {
  return (tablespaces ?? [])
    .map((mapping) => mapping.slice(mapping.indexOf('=/') + 1))
    .filter((space) => !existsSync(space) || readdirSync(space).length === 0);
}

/** `spared`: paths relative to the folder. */
async function emptyFolder(folder: string, spared: ReadonlySet<string>): Promise<void> {
  for (const entry of existsSync(folder) ? readdirSync(folder) : []) {
    // lost+found belongs to the file system, not to the server.
    if (entry === 'lost+found' || spared.has(entry)) continue;
    const within = [...spared].filter((path) => path.startsWith(`${entry}/`));
    if (within.length === 0) await removeEntryAsync(join(folder, entry));
    else await emptyFolder(join(folder, entry), new Set(within.map((path) => path.slice(entry.length + 1))));
  }
}
