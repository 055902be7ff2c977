/** Makes a command that root has started work as the server's user. The kernel then checks every path for that user. */
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Account, idsOf, lookUpAccount } from './accounts.js';
import { borrowedUser, borrowRights, switchUser, withRightsOf } from './change-user.js';
import { resolveDataPath } from './data-directory.js';
import { ownerOfServers } from './default-owner.js';
import { resolveRoute } from './files/route.js';

/** The first user who decides where `given` leads. A link or a data_directory so never gains another user's rights. */
function ownerAt(given: string): Account {
  const uid =
    resolveRoute(given).uid ??
    resolveRoute(join(given, 'postgresql.conf')).uid ??
    resolveRoute(resolveDataPath(given)).uid ??
    ownerOfServers()?.uid ??
    65_534;
  return accountOf(uid);
}

const accountOf = (uid: number): Account =>
  lookUpAccount(uid) ?? { ...idsOf(uid), name: String(uid), home: '/' };

/**
 * For the rest of the command. systemctl and root's own shell commands still run as root. `given` is a data directory,
 * or a directory of its configuration.
 */
export function actAsOwnerOf(given: string): void {
  if (process.geteuid?.() === 0) borrowRights(ownerAt(given));
}

/** For good. */
export function becomeOwnerOf(given: string): void {
  if (process.getuid?.() !== 0) return;
  const borrowed = borrowedUser();
  const owner = borrowed === null ? ownerAt(given) : accountOf(borrowed.uid);
  if (withRightsOf(owner, mayReadProgram)) switchUser(owner);
  else actAsOwnerOf(given);
}

/** A command starts further processes of the program, which may lie in a folder that only root can enter. */
export function mayReadProgram(): boolean {
  try {
    for (const path of [fileURLToPath(import.meta.url), process.execPath]) closeSync(openSync(path, 'r'));
    return true;
  } catch {
    return false;
  }
}
