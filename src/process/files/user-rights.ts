/**
 * Root opens a user's files with that user's rights. A link or an include line then reaches only what that user
 * could reach anyway.
 */
import { readFileSync, statSync } from 'node:fs';
import { idsOf } from '../accounts.js';
import { withRightsOf } from '../change-user.js';
import { bytesOfText } from '../raw-text.js';
import { foreignLinkOn, resolveRoute } from './route.js';

let mayChangeUser = false;

/**
 * A change of user waits for every thread, also for one that hangs on a disk. So the worker and its guard do not call
 * this.
 */
export function useRightsOfUsers(): void {
  mayChangeUser = true;
}

/** Uses the rights of the user who has chosen what `path` is. Root keeps its own for an entry of its own. */
export function withRightsAt<T>(path: string, work: () => T): T {
  if (!mayChangeUser || process.geteuid?.() !== 0 || path.startsWith('/proc/')) return work();
  const { uid, link, endUid } = resolveRoute(path);
  return uid === null || (link === null && endUid === 0) ? work() : withRightsOf(idsOf(uid), work);
}

/** Reads a file that the server's user may have replaced by a link. */
export function readUsersFile(path: string): Buffer {
  const name = bytesOfText(path);
  if (!mayChangeUser && process.geteuid?.() === 0 && !path.startsWith('/proc/')) {
    const link = foreignLinkOn(resolveRoute(path));
    if (link !== null && (statSync(name).mode & 0o004) === 0)
      throw Object.assign(new Error(`${link} is a link to a private file of another user`), {
        code: 'EACCES',
      });
  }
  return withRightsAt(path, () => readFileSync(name));
}
