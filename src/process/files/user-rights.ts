/**
 * Root opens a user's files with that user's rights. A link or an include line then reaches only what that user
 * could reach anyway.
 */
import { readFileSync, statSync } from 'node:fs';
import { bytesOfText } from '../raw-text.js';
import type { Ids } from './access.js';
import { foreignLinkOn, routeOf } from './route.js';

let mayChangeUser = false;
let hasChangedUser = false;

/**
 * A change of user waits for every thread, also for one that hangs on a disk. So the worker and its guard do not call
 * this.
 */
export function useRightsOfUsers(): void {
  mayChangeUser = true;
}

/** The group `nogroup` stands in for a user that /etc/passwd lacks. */
export function idsOf(uid: number): Ids {
  const row = readFileSync('/etc/passwd', 'utf8')
    .split('\n')
    .map((line) => line.split(':'))
    .find((fields) => fields[2] === String(uid));
  return { uid, gid: Number(row?.[3] ?? 65_534) };
}

/** `work` must not wait for anything. It must start no program, which could regain root's rights. */
export function withRightsOf<T>({ uid, gid }: Ids, work: () => T): T {
  if (process.geteuid?.() !== 0) return work();
  const [groups, ownGid] = [process.getgroups?.() ?? [], process.getegid?.() ?? 0];
  try {
    takeGroups({ uid, gid });
    process.setegid?.(gid);
    process.seteuid?.(uid);
    hasChangedUser = true;
    return work();
  } finally {
    hasChangedUser = false;
    process.seteuid?.(0);
    process.setegid?.(ownGid);
    process.setgroups?.(groups);
  }
}

function takeGroups({ uid, gid }: Ids): void {
  try {
    // Node.js has initgroups, but its type declarations lack it.
    (process as unknown as { initgroups(user: number, group: number): void }).initgroups(uid, gid);
  } catch {
    process.setgroups?.([gid]);
  }
}

/** Inside withRightsOf, for work on a file that is open already. */
export function withOwnRights<T>(work: () => T): T {
  if (!hasChangedUser) return work();
  const uid = process.geteuid?.() ?? 0;
  process.seteuid?.(0);
  try {
    return work();
  } finally {
    process.seteuid?.(uid);
  }
}

/** Uses the rights of the user who has chosen what `path` is. Root keeps its own for an entry of its own. */
export function withRightsAt<T>(path: string, work: () => T): T {
  if (!mayChangeUser || process.geteuid?.() !== 0 || path.startsWith('/proc/')) return work();
  const { uid, link, endUid } = routeOf(path);
  return uid === null || (link === null && endUid === 0) ? work() : withRightsOf(idsOf(uid), work);
}

/** Reads a file that the server's user may have replaced by a link. */
export function readUsersFile(path: string): Buffer {
  const name = bytesOfText(path);
  if (!mayChangeUser && process.geteuid?.() === 0 && !path.startsWith('/proc/')) {
    const link = foreignLinkOn(routeOf(path));
    if (link !== null && (statSync(name).mode & 0o004) === 0)
      throw Object.assign(new Error(`${link} is a link to a private file of another user`), {
        code: 'EACCES',
      });
  }
  return withRightsAt(path, () => readFileSync(name));
}
