/**
 * Finds and removes the copy of `pgkeeper restore open`. Its record lies in the node's side folder, and again in every
 * other folder that `open` has made. A folder without the record is never removed.
 */

import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pollUntil } from '../../poll-until.js';
import { shellWord } from '../../text/shell-word.js';
import { removeEntryAsync } from '../files/durable-async.js';
import { hasFinishedStartup, readPidFile } from '../pid-file.js';
import { findServerProcess, hasServerProcess, signalProcess } from '../processes.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { endCloneCommand } from './clone-command.js';
import { isLink, mountsInside } from './outside-paths.js';
import { restoreRuns } from './restore-lock.js';
import { findSideFolder } from './side-folder.js';

export interface RestoreCopy {
  readonly id: string;
  /** Completes "a copy of". It is not always a time. */
  readonly targetTime: string;
  /** A restore test has made it. The next command or worker removes it without asking. */
  readonly isTest?: true;
  /** Where the node finds the record. */
  readonly home: string;
  /** Holds the data directory of the copy, its tablespaces and its log. */
  readonly folder: string;
  readonly sockets: string;
}

export const copyRecordName = 'pgkeeper-restore.json';

/** For a data directory without room beside it. Backups skip names with this prefix, and pg_rewind does below the top level. */
export const innerFolderOf = (dataDirectory: string): string =>
  join(dataDirectory, 'pg_logical', 'pgsql_tmp_restore');

export const dataOf = ({ folder }: Pick<RestoreCopy, 'folder'>): string => join(folder, 'data');

export const closeCommand = (dataDirectory: string): string =>
  `pgkeeper restore close -D ${shellWord(dataDirectory)}`;

function recordIn(folder: string): RestoreCopy | null {
  try {
    const copy = JSON.parse(readFileOrEmpty(join(folder, copyRecordName))) as RestoreCopy;
    return [copy.id, copy.home, copy.folder, copy.sockets].every((one) => typeof one === 'string')
      ? copy
      : null;
  } catch {
    return null;
  }
}

export async function findRestoreCopy(dataDirectory: string): Promise<RestoreCopy | null> {
  const exists = existsSync(dataDirectory);
  const real = exists ? realpathSync(dataDirectory) : dataDirectory;
  const side = exists ? await findSideFolder(real, 'restore') : `${real}.pgkeeper-restore`;
  for (const home of [...(side === null ? [] : [side]), innerFolderOf(real)]) {
    const copy = recordIn(home);
    if (copy === null) continue;
    // A record that was moved or copied with its node must not lead to the folders of the original.
    return [copy.home, copy.folder].includes(home) ? copy : { ...copy, home, folder: home, sockets: home };
  }
  return null;
}

/** A restore test that runs needs no operator, because it ends by itself. */
export async function findOperatorsCopy(dataDirectory: string): Promise<RestoreCopy | null> {
  const copy = await findRestoreCopy(dataDirectory);
  return copy?.isTest === true && (await restoreRuns(dataDirectory)) ? null : copy;
}

export function describeCopy(copy: RestoreCopy): string {
  const isOpen = hasFinishedStartup(dataOf(copy)) && hasServerProcess(dataOf(copy));
  return `a restored copy of ${copy.targetTime} is ${isOpen ? 'open' : 'unfinished or stopped'} in ${copy.folder}`;
}

/** Also ends a backup tool that a killed `open` has left. */
export async function stopRestoreCopy(copy: Pick<RestoreCopy, 'folder'>): Promise<void> {
  const data = dataOf(copy);
  // A link could lead to the node.
  if (!existsSync(data) || isLink(data)) return;
  const { pid } = readPidFile(data);
  if (pid !== null && findServerProcess(data, pid) !== null) {
    // Unlike a kill, an immediate shutdown frees the shared memory.
    signalProcess(pid, 'SIGQUIT');
    await pollUntil({ everyMs: 20, timeoutMs: 10_000 }, () => findServerProcess(data, pid) === null);
  }
  await endCloneCommand(data);
  if (hasServerProcess(data)) throw new Error(`the server in ${data} does not stop`);
}

/** The entries that `open` makes. Anything else, such as a dump, is the operator's. */
const ownNames =
  /^(data|tablespaces|pgbackrest|server\.log|(postgresql|pg_hba|pg_ident)\.conf|last_control|confined|[0-9A-F]{24}|\.s\.PGSQL\..*)$/;

/** Returns the entries that are kept. The record goes last, so an interrupted removal can be repeated. */
async function removeFolder(folder: string): Promise<readonly string[]> {
  const [mount] = mountsInside(folder);
  if (mount !== undefined) throw new Error(`${mount} is mounted inside the copy; unmount it first`);
  for (const name of readdirSync(folder)) if (ownNames.test(name)) await removeEntryAsync(join(folder, name));
  const kept = readdirSync(folder).filter((name) => name !== copyRecordName);
  await removeEntryAsync(kept.length === 0 ? folder : join(folder, copyRecordName));
  return kept.map((name) => join(folder, name));
}

/** Returns the entries that `open` has not made, which stay. */
export async function removeRestoreCopy(copy: RestoreCopy): Promise<readonly string[]> {
  const isOwn = (folder: string): boolean => recordIn(folder)?.id === copy.id;
  if (isOwn(copy.folder)) await stopRestoreCopy(copy);
  const kept: string[] = [];
  for (const folder of [copy.sockets, copy.folder, copy.home])
    if (isOwn(folder)) kept.push(...(await removeFolder(folder)));
  return kept;
}

/** A rewind or a fresh copy removes all unknown files in the data directory, and would fail on those of a running server. */
export async function discardInnerCopy(dataDirectory: string): Promise<void> {
  const folder = innerFolderOf(dataDirectory);
  const copy = [dirname(folder), folder].some(isLink) ? null : recordIn(folder);
  if (copy === null) return;
  // Without this record, nobody would find the other folders.
  if (copy.home === realpathSync(folder)) return void (await removeRestoreCopy(copy));
  await stopRestoreCopy({ folder: realpathSync(folder) });
  await removeFolder(folder);
}
