/** The user of the system who owns the server, and the folders that this user gets or needs. */

import { spawnSync } from 'node:child_process';
import {
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  fstatSync,
  lchownSync,
  openSync,
  statSync,
} from 'node:fs';
import { homedir } from 'node:os';
import { dirname } from 'node:path';
import { currentInvocation, otherOwnerHint } from '../../cluster/connection/server-owner.js';
import { type Account, lookUpAccount } from '../../process/accounts.js';
import { asRoot } from '../../process/change-user.js';
import { type Owner, ownerOfServers } from '../../process/default-owner.js';
import { nearestExisting } from '../../process/disk/free-space.js';
import { makeFolder } from '../../process/files/durable.js';
import { foreignLinkOn, resolveRoute, whyUnsafeForRoot } from '../../process/files/route.js';
import { withRightsAt } from '../../process/files/user-rights.js';
import { variablesForOthers } from '../../process/run-command.js';
import { refused } from '../../terminal/exit-codes.js';

export type ServerOwner = Account;

export const isRoot = (): boolean => process.getuid?.() === 0;

/** For root, that is the owner of the directory or of its nearest parent, or else postgres. */
export function ownerFor(dataDirectory: string): ServerOwner {
  const stranger = otherOwnerHint(dataDirectory, currentInvocation());
  const asRoot = currentInvocation().command === 'run' ? [] : ['Or run it as root.'];
  if (stranger !== null) throw refused(`${dataDirectory} cannot be used`, [stranger, ...asRoot]);
  const unsafe = whyUnsafeForRoot(dataDirectory);
  if (unsafe !== null) throw refused(unsafe);
  const place = statSync(nearestExisting(dataDirectory));
  const own = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  const { uid, gid } = isRoot() && place.uid !== 0 ? place : (ownerOfServers() ?? own);
  const account = lookUpAccount(uid);
  const name = account?.name || spawnSync('id', ['-nu', String(uid)], { encoding: 'utf8' }).stdout.trim();
  return { name: name || String(uid), uid, gid, home: isRoot() ? (account?.home ?? '') : homedir() };
}

/** Runs a program as the owner, and says whether it succeeded. */
export function succeedsAs({ uid, gid }: Owner, program: string, args: readonly string[]): boolean {
  const asOther = isRoot() ? { uid, gid, env: variablesForOthers(), detached: true } : {};
  return asRoot(() => spawnSync(program, args, { cwd: '/', stdio: 'ignore', ...asOther })).status === 0;
}

export function mayWrite(owner: Owner, folder: string): boolean {
  return succeedsAs(owner, 'test', ['-d', folder, '-a', '-w', folder, '-a', '-x', folder]);
}

/** Refuses a folder that cannot be made for the owner, or that the owner could not reach. */
export function refuseUnusableFolder(owner: Owner, folder: string, hint: string): void {
  const there = nearestExisting(folder);
  if (!statSync(there).isDirectory()) throw refused(`${there} is not a directory`, [hint]);
  const above = there === folder ? dirname(folder) : there;
  if (isRoot() ? succeedsAs(owner, 'test', ['-x', above]) : mayWrite(owner, there)) return;
  const what = isRoot() ? `enter ${above}` : `write to ${there}`;
  throw refused(`the user ${owner.name} may not ${what}, so it cannot use ${folder}`, [hint]);
}

/** Makes the folder and its missing parents for the owner. */
export function makeFolderFor(owner: Owner, folder: string): void {
  withRightsAt(folder, () => makeFolder(folder, 0o700, owner));
}

/** Gives a folder to the owner alone. It is checked after it is open, so no link can take its place meanwhile. */
export function makePrivate(owner: Owner, folder: string): void {
  const opened = openSync(folder, constants.O_DIRECTORY);
  try {
    if (isRoot()) {
      const [there, route] = [fstatSync(opened), resolveRoute(folder)];
      const isSame = route.exists && route.endUid === there.uid;
      if (!isSame || foreignLinkOn(route) !== null || ![0, owner.uid].includes(there.uid))
        throw refused(
          `${folder} leads to a directory of another user, so root does not give it to ${owner.name}`,
        );
      fchownSync(opened, owner.uid, owner.gid);
    }
    fchmodSync(opened, 0o700);
  } finally {
    closeSync(opened);
  }
}

export function giveTo({ uid, gid }: Owner, path: string): void {
  if (isRoot()) lchownSync(path, uid, gid);
}
