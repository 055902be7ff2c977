/**
 * Examines the target directory. Finds its owner, its contents, its configuration and
 * PostgreSQL's programs, and every reason to leave it untouched.
 */

import { existsSync, readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { userNameOf } from '../../cluster/connection/server-owner.js';
import { type FileEntry, lastValue, readConfigurationFile } from '../../process/configuration-file.js';
import { type Identity, readIdentity } from '../../process/control-file.js';
import { freeSpaceProblem } from '../../process/copy/needed-space.js';
import { canReplace, holdsNoServer } from '../../process/copy/replacement.js';
import { copyFolderOf, finishSwap, readUnfinished } from '../../process/copy/unfinished-data.js';
import { dataDirectoryNamedIn, findDataDirectory } from '../../process/data-directory.js';
import { resolveRoute, whyUnsafeForRoot } from '../../process/files/route.js';
import { withRightsAt } from '../../process/files/user-rights.js';
import { allSystemInstallations, readInstallation } from '../../process/find-postgres.js';
import { localPlatform } from '../../process/platform.js';
import { hasServerProcess } from '../../process/processes.js';
import { claimDataDirectory } from '../../process/single-worker.js';
import { installationsOfUnits } from '../../process/systemd/starting-units.js';
import { refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import type { Refusals } from '../../terminal/refusals.js';
import { howTo } from '../../text/platform-advice.js';

export interface CloneTarget extends Identity {
  readonly dataDirectory: string;
  /** The path of a postgresql.conf outside the data directory, as on Debian. Null if it is inside. */
  readonly configFile: string | null;
  /** The entries of the existing configuration, if any. */
  readonly entries: readonly FileEntry[];
  readonly isEmpty: boolean;
}

const debianFolder = '/etc/postgresql';

export function cloneTarget(given: string): CloneTarget {
  const { dataDirectory, configFile } = placesOf(resolve(given));
  refuseForeignPath(resolve(given), dataDirectory);
  if (withRightsAt(dirname(dataDirectory), () => finishSwap(dataDirectory)))
    printStderr(`${dataDirectory}: an earlier copy was complete and has been moved into place`);
  const isEmpty = holdsNoServer(dataDirectory);
  const inside = existsSync(join(dataDirectory, 'PG_VERSION')) ? findDataDirectory(dataDirectory) : null;
  const outside = configFile === null ? [] : readConfigurationFile(configFile).entries;
  return {
    dataDirectory,
    configFile,
    entries: [...outside, ...(inside === null ? [] : inside.contents.entries)],
    isEmpty,
    ...readIdentity(dataDirectory),
  };
}

/** The owner of a configuration folder chooses data_directory, so for root that must be a place of the same user. */
function refuseForeignPath(given: string, dataDirectory: string): void {
  const unsafe = whyUnsafeForRoot(dataDirectory);
  if (unsafe !== null) throw refused(unsafe);
  const { uid } = resolveRoute(join(given, 'postgresql.conf'));
  if (process.geteuid?.() !== 0 || given === dataDirectory || uid === null) return;
  if (resolveRoute(dataDirectory).endUid !== uid)
    throw refused(`${given} names the data directory ${dataDirectory}, which is a place of another user`, [
      `If that is right, make it first: install -d -o ${userNameOf(uid)} -m 700 ${dataDirectory}`,
    ]);
}

function placesOf(given: string): Pick<CloneTarget, 'dataDirectory' | 'configFile'> {
  const named = dataDirectoryNamedIn(given);
  if (!existsSync(join(given, 'PG_VERSION')) && named !== undefined)
    return { dataDirectory: named, configFile: join(given, 'postgresql.conf') };
  const folder = debianFolders().find((one) => dataDirectoryNamedIn(one) === given);
  return { dataDirectory: given, configFile: folder === undefined ? null : join(folder, 'postgresql.conf') };
}

function debianFolders(): readonly string[] {
  const list = (folder: string) =>
    existsSync(folder) ? readdirSync(folder).map((one) => join(folder, one)) : [];
  return list(debianFolder).flatMap((version) => (statSync(version).isDirectory() ? list(version) : []));
}

/** A node that replaces another keeps its port, which clients and proxies know. */
export function formerNodesPort({ entries }: Pick<CloneTarget, 'entries'>): number | undefined {
  const port = lastValue(entries, 'port');
  return port === undefined || lastValue(entries, 'pg_keeper.node_name') === undefined
    ? undefined
    : Number(port);
}

export interface Permission {
  readonly force?: boolean;
  readonly removeOld?: boolean;
}

/**
 * Adds the target's failed preconditions to `found`, and returns notes for the operator. Also locks the
 * directory, so that no worker can start there until this process ends. With `hasIdleWorker`, the caller does that later.
 */
export async function claimTarget(
  target: CloneTarget,
  permission: Permission,
  found: Refusals,
  hasIdleWorker = false,
): Promise<readonly string[]> {
  const { dataDirectory, isEmpty } = target;
  const isThere = existsSync(dataDirectory);
  const hasPlace = await found.gather(() => refuseOwner(dataDirectory));
  if (hasPlace === null && !isThere) return [];
  if (isThere && hasServerProcess(dataDirectory))
    found.add(
      refused(`a server runs in ${dataDirectory}`, ['Stop it first; be sure that it is not the master.']),
    );
  if (!hasIdleWorker && !(await claimDataDirectory(dataDirectory)))
    found.add(
      refused(`a worker, or another pgkeeper clone or rejoin, is running on ${dataDirectory}`, [
        `Stop the worker first (${howTo('stop-worker', localPlatform(dataDirectory))}).`,
      ]),
    );
  const notes: string[] = [];
  if (existsSync(copyFolderOf(dataDirectory)))
    notes.push(
      `an earlier copy was interrupted; what is left of it (${copyFolderOf(dataDirectory)}) is removed`,
    );
  const unfinished = isThere ? readUnfinished(dataDirectory) : null;
  if (unfinished !== null)
    notes.push(
      `${dataDirectory} holds half of a ${unfinished.what} from ${unfinished.source}, begun ${unfinished.since}: it is replaced`,
    );
  else if (!isEmpty) refuseOldData(target, permission, found);
  return notes;
}

function refuseOldData({ dataDirectory, fault }: CloneTarget, permission: Permission, found: Refusals): void {
  // A typo in -D must not wipe a home directory.
  if (!existsSync(join(dataDirectory, 'PG_VERSION')))
    return found.add(
      refused(
        `${dataDirectory} is not empty, and is not a PostgreSQL data directory (no PG_VERSION in it): it is not replaced, even with --force`,
        ['Give another directory with -D; or, if nothing in this one is needed, empty it yourself.'],
      ),
    );
  if (permission.force !== true)
    found.add(
      refused(`${dataDirectory} is not empty${fault === null ? '' : `, and ${fault}`}`, [
        '--force replaces what is there. It is kept beside the new data until you remove it, or --remove-old is given.',
      ]),
    );
  if (permission.removeOld !== true && !canReplace(dataDirectory))
    found.add(
      refused(
        `what is in ${dataDirectory} cannot be kept: it is a mount point or a link, has tablespaces or its WAL elsewhere, or its parent may not be written to`,
        ['pgkeeper clone --force --remove-old replaces it, and keeps nothing of it.'],
      ),
    );
}

function refuseOwner(dataDirectory: string): true {
  const own = process.getuid?.();
  const place = existsSync(dataDirectory) ? dataDirectory : dirname(dataDirectory);
  if (!existsSync(place))
    throw refused(`${place} does not exist`, ['Make it first, for the user who runs PostgreSQL.']);
  const { uid } = statSync(place);
  if (own === 0 && uid === 0)
    throw refused(`${place} belongs to root, and PostgreSQL refuses to run as root`, [
      `Make the data directory for the user who is to run the server: install -d -o postgres -g postgres -m 700 ${dataDirectory}`,
    ]);
  if (own !== 0 && existsSync(dataDirectory) && uid !== own)
    throw refused(`${dataDirectory} belongs to another user (${userNameOf(uid)})`, [
      `Run this as that user, sudo -u ${userNameOf(uid)} pgkeeper clone ..., or as root.`,
    ]);
  return true;
}

/** Finds the directory with the programs of PostgreSQL `major`. */
export function programsFor(target: CloneTarget, given: string | undefined, major: number): string {
  const asked = given ?? lastValue(target.entries, 'pg_keeper.bin_directory');
  if (asked !== undefined && asked !== '') {
    const found = readInstallation(asked, refused);
    if (found.major !== major)
      throw refused(`${asked} holds PostgreSQL ${found.version}, and the source runs ${major}`, [
        `A standby needs the same major version: install PostgreSQL ${major} here.`,
      ]);
    return found.binDirectory;
  }
  const all = allSystemInstallations();
  const fit = [...installationsOfUnits(target.dataDirectory), ...all].find((one) => one.major === major);
  if (fit === undefined) {
    const others = [...new Set(all.map(({ version }) => version))].join(', ') || 'none';
    throw refused(`PostgreSQL ${major}, which the source runs, is not installed here (found: ${others})`, [
      'Install it, or give the directory of its programs with --bin-directory.',
    ]);
  }
  return fit.binDirectory;
}

/** Checks the free space only if the old data is kept. Otherwise it is removed first, which frees room. */
export function refuseFullDisk({ dataDirectory }: CloneTarget, neededBytes: number | null): void {
  // The copy removes what an interrupted one has left, and then checks the room itself.
  const isKnown = canReplace(dataDirectory) && !existsSync(copyFolderOf(dataDirectory));
  const lack = isKnown ? freeSpaceProblem(dataDirectory, neededBytes) : null;
  if (lack !== null) throw refused(lack, ['Free up space first; the copy is made beside what is there.']);
}
