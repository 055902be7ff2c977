/**
 * A fresh copy of a server in place of the own data. The copy is made beside the data directory and takes its place
 * only when it is whole; where that is impossible (a mount point, no right on the parent, tablespaces, WAL in another
 * place) it is made in a folder inside, after everything but the configuration was removed.
 */
import { accessSync, constants, existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
// Terabytes are removed without keeping the worker from its other work.
import { rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { targetOf } from '../../postgres/connect.js';
import { messageOf } from '../../text/error-text.js';
import { replaceFile } from '../configuration-change.js';
import { removeStaleLocks } from '../start-traces.js';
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
  /** The configuration and the logs of what is replaced stay. */
  readonly keepConfiguration?: boolean;
  /** Further changes to a copy that is whole, before it takes its place. */
  readonly finish?: (folder: string) => void;
  /** What is replaced is left beside the new data, if it can be. */
  readonly keepOld?: boolean;
  /** Whether the old data may go before the copy is there, where it cannot be made beside them. Default: yes. */
  readonly mayEmpty?: boolean;
}

export interface CopyOutcome {
  readonly how: string;
  /** Where the old data are; null = gone, or there were none. */
  readonly old: string | null;
  /** Why they are still there though nobody asked to keep them. */
  readonly trouble?: string;
}

export const insideCopy = 'pgkeeper-copy';
/** Until a copy inside is whole; the links tell a run that begins again where tablespaces are to be emptied. */
const spared: readonly string[] = ['PG_VERSION', 'pg_tblspc', 'pgkeeper.unfinished'];

interface Preparation {
  readonly where: 'beside' | 'inside';
  readonly tablespaces: readonly string[];
}

/**
 * Throws why there can be no copy, while the server may still run and all of its data are there. What earlier copies have left goes:
 * it takes the room, and would be in the way.
 */
export async function prepareCopy(request: CopyRequest): Promise<Preparation> {
  const { dataDirectory, tablespaces = [] } = request;
  const source = await askSource(request);
  const [beside, old] = [copyFolderOf(dataDirectory), oldFolderOf(dataDirectory)];
  endOrphanedRewind(dataDirectory);
  for (const folder of [beside, join(dataDirectory, insideCopy)]) endOrphans(folder);
  finishSwap(dataDirectory);
  refuseMountsInside(dataDirectory);
  // Half rewound or half copied data are worth nothing, and may make room.
  const isWorthless = readUnfinished(dataDirectory) !== null;
  if (canReplace(dataDirectory)) {
    await rm(beside, { recursive: true, force: true });
    // Where there is nothing else the old data may be all there is, until the copy is whole.
    if (existsSync(join(dataDirectory, 'PG_VERSION'))) await clearOld(request, old);
    const lack = lackOfRoom(dataDirectory, source.bytes);
    if (lack === null) return { where: 'beside', tablespaces };
    if (!isWorthless) throw new Error(lack);
  } else if (request.mayEmpty === false && !isWorthless)
    throw new Error(
      'the old data would have to be removed before the copy begins, and no other node has the data of the master; to do it all the same, stop this worker and run pgkeeper rejoin --copy',
    );
  const mappings = mappingsFor(dataDirectory, source.tablespaces, tablespaces);
  refuseShared(dataDirectory, source.tablespaces, mappings);
  return { where: 'inside', tablespaces: mappings };
}

/** The server must be stopped. On failure the old data directory is as it was, unless the copy had to be made inside. */
export async function copyFrom(request: CopyRequest): Promise<CopyOutcome> {
  const { dataDirectory } = request;
  const { where, tablespaces } = await prepareCopy(request);
  // While the old data still say which ones are theirs.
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
    await rm(old, { recursive: true, force: true });
    if (existsSync(dataDirectory)) renameSync(dataDirectory, old);
    renameSync(beside, dataDirectory);
  } catch (error) {
    await rm(beside, { recursive: true, force: true });
    for (const space of spaces) await emptyFolder(space, new Set());
    throw error;
  }
  clearUnfinished(dataDirectory);
  if (request.keepOld === true && isReplaced) return { how, old: putAway(dataDirectory, old) };
  try {
    await rm(old, { recursive: true, force: true });
    return { how, old: null };
  } catch (error) {
    // The copy is in its place: the next one tries again to remove them.
    return { how, old, trouble: messageOf(error) };
  }
}

/** What a run that was killed has left there may be the data that it was to keep. */
async function clearOld({ dataDirectory, keepOld }: CopyRequest, old: string): Promise<void> {
  if (keepOld === true && existsSync(old)) putAway(dataDirectory, old);
  else await rm(old, { recursive: true, force: true });
}

/** Under a name that no later copy uses. */
function putAway(dataDirectory: string, old: string): string {
  const kept = besideOf(dataDirectory, `old-${new Date().toISOString().replaceAll(/[:.]/g, '-')}`);
  renameSync(old, kept);
  return kept;
}

/** A run that breaks off leaves the mark, and the configuration by which a worker starts and copies again. */
async function copyInside(request: CopyRequest, own: OwnFiles): Promise<CopyOutcome> {
  const { dataDirectory, source } = request;
  const inside = join(dataDirectory, insideCopy);
  const walDirectory = walPlaceOf(dataDirectory);
  // The link to the WAL stays the one it is.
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
  // One after the other: the configuration is there at every moment.
  for (const name of names) {
    await rm(join(dataDirectory, name), { recursive: true, force: true });
    renameSync(join(inside, name), join(dataDirectory, name));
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
  for (const name of own) rmSync(join(folder, name), { force: true });
  request.finish?.(folder);
}

/**
 * A mount point cannot be renamed, a link would be lost, the parent may belong to somebody else; tablespaces and WAL elsewhere are in
 * the way of new ones.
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

/** Places of tablespaces that have nothing in them but what this copy puts there. */
function emptySpaces({ tablespaces }: CopyRequest): readonly string[] {
  return (tablespaces ?? [])
    .map((mapping) => mapping.slice(mapping.indexOf('=/') + 1))
    .filter((space) => !existsSync(space) || readdirSync(space).length === 0);
}

/** `spared`: paths relative to the folder. */
async function emptyFolder(folder: string, spared: ReadonlySet<string>): Promise<void> {
  for (const entry of existsSync(folder) ? readdirSync(folder) : []) {
    // Made by the file system itself, not by the server.
    if (entry === 'lost+found' || spared.has(entry)) continue;
    const within = [...spared].filter((path) => path.startsWith(`${entry}/`));
    if (within.length === 0) await rm(join(folder, entry), { recursive: true, force: true });
    else await emptyFolder(join(folder, entry), new Set(within.map((path) => path.slice(entry.length + 1))));
  }
}
