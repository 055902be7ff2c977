/**
 * Moves PostgreSQL's folders during a major upgrade. The data directory keeps its path, and so its configuration,
 * certificates and logs. Both clusters wait in a work folder inside it, which is on the same file system.
 *
 * `global` leaves first and arrives last, so no server starts on a directory that is half moved. Every function
 * can be repeated after a crash.
 */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { chmod, copyFile, rename, rm, symlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { readControlHead } from '../../process/control-file.js';
import { postgresFolders, upgradeFolder, walNames } from '../../process/copy/data-layout.js';
import { makeFolder } from '../../process/copy/kept-files.js';
import { listTablespaces } from '../../process/copy/outside-paths.js';
import { giveToOwner } from '../../process/copy/side-folder.js';
import { moveEntry, removeEntry, replaceFile } from '../../process/files/durable.js';
import { flushAsync } from '../../process/files/durable-async.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import type { Upgrade } from '../../process/upgrade-journal.js';

/** Holds both clusters while no server runs in the data directory. */
export const workFolderOf = (dataDirectory: string): string => join(dataDirectory, upgradeFolder);

/** These hold nothing of value. Base backups and pg_rewind skip names with this prefix. */
export const spareFolderOf = (dataDirectory: string): string => join(dataDirectory, 'pgsql_tmp_upgrade');
export const checkFolderOf = (dataDirectory: string): string =>
  join(dataDirectory, 'pgsql_tmp_upgrade_check');

export const oldIn = (folder: string): string => join(folder, 'old');
export const newIn = (folder: string): string => join(folder, 'new');

/** pg_wal and pg_stat_tmp stay, because they are often links or mount points. */
export const movedFolders: readonly string[] = [
  'global',
  ...postgresFolders.filter((name) => !['global', 'pg_wal', 'pg_stat_tmp'].includes(name)),
];

function moveFolders(from: string, to: string, names: readonly string[]): void {
  for (const name of names) if (existsSync(join(from, name))) moveEntry(join(from, name), join(to, name));
}

export function writeVersion(folder: string, major: number): void {
  // With group access, a backup tool of another user reads this file.
  replaceFile(join(folder, 'PG_VERSION'), `${major}\n`, { mode: statSync(folder).mode & 0o640 });
}

/** Afterwards no server can start in the data directory. The old cluster is complete in the work folder. */
export async function setOldAside(dataDirectory: string, major: number): Promise<void> {
  const old = oldIn(workFolderOf(dataDirectory));
  makeFolder(join(old, 'pg_stat_tmp'));
  moveFolders(dataDirectory, old, movedFolders);
  writeVersion(old, major);
  removeEntry(join(old, 'pg_wal'));
  await symlink('../../pg_wal', join(old, 'pg_wal'));
}

/** The folders of one major version in the tablespaces of that cluster. */
export function tablespaceFolders(cluster: string, major: number): readonly string[] {
  return listTablespaces(cluster).flatMap((space) =>
    (existsSync(space) ? readdirSync(space) : [])
      .filter((name) => name.startsWith(`PG_${major}_`))
      .map((name) => join(space, name)),
  );
}

/** Another process does this, because a worker's logins would queue behind the removal of so many files. */
export async function removeTree(path: string): Promise<void> {
  if (!existsSync(path)) return;
  const result = await runProgram('rm', ['-rf', '--', path], { timeoutMs: null, readsAll: true });
  if (!result.ok) throw new Error(describeFailure(`could not remove ${path}`, result, null));
  await flushAsync(dirname(path));
}

export async function removeTablespaceFolders(cluster: string, major: number): Promise<void> {
  for (const folder of tablespaceFolders(cluster, major)) await removeTree(folder);
}

/** Undoes setOldAside and pg_upgrade. The new server must not have run since pg_upgrade ended. */
export async function putOldBack(dataDirectory: string, { toMajor, oldIdentifier }: Upgrade): Promise<void> {
  const old = oldIn(workFolderOf(dataDirectory));
  const control = join(old, 'global', 'pg_control');
  if (existsSync(`${control}.old`)) moveEntry(`${control}.old`, control);
  if (![old, dataDirectory].some((cluster) => holdsCluster(cluster, oldIdentifier)))
    throw new Error(`the old cluster is neither in ${old} nor in ${dataDirectory}`);
  for (const cluster of [old, dataDirectory]) await removeTablespaceFolders(cluster, toMajor);
  moveFolders(old, dataDirectory, movedFolders.toReversed());
  await discardWorkFolder(dataDirectory, oldIdentifier);
}

export function holdsCluster(folder: string, systemIdentifier: string): boolean {
  return (
    existsSync(join(folder, 'global', 'pg_control')) &&
    readControlHead(folder).systemIdentifier === systemIdentifier
  );
}

/** Whether the new cluster still waits in the work folder. */
export function isNewAside(dataDirectory: string): boolean {
  return existsSync(join(newIn(workFolderOf(dataDirectory)), 'global'));
}

/** The server can start with the new version when this returns. */
export async function moveNewIn(dataDirectory: string, { toMajor, newIdentifier }: Upgrade): Promise<void> {
  const fresh = newIn(workFolderOf(dataDirectory));
  if (!holdsCluster(fresh, newIdentifier)) throw new Error(`${fresh} does not hold the new cluster`);
  await replaceWal(dataDirectory, join(fresh, 'pg_wal'));
  writeVersion(dataDirectory, toMajor);
  moveFolders(fresh, dataDirectory, movedFolders.toReversed());
}

/** The old WAL has to go: it has later timelines, and the names of its segments can repeat. */
async function replaceWal(dataDirectory: string, source: string): Promise<void> {
  const wal = join(dataDirectory, 'pg_wal');
  const names = readdirSync(source, { recursive: true, encoding: 'utf8' }).sort();
  if (!names.some((name) => /^[0-9A-F]{24}$/.test(name))) throw new Error(`${source} holds no WAL`);
  await removeWal(dataDirectory);
  for (const name of names) {
    const [from, to] = [join(source, name), join(wal, name)];
    const stats = statSync(from);
    if (stats.isDirectory()) makeFolder(to);
    else await copyFile(from, to);
    await chmod(to, stats.mode);
    await giveToOwner(dataDirectory, to);
    await flushAsync(to);
  }
  for (const folder of [join(wal, 'archive_status'), wal]) await flushAsync(folder);
}

/** To remove gigabytes takes time without writes, so this moves the files into the work folder where it can. */
async function removeWal(dataDirectory: string): Promise<void> {
  const [wal, work] = [join(dataDirectory, 'pg_wal'), workFolderOf(dataDirectory)];
  const aside = join(work, `wal-${Date.now()}`);
  makeFolder(aside);
  for (const name of readdirSync(wal).filter((one) => walNames.test(one)))
    await rename(join(wal, name), join(aside, name)).catch(() => rm(join(wal, name), { recursive: true }));
}

/**
 * For a standby that is copied. The links in pg_tblspc tell the copy where this host has its tablespaces. The old
 * data stay, and the copy decides when to remove them.
 */
export function prepareForCopy(dataDirectory: string, major: number): void {
  moveFolders(oldIn(workFolderOf(dataDirectory)), dataDirectory, ['pg_tblspc']);
  writeVersion(dataDirectory, major);
}

/**
 * Renames the work folder, so that no backup takes it. The worker removes it when the server runs again.
 * `systemIdentifier` names the cluster that must be in the data directory by now.
 */
export async function discardWorkFolder(dataDirectory: string, systemIdentifier: string): Promise<void> {
  const work = workFolderOf(dataDirectory);
  if (!existsSync(work)) return;
  if (!holdsCluster(dataDirectory, systemIdentifier))
    throw new Error(`${dataDirectory} does not hold the cluster ${systemIdentifier}, so ${work} is kept`);
  await removeTree(spareFolderOf(dataDirectory));
  moveEntry(work, spareFolderOf(dataDirectory));
}
