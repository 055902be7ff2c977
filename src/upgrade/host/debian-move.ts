/**
 * Turns Debian's cluster OLD/NAME into NEW/NAME. It runs with the rights of the server's user, and can be
 * repeated after an interruption. The configuration is copied, not renamed, so that postmaster.opts always names
 * a complete one.
 */

import { existsSync, lstatSync, readFileSync, readlinkSync, statSync, symlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isLink, listTablespaces } from '../../process/copy/outside-paths.js';
import { readDataDirectory } from '../../process/data-directory.js';
import { hasCode } from '../../process/files/access.js';
import {
  flush,
  makeFolder,
  moveEntry,
  removeEntry,
  replaceFile,
  rewriteFile,
} from '../../process/files/durable.js';
import { listNames, realOf } from '../../process/files/lookup.js';
import { hasServerProcess } from '../../process/processes.js';
import { filesWhere } from '../../process/worker-files.js';
import { type Change, clusterOf, isWithin, type RelocationPlan, withNewNames } from './relocation-plan.js';

/** Tells the new configuration folder from one that apt or an operator has made. */
const moveMark = 'pgkeeper.moving';

/** The worker writes this file from the registry, and would undo a change. */
export const isSetFile = (path: string): boolean => basename(path) === 'pgkeeper.set.conf';

/** Says what is in the way of the move. */
export function obstacleTo({ major, data, config }: RelocationPlan): string | null {
  if (config === null) return null;
  const { name } = clusterOf(config.to);
  const isAhead = existsSync(join(config.from, 'postgresql.conf')) && !existsSync(join(config.to, moveMark));
  if (isAhead && existsSync(join(config.to, 'postgresql.conf')))
    return `Debian's cluster ${major}/${name} exists, and the upgraded server needs that name. If it has no data that you need, as when apt has just created it, run as root: pg_dropcluster --stop ${major} ${name}`;
  // The link in pg_tblspc has an absolute path, which would lead nowhere after the move.
  const enclosed = (data.to === data.from ? [] : listTablespaces(data.from))
    .map(realOf)
    .find((place) => isWithin(place, realOf(data.from)));
  if (enclosed !== undefined)
    return `The tablespace in ${enclosed} lies inside the data directory, which becomes ${data.to}. Move the tablespace out of it.`;
  const needed = [
    ...(isAhead ? [config.to] : []),
    ...(data.to !== data.from && existsSync(data.from) ? [data.to] : []),
  ];
  const taken = needed.find((path) => isLink(path) || (existsSync(path) && !isEmptyFolder(path)));
  return taken === undefined
    ? null
    : `${taken} exists, and the upgraded server needs that path. Move it away.`;
}

function isEmptyFolder(path: string): boolean {
  return (
    statSync(path).uid === statSync(dirname(path)).uid &&
    statSync(path).isDirectory() &&
    listNames(path).length === 0
  );
}

export function moveCluster(plan: RelocationPlan): void {
  const { data, config } = plan;
  if (config === null) return;
  const obstacle = obstacleTo(plan);
  if (obstacle !== null) throw new Error(obstacle);
  if (!existsSync(join(config.to, 'postgresql.conf'))) copyConfiguration(plan, config);
  if (data.to !== data.from && existsSync(data.from)) moveData(data);
  correctDataFiles(plan);
  // Without this file, Debian's tools no longer see the old cluster, and a purge of its package leaves the data.
  removeEntry(join(config.from, 'postgresql.conf'));
  removeEntry(config.from);
  removeEntry(join(config.to, moveMark));
  for (const parent of [config.from, data.from].map((path) => dirname(path))) removeIfEmpty(parent);
}

function removeIfEmpty(folder: string): void {
  try {
    if (!isLink(folder) && listNames(folder).length === 0) removeEntry(folder);
  } catch (error) {
    if (!hasCode(error, 'EACCES', 'EPERM', 'EBUSY', 'EROFS')) throw error;
  }
}

/** One character for each byte, because a configuration file need not be UTF-8. */
function corrected(plan: RelocationPlan, path: string): Buffer {
  const { version, name } = clusterOf(plan.config?.from ?? '');
  const text = withNewNames(plan, readFileSync(path, 'latin1')).replace(
    /^(\s*cluster_name\s*=?\s*')([^']*)/gm,
    (all, start: string, value: string) =>
      value === `${version}/${name}` ? `${start}${plan.major}/${name}` : all,
  );
  return Buffer.from(text, 'latin1');
}

function copyConfiguration(plan: RelocationPlan, { from, to }: Change): void {
  // Debian's tools would take any folder beside `to` for a cluster, once it has a postgresql.conf.
  const building = join(dirname(dirname(to)), `.pgkeeper-${plan.major}-${basename(to)}`);
  removeEntry(building);
  copyEntry(plan, from, building);
  replaceFile(join(building, moveMark), '');
  makeFolder(dirname(to), 0o755);
  moveEntry(building, to);
}

function copyEntry(plan: RelocationPlan, from: string, to: string): void {
  const entry = lstatSync(from);
  if (entry.isSymbolicLink()) symlinkSync(withNewNames(plan, readlinkSync(from)), to);
  if (entry.isFile()) replaceFile(to, isSetFile(from) ? readFileSync(from) : corrected(plan, from), entry);
  if (!entry.isDirectory()) return;
  makeFolder(to, entry.mode & 0o777);
  for (const name of listNames(from)) copyEntry(plan, join(from, name), join(to, name));
  flush(to);
}

/** The data directory goes last, so its absence shows that the files beside it have moved too. */
function moveData({ from, to }: Change): void {
  if (hasServerProcess(from)) throw new Error(`a server runs in ${from}`);
  makeFolder(dirname(to), 0o755);
  const beside = listNames(dirname(from)).filter((name) => name.startsWith(`${basename(from)}.pgkeeper-`));
  for (const name of [...beside, basename(from)])
    moveEntry(join(dirname(from), name), join(dirname(to), name));
}

function correctDataFiles(plan: RelocationPlan): void {
  const correct = (path: string): void => {
    if (existsSync(path) && !corrected(plan, path).equals(readFileSync(path)))
      rewriteFile(path, corrected(plan, path));
  };
  for (const name of ['postmaster.opts', ...filesWhere('upgrade', 'edit')]) correct(join(plan.data.to, name));
  const directory = readDataDirectory(plan.data.to);
  for (const path of new Set(directory.contents.entries.map((entry) => entry.path)))
    if (isWithin(path, plan.data.to)) correct(path);
}
