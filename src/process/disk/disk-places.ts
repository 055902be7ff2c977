/** Finds the folders in which a server keeps something, and measures their file systems. Nothing here blocks. */
import { readdir, readFile, realpath, stat, statfs } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import type { DiskSample } from '../../core/disk-shortage.js';
import type { DiskUser } from '../../postgres/reports/low-disk.js';
import { findPgBackRest, optionOf } from '../archive/pgbackrest-call.js';
import { rememberedLogFile } from '../log-file.js';
import { runProgram } from '../run-command.js';

export interface Folder {
  readonly user: DiskUser;
  readonly path: string;
  readonly device: number;
}

const entriesOf = (path: string): Promise<readonly string[]> => readdir(path).catch(() => []);

async function existing(paths: readonly (readonly [DiskUser, string])[]): Promise<readonly Folder[]> {
  const found: Folder[] = [];
  // One at a time, so that a hung disk occupies one thread.
  for (const [user, given] of paths) {
    const path = await realpath(given).catch(() => null);
    const device = path === null ? undefined : (await stat(path).catch(() => null))?.dev;
    if (path !== null && device !== undefined) found.push({ user, path, device });
  }
  return found;
}

/** The folders whose file systems are watched. `logDirectory` is null without logging_collector. */
export async function placesOf(data: string, logDirectory: string | null): Promise<readonly Folder[]> {
  const tablespaces = await entriesOf(join(data, 'pg_tblspc'));
  const logs = [logDirectory && resolve(data, logDirectory), await rememberedLogFile(data)];
  return existing([
    ['data', data],
    ['wal', join(data, 'pg_wal')],
    ...tablespaces.map((oid) => ['tablespace', join(data, 'pg_tblspc', oid)] as const),
    ...logs.flatMap((path) => (path ? [['log', path] as const] : [])),
  ]);
}

/** The folders to measure on a short disk. A folder comes before the one that contains it. */
export async function usersOf(data: string, places: readonly Folder[]): Promise<readonly Folder[]> {
  const paths: (readonly [DiskUser, string])[] = [['temporary', join(data, 'base', 'pgsql_tmp')]];
  for (const { path } of places.filter(({ user }) => user === 'tablespace'))
    for (const version of await entriesOf(path)) paths.push(['temporary', join(path, version, 'pgsql_tmp')]);
  for (const path of new Set([resolve(data), await realpath(data)]))
    for (const name of await entriesOf(dirname(path)))
      if (['old-', 'pgkeeper-'].some((ending) => name.startsWith(`${basename(path)}.${ending}`)))
        paths.push(['copies', join(dirname(path), name)]);
  for (const name of await entriesOf(data))
    if (/^(pgkeeper-(?!start)|pgsql_tmp_)/.test(name)) paths.push(['copies', join(data, name)]);
  paths.push(['copies', join(data, 'pg_logical', 'pgsql_tmp_restore')], ['data', join(data, 'base')]);
  const inner = [...(await existing(paths)), ...places.filter(({ user }) => user !== 'data')];
  return [...inner, ...(await existing([['rest', data]]))];
}

export async function sampleOf(path: string, atMs: number): Promise<DiskSample | null> {
  const found = await statfs(path).catch(() => null);
  if (found === null || found.blocks === 0) return null;
  const { bsize, blocks, bfree, bavail, files: inodes, ffree: freeInodes } = found;
  return { atMs, usedBytes: (blocks - bfree) * bsize, freeBytes: bavail * bsize, inodes, freeInodes };
}

const timeoutMs = 20_000;

async function outputOf(program: string, args: readonly string[]): Promise<string> {
  return (await runProgram(program, args, { timeoutMs, readsAll: true, maxCaptured: Infinity })).captured;
}

/** A mount of another host may hang for good, and a thread that waits for it would keep the worker from exiting. */
export async function sampleInProcess(
  path: string,
  atMs: number,
): Promise<{ readonly device: number; readonly sample: DiskSample } | null> {
  const script = 'stat -L -c %d -- "$1" && exec stat -f -c "%S %b %f %a %c %d" -- "$1"';
  const found = /^\d+\n\d+( \d+){5}$/m.exec(await outputOf('/bin/sh', ['-c', script, 'sh', path]));
  const [device = 0, size = 0, blocks = 0, unused = 0, free = 0, inodes = 0, freeInodes = 0] =
    found?.[0].split(/\s/).map(Number) ?? [];
  const sample = { atMs, usedBytes: (blocks - unused) * size, freeBytes: free * size, inodes, freeInodes };
  return blocks === 0 ? null : { device, sample };
}

/** The bytes or inodes below each path. du counts a file once, for the first path that has it. Null if it took too long. */
export async function sizesOf(
  paths: readonly string[],
  unit: 'bytes' | 'inodes',
): Promise<readonly number[] | null> {
  const output = await outputOf('du', ['-sxD', unit === 'bytes' ? '-B1' : '--inodes', '--', ...paths]);
  const sizes = new Map(
    [...output.matchAll(/^(\d+)\t(.*)$/gm)].map(([, size, path]) => [path, Number(size)]),
  );
  if (!sizes.has(paths.at(-1))) return null;
  return paths.map((path, at) => (paths.indexOf(path) === at ? (sizes.get(path) ?? 0) : 0));
}

/** The repositories of that archive_command that are folders of this host. */
export async function repositoriesOf(archiveCommand: string): Promise<readonly string[]> {
  const call = findPgBackRest(archiveCommand, 'archive-push');
  if (call === null) return [];
  const given = optionOf(call, 'config');
  let config = '';
  for (const path of given === undefined
    ? ['/etc/pgbackrest/pgbackrest.conf', '/etc/pgbackrest.conf']
    : [given])
    config ||= await readFile(path, 'utf8').catch(() => '');
  const option = (name: string): string | undefined =>
    optionOf(call, name) ?? new RegExp(`^\\s*${name}\\s*=\\s*(.*\\S)`, 'm').exec(config)?.[1];
  return [1, 2, 3, 4].flatMap((n) => {
    const isHere = /^(posix|cifs)$/.test(option(`repo${n}-type`) ?? 'posix') && !option(`repo${n}-host`);
    const path = option(`repo${n}-path`);
    return isHere && path?.startsWith('/') ? [path] : [];
  });
}
