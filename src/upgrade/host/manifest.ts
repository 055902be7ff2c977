/**
 * The master's description of what pg_upgrade --link has done: the files that it has written, and the new names of
 * the tables and indexes. The files are read after pg_upgrade has ended and before the new server starts, so they
 * are consistent.
 *
 * pg_upgrade starts both servers, and no standby gets their WAL. So the standbys may link their own files only if
 * nothing has written to a linked file since the master's shutdown. Every write changes the file's time.
 */
import { type BigIntStats, closeSync, openSync, readSync, statSync } from 'node:fs';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import { postgresFolders } from '../../process/copy/data-layout.js';
import { forEachInSlices, isMainFork, relationOf, walkEntries, walkRelationFiles } from './cluster-files.js';

/** All paths are relative to a cluster. Those in a tablespace lead through pg_tblspc. */
export interface Manifest {
  /** Parents come first. */
  readonly folders: readonly string[];
  /** The files that pg_upgrade has written, with their sizes. */
  readonly files: readonly (readonly [path: string, bytes: number])[];
  /** The old and the new path of each relation, without fork and segment. */
  readonly relations: readonly (readonly [from: string, to: string])[];
  /** The length of each relation's main fork, in the same order. */
  readonly lengths: readonly number[];
}

interface Stamp {
  readonly path: string;
  readonly bytes: number;
  readonly changedAt: bigint;
}

/** The files of tables and indexes, by device and inode. */
export type Stamps = ReadonlyMap<bigint, Stamp>;

const identityOf = ({ dev, ino }: BigIntStats): bigint => (dev << 64n) | BigInt.asUintN(64, ino);

/** The resolution of file times is a tick of the kernel, or whole seconds on some file systems. */
const tickMs = 20;
const coarseTickMs = 2000;

/** Call this between the shutdown and pg_upgrade. When it resolves, any write gives a file a later time. */
export async function stampRelations(old: string, major: number): Promise<Stamps> {
  const stamps = new Map<bigint, Stamp>();
  let isCoarse = false;
  await forEachInSlices(walkRelationFiles(old, major), (path) => {
    const stats = statSync(`${old}/${path}`, { bigint: true });
    stamps.set(identityOf(stats), { path, bytes: Number(stats.size), changedAt: stats.mtimeNs });
    // A restore may have cut the time of the last write to seconds, but it cannot set this time.
    isCoarse ||= stats.ctimeNs % 1_000_000_000n === 0n;
  });
  await delay(isCoarse ? coarseTickMs : tickMs);
  return stamps;
}

export type Description =
  | { readonly kind: 'unchanged'; readonly manifest: Manifest }
  | { readonly kind: 'changed'; readonly path: string };

/** Finds the links by their inodes, so it needs to know nothing of how pg_upgrade maps names. */
export async function describeUpgrade(stamps: Stamps, fresh: string, major: number): Promise<Description> {
  const folders: string[] = [];
  const written: [string, number][] = [];
  const linked = new Map<string, { readonly from: string; bytes: number }>();
  let changed: string | undefined;
  await forEachInSlices(walkEntries(fresh, major, postgresFolders), ({ path, isFolder }) => {
    if (isFolder) return void folders.push(path);
    const stats = statSync(`${fresh}/${path}`, { bigint: true });
    const bytes = Number(stats.size);
    if (stats.nlink === 1n) return void written.push([path, bytes]);
    const stamp = stamps.get(identityOf(stats));
    if (stamp?.changedAt !== stats.mtimeNs || stamp.bytes !== bytes) changed ??= path;
    else {
      const to = relationOf(path);
      const relation = linked.get(to) ?? { from: relationOf(stamp.path), bytes: 0 };
      if (isMainFork(path)) relation.bytes += bytes;
      linked.set(to, relation);
    }
  });
  const isOfLinked = (path: string): boolean => linked.has(relationOf(path));
  changed ??= written.find(([path]) => isOfLinked(path) && isMainFork(path))?.[0];
  if (changed !== undefined) return { kind: 'changed', path: changed };
  const manifest: Manifest = {
    folders,
    // A map that the schema's restore has made does not describe the linked table.
    files: written.filter(([path]) => !isOfLinked(path) || path.endsWith('_init')),
    relations: Array.from(linked, ([to, { from }]) => [from, to] as const),
    lengths: Array.from(linked.values(), ({ bytes }) => bytes),
  };
  return { kind: 'unchanged', manifest };
}

const chunkBytes = 256 * 1024;

/** The contents of the manifest's files, one after the other. Small files share a chunk. */
export async function* readFileContents(fresh: string, { files }: Manifest): AsyncGenerator<Buffer> {
  let [chunk, used] = [Buffer.allocUnsafe(chunkBytes), 0];
  for (const [path, bytes] of files) {
    if (bytes === 0) continue;
    const file = openSync(`${fresh}/${path}`, 'r');
    try {
      for (let done = 0; done < bytes; ) {
        const count = readSync(file, chunk, used, Math.min(bytes - done, chunkBytes - used), done);
        if (count === 0) throw new Error(`${path} has become shorter`);
        [done, used] = [done + count, used + count];
        if (used < chunkBytes) continue;
        yield chunk;
        await nextTurn();
        [chunk, used] = [Buffer.allocUnsafe(chunkBytes), 0];
      }
    } finally {
      closeSync(file);
    }
  }
  if (used > 0) yield chunk.subarray(0, used);
}
