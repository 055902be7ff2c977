/**
 * Walks the files of a stopped cluster. There may be millions, and clients cannot write meanwhile. A synchronous call
 * costs a fraction of one in the thread pool, so the work is synchronous, and pauses to let the worker answer.
 */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { readBytesAt } from '../../process/bytes-at.js';
import { relationNames } from '../../process/copy/data-layout.js';

const sliceMs = 20;

export async function forEachInSlices<T>(items: Iterable<T>, work: (item: T) => void): Promise<void> {
  let since = performance.now();
  for (const item of items) {
    work(item);
    if (performance.now() < since + sliceMs) continue;
    await nextTurn();
    since = performance.now();
  }
}

export interface Entry {
  /** Relative to the cluster. A path in a tablespace leads through pg_tblspc. */
  readonly path: string;
  readonly name: string;
  readonly isFolder: boolean;
}

/** A standby has slots and statistics of its own. */
const emptyOnStandby = ['pg_replslot', 'pg_stat', 'pg_stat_tmp'];

/** A folder comes before its contents. */
export function* walkEntries(cluster: string, major: number, folders: readonly string[]): Generator<Entry> {
  for (const folder of folders) {
    yield { path: folder, name: folder, isFolder: true };
    if (emptyOnStandby.includes(folder)) continue;
    const isTablespace = dirname(folder) === 'pg_tblspc';
    for (const entry of readdirSync(`${cluster}/${folder}`, { withFileTypes: true })) {
      const { name } = entry;
      // A tablespace also has the folders of other versions.
      if (name === 'lost+found' || (isTablespace && !name.startsWith(`PG_${major}_`))) continue;
      const path = `${folder}/${name}`;
      if (entry.isFile() || !statSync(`${cluster}/${path}`).isDirectory())
        yield { path, name, isFolder: false };
      else yield* walkEntries(cluster, major, [path]);
    }
  }
}

/** The files of the tables and indexes of all databases. */
export function* walkRelationFiles(cluster: string, major: number): Generator<string> {
  for (const { path, name, isFolder } of walkEntries(cluster, major, ['base', 'pg_tblspc']))
    if (!isFolder && relationNames.test(name)) yield path;
}

const forkAndSegment = /(_fsm|_vm|_init)?(\.\d+)?$/;

/** The path without fork and segment. */
export const relationOf = (path: string): string => path.replace(forkAndSegment, '');

export const isMainFork = (path: string): boolean => !/_(fsm|vm|init)(\.\d+)?$/.test(path);

/** A relation, and the length of its main fork on some server. */
export type Length = readonly [relation: string, bytes: number];

const pageBytes = 8192;
const pageHeaderBytes = 24;
/** PostgreSQL extends a relation by at most 4 MB at a time. */
const maxUnusedBytes = 64 * 2 ** 20;

/**
 * PostgreSQL writes no WAL when it extends a relation, so a sound server may have more pages than another. Those
 * have no LSN and no item. Returns the first relation that has any other page beyond the given length.
 */
export async function firstUsedBeyond(cluster: string, lengths: readonly Length[]): Promise<string | null> {
  let found: string | null = null;
  await forEachInSlices(lengths, ([relation, bytes]) => {
    if (found === null && isUsedBeyond(`${cluster}/${relation}`, bytes)) found = relation;
  });
  return found;
}

function isUsedBeyond(relation: string, bytes: number): boolean {
  for (let [segment, start, path] = [0, 0, relation]; existsSync(path); path = `${relation}.${++segment}`) {
    const { size } = statSync(path);
    if (start + size > bytes + maxUnusedBytes) return true;
    const first = Math.floor(Math.max(0, bytes - start) / pageBytes) * pageBytes;
    for (let offset = first; offset < size; offset += pageBytes) {
      const header = readBytesAt(path, offset, pageHeaderBytes);
      if (header.readBigUInt64LE(0) !== 0n || header.readUInt16LE(12) > pageHeaderBytes) return true;
    }
    start += size;
  }
  return false;
}
