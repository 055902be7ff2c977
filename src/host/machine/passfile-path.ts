/**
 * Decides where the password file may be. Root gives that file to the server's user, who may have chosen its path in
 * the configuration or in the registry.
 */

import { existsSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { nearestExisting } from '../../process/disk/free-space.js';
import { foreignLinkOn, resolveRoute } from '../../process/files/route.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { shellWord } from '../../terminal/command-advice.js';
import { refused } from '../../terminal/exit-codes.js';
import { isRoot, mayWrite, refuseUnusableFolder, type ServerOwner, succeedsAs } from './owner.js';

export const privateFolderName = '.pgkeeper';

/** pgkeeper's own folders, and the private folder of a host whose user has another home. */
const usualFolder =
  /^\/(etc|var\/lib)\/pgkeeper$|^\/(var\/lib|home)\/(postgres|postgresql|pgsql)\/\.pgkeeper$/;

export const isUsualPlace = (owner: ServerOwner, passfile: string): boolean =>
  usualFolder.test(dirname(passfile)) || dirname(passfile) === join(owner.home, privateFolderName);

/** Why root must not read the file or give it away. Null if it may, and for other users. */
export function whyForeignPassfile(owner: ServerOwner, passfile: string): string | null {
  if (!isRoot()) return null;
  const route = resolveRoute(passfile);
  const link = foreignLinkOn(route);
  if (link !== null) return `${link} is a link to a place of another user, so root does not follow it`;
  if (!route.exists || route.endUid === owner.uid) return null;
  // The operator may have copied the file of the first host here, as root.
  const isCopy =
    route.endUid === 0 &&
    statSync(passfile).isFile() &&
    /^\*:\*:\*:[^:\n]+:.+\n?$/.test(readFileOrEmpty(passfile));
  return isCopy
    ? null
    : `${passfile} belongs to another user, and would be given to ${owner.name} with its contents`;
}

/** `named` has the paths on the command line, which root has chosen itself. */
export function refuseUnusablePassfile(
  owner: ServerOwner,
  passfile: string,
  named: readonly (string | undefined)[],
  hint: string,
): void {
  const folder = dirname(passfile);
  refuseUnusableFolder(owner, folder, hint);
  if (!isRoot()) return;
  // storePassword gives a private folder to the owner.
  const isPrivate = basename(folder) === privateFolderName && existsSync(dirname(folder));
  if (existsSync(folder) && !isPrivate && !succeedsAs(owner, 'test', ['-x', folder]))
    throw refused(`the user ${owner.name} may not enter ${folder}, so it cannot use ${passfile}`, [hint]);
  const reason = whyForeignPassfile(owner, passfile);
  if (reason !== null) throw refused(reason, ['Move it away, or use another password file.']);
  const isNamed = named.some((path) => path !== undefined && resolve(path) === passfile);
  const isOwners = existsSync(passfile) && statSync(passfile).uid === owner.uid && !isPrivate;
  const place = nearestExisting(isPrivate ? dirname(folder) : folder);
  if (isNamed || isUsualPlace(owner, passfile) || isOwners || mayWrite(owner, place)) return;
  if (isPrivate && existsSync(folder) && statSync(folder).uid === owner.uid) return;
  throw refused(
    `the cluster keeps its password in ${passfile}, where the user ${owner.name} may not create a file`,
    [
      `If that place is right, create it first: ${isPrivate ? `install -d -o ${owner.name} -m 700 ${shellWord(folder)}` : `install -D -o ${owner.name} -m 600 /dev/null ${shellWord(passfile)}`}`,
    ],
  );
}
