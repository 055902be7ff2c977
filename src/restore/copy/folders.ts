/** Chooses and makes the folders of a copy. */

import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { makePrivate, mayWrite, ownerFor } from '../../host/machine/owner.js';
import { isMountPoint, listTablespaces } from '../../process/copy/outside-paths.js';
import { copyRecordName, dataOf, innerFolderOf, type RestoreCopy } from '../../process/copy/restore-copy.js';
import { makeSideFolder } from '../../process/copy/side-folder.js';
import { besideOf } from '../../process/copy/unfinished-data.js';
import { makeFolder, replaceFile } from '../../process/files/durable.js';
import { pathWithin } from '../../setup/join/files.js';
import { refused } from '../../terminal/exit-codes.js';
import { shellWord } from '../../text/shell-word.js';
import { momentOf } from '../recovery/recovery-target.js';
import type { CopyRequest } from './request.js';

const newId = (): string => randomBytes(6).toString('hex');

export function chooseFolder({ dataDirectory, copyDirectory }: CopyRequest): string {
  const owner = ownerFor(dataDirectory);
  if (copyDirectory === null)
    return isMountPoint(dataDirectory) || !mayWrite(owner, dirname(dataDirectory))
      ? innerFolderOf(dataDirectory)
      : besideOf(dataDirectory, 'pgkeeper-restore');
  if (!mayWrite(owner, copyDirectory))
    throw refused(`--copy-directory ${copyDirectory} is not a directory to which ${owner.name} may write`, [
      `Make one as root, and give that: install -d -o ${shellWord(owner.name)} DIRECTORY`,
    ]);
  const real = realpathSync(copyDirectory);
  const used = [dataDirectory, join(dataDirectory, 'pg_wal'), ...listTablespaces(dataDirectory)].find(
    (path) => existsSync(path) && pathWithin(realpathSync(path), real) !== null,
  );
  if (used !== undefined)
    throw refused(`--copy-directory ${copyDirectory} lies in the node's ${used}`, [
      'Give a directory outside it.',
    ]);
  return join(real, `pgkeeper-restore-${newId()}`);
}

function refuseUsedFolder(path: string): void {
  if (existsSync(path) && readdirSync(path).length > 0)
    throw refused(`${path} holds files that restore open has not made`, ['Move them away.']);
}

/** The path of a socket has at most 107 bytes, and libpq splits it at commas. */
const fitsSocket = (folder: string): boolean => /^[\w/.-]{1,88}$/.test(folder);

export async function planCopy({ dataDirectory, target }: CopyRequest, folder: string): Promise<RestoreCopy> {
  const [id, inner] = [newId(), innerFolderOf(dataDirectory)];
  refuseUsedFolder(folder);
  // A container may have no writable place but its volume.
  const home = await makeSideFolder(dataDirectory, 'restore').catch(() => inner);
  refuseUsedFolder(home);
  const sockets = folder !== inner && fitsSocket(folder) ? folder : `/tmp/pgkeeper-restore-${id}`;
  return { id, targetTime: momentOf(target), home, folder, sockets };
}

export const tablespacesOf = ({ folder }: RestoreCopy): string => join(folder, 'tablespaces');

export function makeFolders(copy: RestoreCopy): void {
  for (const path of new Set([copy.home, copy.folder, copy.sockets])) {
    if (!existsSync(path)) makeFolder(path, 0o700);
    // Whoever reaches the socket is a superuser.
    makePrivate(ownerFor(path), path);
    replaceFile(join(path, copyRecordName), JSON.stringify(copy));
  }
  for (const path of [dataOf(copy), tablespacesOf(copy)]) makeFolder(path, 0o700);
}
