/**
 * Replaces the local data by a fresh copy of another server. The copy is made beside the data directory and
 * swapped in only when it is complete.
 *
 * That is impossible with a mount point, an unwritable parent, tablespaces, or WAL on another path. Then
 * everything but the configuration is removed first, and the copy is made in a folder inside.
 */

import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { targetOf } from '../../postgres/client/connect.js';
import { messageOf } from '../../text/error-text.js';
import { moveEntry, removeEntry, replaceFile } from '../files/durable.js';
import { removeEntryAsync } from '../files/durable-async.js';
import { removeStaleLocks } from '../start-traces.js';
import { endCloneCommand } from './clone-command.js';
import { askSource, tryStreaming } from './copy-source.js';
import { fillCopy } from './fill-copy.js';
import type { FillOptions } from './fill-options.js';
import {
  type KeptFiles,
  makeFolder,
  removeOtherKeys,
  restoreConfiguration,
  saveConfiguration,
} from './kept-files.js';
import {
  isLink,
  isMountPoint,
  mappingsFor,
  refuseMountsInside,
  refuseShared,
  removeOwnParts,
  tablespacesOf,
  walPlaceOf,
} from './outside-places.js';
import { moveOwnFilesBack, removeLogs, shareLogs } from './own-files.js';
import { type LogPlaces, logPlaces, logsIn } from './own-logs.js';
import { lackOfRoom } from './room.js';
import {
  besideOf,
  clearUnfinished,
  copyFolderOf,
  endOrphanedRewind,
  endOrphans,
  finishSwap,
  markUnfinished,
  mayLieBeside,
  oldFolderOf,
  readUnfinished,
} from './unfinished-data.js';
import { unlockFiles } from './unlock-files.js';

export interface CopyRequest extends FillOptions {
  /** Replaced by the copy. May be missing or empty. */
  readonly dataDirectory: string;
  /** Keeps the configuration and the logs of the old data directory. */
  readonly keepConfiguration?: boolean;
  /** Makes further changes to the complete copy, before it is swapped in. */
  readonly finish?: (folder: string) => void;
  /** Keeps the old data beside the new data, if possible. */
  readonly keepOld?: boolean;
  /** May the old data be removed first, if the copy cannot be made beside them? Default: yes. */
  readonly mayEmpty?: boolean;
}

export interface CopyOutcome {
  readonly how: string;
  /** Where the old data are. Null if they were removed, or if there were none. */
  readonly old: string | null;
  /** Why the old data could not be removed. */
  readonly trouble?: string;
}

export const insideCopy = 'pgkeeper-copy';
/** Kept until a copy inside is complete. The links in pg_tblspc tell a retry which tablespaces to empty. */
const spared: readonly string[] = ['PG_VERSION', 'pg_tblspc', 'pgkeeper.unfinished'];

interface Preparation {
  readonly where: 'beside' | 'inside';
  readonly tablespaces: readonly string[];
}

/**
 * Throws if no copy can be made, while the server may still be running and its data are intact. Removes the
 * leftovers of earlier copies, which take up space and would be in the way.
 */
export async function prepareCopy(request: CopyRequest): Promise<Preparation> {
  const { dataDirectory, tablespaces = [] } = request;
  const source = await askSource(request);
  const [beside, old] = [copyFolderOf(dataDirectory), oldFolderOf(dataDirectory)];
  endOrphanedRewind(dataDirectory);
  for (const folder of [beside, join(dataDirectory, insideCopy)]) {
    endOrphans(folder);
    await endCloneCommand(folder);
  }
  finishSwap(dataDirectory);
  refuseMountsInside(dataDirectory);
  // Half rewound or half copied data are useless, and may be removed to make room.
  const isWorthless = readUnfinished(dataDirectory) !== null;
  if (canReplace(dataDirectory)) {
    await removeEntryAsync(beside);
    // If the data directory is empty, the old folder may hold the only data. Keep it until the copy is done.
    if (existsSync(join(dataDirectory, 'PG_VERSION'))) await clearOld(request, old);
    const lack = lackOfRoom(dataDirectory, source.bytes);
    if (lack === null) return { where: 'beside', tablespaces };
    if (!isWorthless) throw new Error(lack);
  } else if (request.mayEmpty === false && !isWorthless)
    throw new Error(
      'the old data would have to be removed before the copy begins, and no other node has the data of the master; to copy anyway, stop this worker and run pgkeeper rejoin --copy',
    );
  const mappings = mappingsFor(dataDirectory, source.tablespaces, tablespaces);
  refuseShared(dataDirectory, source.tablespaces, mappings);
  return { where: 'inside', tablespaces: mappings };
}

/**
 * The server must be stopped. A failure leaves the old data intact, unless the copy had to be made inside.
 */
export async function copyFrom(request: CopyRequest): Promise<CopyOutcome> {
  const { dataDirectory } = request;
  const { where, tablespaces } = await prepareCopy(request);
  // Do this while the old postmaster.pid still shows which lock files are this server's.
  removeStaleLocks(dataDirectory);
  const copy = where === 'beside' ? copyBeside : copyInside;
  if (request.keepConfiguration === false || !existsSync(dataDirectory))
    return copy({ ...request, tablespaces }, { kept: new Map(), logs: null });
  await moveOwnFilesBack(dataDirectory);
  const { relock } = await unlockFiles(dataDirectory);
  try {
    const own = { kept: saveConfiguration(dataDirectory), logs: await logPlaces(dataDirectory) };
    return await copy({ ...request, tablespaces }, own);
  } finally {
    await relock();
  }
}

/** What the copy takes over from the data directory that it replaces. */
interface OwnFiles {
  readonly kept: KeptFiles;
  readonly logs: LogPlaces | null;
}

async function copyBeside(request: CopyRequest, own: OwnFiles): Promise<CopyOutcome> {
  const { dataDirectory } = request;
  const spaces = emptySpaces(request);
  const [beside, old] = [copyFolderOf(dataDirectory), oldFolderOf(dataDirectory)];
  const isReplaced = existsSync(dataDirectory) && readdirSync(dataDirectory).length > 0;
  let how: string;
  makeFolder(beside);
  try {
    how = await fillCopy(request, beside);
    await finish(request, beside, own);
    await removeEntryAsync(old);
    if (existsSync(dataDirectory)) moveEntry(dataDirectory, old);
    moveEntry(beside, dataDirectory);
  } catch (error) {
    await removeEntryAsync(beside);
    for (const space of spaces) await emptyFolder(space, new Set());
    throw error;
  }
  clearUnfinished(dataDirectory);
  if (request.keepOld === true && isReplaced) return { how, old: putAway(dataDirectory, old) };
  try {
    await removeEntryAsync(old);
    return { how, old: null };
  } catch (error) {
    // The copy is in place. The next copy tries again to remove the old data.
    return { how, old, trouble: messageOf(error) };
  }
}

/** Clears the old folder left by a killed run. With `keepOld` it is renamed: it may hold the data to keep. */
async function clearOld({ dataDirectory, keepOld }: CopyRequest, old: string): Promise<void> {
  if (keepOld === true && existsSync(old)) putAway(dataDirectory, old);
  else await removeEntryAsync(old);
}

/** Renames the old data to a name that no later copy uses. */
function putAway(dataDirectory: string, old: string): string {
  const kept = besideOf(dataDirectory, `old-${new Date().toISOString().replaceAll(/[:.]/g, '-')}`);
  moveEntry(old, kept);
  return kept;
}

/** An interrupted run leaves the marker file and the configuration, so a worker can start and copy again. */
async function copyInside(request: CopyRequest, own: OwnFiles): Promise<CopyOutcome> {
  const { dataDirectory, source } = request;
  const inside = join(dataDirectory, insideCopy);
  const walDirectory = walPlaceOf(dataDirectory);
  // An existing pg_wal symlink is kept.
  const links = walDirectory === null ? [] : ['pg_wal'];
  await tryStreaming(request);
  const { host, port } = targetOf(source);
  markUnfinished(dataDirectory, {
    what: 'copy',
    source: `${host}:${port}`,
    since: new Date().toISOString(),
  });
  await removeOwnParts(dataDirectory);
  const logs = own.logs === null ? [] : logsIn(dataDirectory, own.logs);
  await emptyFolder(dataDirectory, new Set([...own.kept.keys(), ...logs, ...spared, ...links]));
  makeFolder(inside);
  const how = await fillCopy({ ...request, ...(walDirectory === null ? {} : { walDirectory }) }, inside);
  await finish(request, inside, own);
  const names = readdirSync(inside).filter((name) => !links.includes(name));
  // Move one entry at a time, so that the configuration stays in place throughout.
  for (const name of names) {
    await removeEntryAsync(join(dataDirectory, name));
    moveEntry(join(inside, name), join(dataDirectory, name));
  }
  await emptyFolder(dataDirectory, new Set([...names, ...links, 'pgkeeper.unfinished']));
  clearUnfinished(dataDirectory);
  return { how, old: null };
}

/** From here on the copy can only start as a standby. */
async function finish(request: CopyRequest, folder: string, { kept, logs }: OwnFiles): Promise<void> {
  await removeLogs(folder, await logPlaces(folder));
  if (logs !== null) await shareLogs(request.dataDirectory, folder, logs);
  restoreConfiguration(folder, kept);
  if (kept.size > 0) removeOtherKeys(folder, kept);
  replaceFile(join(folder, 'standby.signal'), '');
  const own = ['recovery.signal', 'postmaster.pid', 'backup_manifest', 'pgkeeper.unfinished'];
  for (const name of own) removeEntry(join(folder, name));
  request.finish?.(folder);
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
    if (isLink(dataDirectory) || walPlaceOf(dataDirectory) !== null) return false;
    return tablespacesOf(dataDirectory).length === 0;
  } catch {
    return false;
  }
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
