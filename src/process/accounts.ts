/** The users of this host. No other file reads /etc/passwd. */
import { lstatSync, readFileSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { Ids } from './files/access.js';

export interface Account extends Ids {
  readonly name: string;
  readonly home: string;
}

const nogroup = 65_534;

/** The image renames its user with nss_wrapper, and initdb and peer authentication go by that name. */
function passwdText(): string {
  try {
    const wrapped = process.env['LD_PRELOAD']?.includes('nss_wrapper') && process.env['NSS_WRAPPER_PASSWD'];
    return readFileSync(wrapped || '/etc/passwd', 'utf8');
  } catch {
    return '';
  }
}

/** `user` is a name or a uid. */
export function lookUpAccount(user: string | number, passwd = passwdText()): Account | null {
  const [name, , uid, gid = nogroup, , home = '/'] =
    passwd
      .split('\n')
      .map((line) => line.split(':'))
      .find((fields) => fields[typeof user === 'string' ? 0 : 2] === String(user)) ?? [];
  return name === undefined ? null : { name, uid: Number(uid), gid: Number(gid), home };
}

/** The group `nogroup` stands in for a user that /etc/passwd lacks. */
export function idsOf(uid: number): Ids {
  return { uid, gid: lookUpAccount(uid)?.gid ?? nogroup };
}

/**
 * The owner of a file or folder. Null for root, and for a path through another user's link: that user would
 * choose whose rights root takes.
 */
export function accountOwning(path: string): Account | null {
  try {
    const { uid } = statSync(path);
    for (let part = resolve(path); part !== '/'; part = dirname(part)) {
      const stats = lstatSync(part);
      if (stats.isSymbolicLink() && stats.uid !== 0 && stats.uid !== uid) return null;
    }
    return uid === 0 ? null : lookUpAccount(uid);
  } catch {
    return null;
  }
}
