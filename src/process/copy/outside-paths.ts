/**
 * Handles the folders outside the data directory that hold parts of a server: tablespaces, and WAL if pg_wal
 * is a symlink. Other servers may share these folders, so only this server's files are touched.
 */
import { existsSync, lstatSync, readdirSync, readlinkSync, realpathSync, rmdirSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { removeEntryAsync } from '../files/durable-async.js';
import { runningDataDirectories } from '../processes.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { insideCopy, upgradeFolder, walNames } from './data-layout.js';

/** The source's tablespaces: oid -> path. */
export type Tablespaces = ReadonlyMap<string, string>;

export function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

/** A bind mount from the same file system shows only in the list of mounts. */
export function isMountPoint(path: string): boolean {
  if (!existsSync(path)) return false;
  const real = realpathSync(path);
  if (statSync(real).dev !== statSync(dirname(real)).dev) return true;
  // mountinfo escapes blanks and similar characters in octal, which mountPaths decodes.
  return mountPaths().includes(real);
}

function mountPaths(): readonly string[] {
  return readFileOrEmpty('/proc/self/mountinfo')
    .split('\n')
    .map((line) =>
      (line.split(' ')[4] ?? '').replaceAll(/\\(\d{3})/g, (_, code) =>
        String.fromCharCode(Number.parseInt(code, 8)),
      ),
    );
}

export function mountsInside(dataDirectory: string): readonly string[] {
  if (!existsSync(dataDirectory)) return [];
  const prefix = `${realpathSync(dataDirectory)}/`;
  return mountPaths().filter((path) => path.startsWith(prefix));
}

/** A mount inside the data directory cannot be removed or replaced, and would move away with the old data. */
export function refuseMountsInside(dataDirectory: string): void {
  const [path] = mountsInside(dataDirectory);
  if (path !== undefined)
    throw new Error(`${path} is mounted inside the data directory: make it a link to a mount elsewhere`);
}

export function listTablespaces(dataDirectory: string): readonly string[] {
  const links = join(dataDirectory, 'pg_tblspc');
  return existsSync(links) ? readdirSync(links).map((link) => join(links, link)) : [];
}

/** Null where the WAL is in the data directory itself. */
export function externalWalPath(dataDirectory: string): string | null {
  const link = join(dataDirectory, 'pg_wal');
  return isLink(link) ? resolve(dataDirectory, readlinkSync(link)) : null;
}

/** The folders in which an interrupted copy inside may have left files. */
export function insideCopyFolders(dataDirectory: string): readonly string[] {
  return [dataDirectory, join(dataDirectory, 'pg_wal'), ...listTablespaces(dataDirectory)].map((place) =>
    join(place, insideCopy),
  );
}

const escaped = (path: string) => path.replaceAll('=', '\\=');

/** As pg_basebackup's --tablespace-mapping takes it. */
export const formatMapping = (there: string, here: string): string => `${escaped(there)}=${escaped(here)}`;

function isMapped(there: string, mappings: readonly string[]): string | undefined {
  return mappings.find((mapping) => mapping.startsWith(`${escaped(there)}=/`));
}

/**
 * Returns the given OLD=NEW mappings, followed by those that keep each tablespace at its local path. The
 * source may have the tablespace elsewhere.
 */
export function mappingsFor(
  dataDirectory: string,
  source: Tablespaces,
  given: readonly string[],
): readonly string[] {
  const own = listTablespaces(dataDirectory).flatMap((link) => {
    const there = source.get(basename(link)) ?? '';
    const here = isLink(link) ? readlinkSync(link) : '';
    if (!there.startsWith('/') || !here.startsWith('/') || here === there) return [];
    return isMapped(there, given) === undefined ? [formatMapping(there, here)] : [];
  });
  return [...given, ...own];
}

/** The folder on this host for each of the source's tablespaces that lie outside its data directory. */
export function tablespacePaths(source: Tablespaces, mappings: readonly string[]): Tablespaces {
  const placeOf = (there: string): string =>
    isMapped(there, mappings)
      ?.slice(escaped(there).length + 1)
      .replaceAll('\\=', '=') ?? there;
  return new Map(
    [...source].filter(([, there]) => there.startsWith('/')).map(([oid, there]) => [oid, placeOf(there)]),
  );
}

/** This server's entries in those folders. No two servers of one version can share a tablespace folder. */
export function ownParts(dataDirectory: string): readonly string[] {
  const version = join(dataDirectory, 'PG_VERSION');
  const partsIn = (folder: string, names: RegExp) =>
    (existsSync(folder) ? readdirSync(folder) : [])
      .filter((name) => names.test(name))
      .map((name) => join(realpathSync(folder), name));
  const wal = externalWalPath(dataDirectory);
  const ofWal = wal === null ? [] : partsIn(wal, walNames);
  if (!existsSync(version)) return ofWal;
  // During a major upgrade, the old version's cluster waits in the work folder.
  const majors = new Set(
    [version, join(dataDirectory, upgradeFolder, 'old', 'PG_VERSION')].map((file) =>
      Number(readFileOrEmpty(file)),
    ),
  );
  const ofSpaces = listTablespaces(dataDirectory).flatMap((space) =>
    [...majors].flatMap((major) => {
      const parts = partsIn(space, new RegExp(`^PG_${major}_\\d+$`));
      // Two prereleases of one major version may share the folder. Then it is unknown which entry is ours.
      return parts.length === 1 ? parts : [];
    }),
  );
  return [...ofSpaces, ...ofWal];
}

/**
 * Throws if a folder that the copy needs holds foreign files. If the copy found them later, the old data
 * would have been removed for nothing.
 */
export function refuseShared(
  dataDirectory: string,
  source: Tablespaces,
  mappings: readonly string[],
  isDryRun = false,
): void {
  const own = new Set(ownParts(dataDirectory));
  refuseUsedByOthers(dataDirectory, own);
  const wal = externalWalPath(dataDirectory);
  for (const path of [...tablespacePaths(source, mappings).values(), ...(wal === null ? [] : [wal])]) {
    if (!existsSync(path)) continue;
    const folder = realpathSync(path);
    const others = readdirSync(folder).filter(
      (name) => name !== insideCopy && !own.has(join(folder, name)) && isInTheWay(folder, name, isDryRun),
    );
    if (others.length > 0)
      throw new Error(
        `${path} holds ${others.slice(0, 3).join(', ')} too, which does not belong to this server; move it away, because a copy needs that directory to be empty`,
      );
  }
}

/** A data directory that was copied with its links leads to the tablespaces and the WAL of the original. */
function refuseUsedByOthers(dataDirectory: string, own: ReadonlySet<string>): void {
  if (own.size === 0) return;
  const folders = new Set([...own].map((part) => dirname(part)));
  for (const other of runningDataDirectories().filter((path) => path !== realpathSync(dataDirectory))) {
    const shared = partsInUse(other).find((part) => own.has(part) || folders.has(part));
    if (shared !== undefined)
      throw new Error(
        `the server that runs in ${other} uses ${shared} too; remove the link to it from ${dataDirectory}, because a copy would empty it`,
      );
  }
}

/** The folder of a running server's WAL, and its parts in tablespaces. */
function partsInUse(dataDirectory: string): readonly string[] {
  try {
    return [realpathSync(join(dataDirectory, 'pg_wal')), ...ownParts(dataDirectory)];
  } catch {
    // This user can remove nothing of a server whose files it may not read.
    return [];
  }
}

/** Removes an empty lost+found, as found on a mount point, because pg_basebackup needs an empty folder. */
function isInTheWay(folder: string, name: string, isDryRun: boolean): boolean {
  if (name !== 'lost+found') return true;
  if (isDryRun) return false;
  try {
    rmdirSync(join(folder, name));
    return false;
  } catch {
    return true;
  }
}

/** Leaves the folders themselves, and all foreign files in them. */
export async function removeOwnParts(dataDirectory: string): Promise<void> {
  for (const part of ownParts(dataDirectory)) await removeEntryAsync(part);
}
