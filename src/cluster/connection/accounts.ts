/** Lets root act as the user that owns a server, for a moment or for good. */
import { lstatSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { Owner } from '../../process/default-owner.js';
import { textOf } from '../../process/text-of.js';

export interface Account extends Owner {
  readonly home: string;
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
    const rows = textOf('/etc/passwd')
      .split('\n')
      .map((row) => row.split(':'));
    const [name, , , gid, , home = '/'] = rows.find((row) => row[2] === String(uid)) ?? [];
    return uid === 0 || name === undefined ? null : { name, uid, gid: Number(gid), home };
  } catch {
    return null;
  }
}

/** Node.js has initgroups, but its type declarations lack it. */
function takeGroups({ name, gid }: Account): void {
  (process as unknown as { initgroups(user: string, group: number): void }).initgroups(name, gid);
}

/** Runs `work` with the account's rights and home. It must start no program, which could regain root's rights. */
export async function actingAs<T>(account: Account, work: () => Promise<T> | T): Promise<T> {
  const [groups, gid, home] = [process.getgroups?.() ?? [], process.getegid?.() ?? 0, process.env['HOME']];
  try {
    takeGroups(account);
    process.setegid?.(account.gid);
    process.seteuid?.(account.uid);
    process.env['HOME'] = account.home;
    return await work();
  } finally {
    process.seteuid?.(0);
    process.setegid?.(gid);
    process.setgroups?.(groups);
    if (home === undefined) delete process.env['HOME'];
    else process.env['HOME'] = home;
  }
}

/** Root's other variables may hold secrets, which the account could read in a child process. */
const keptVariables = /^(PG.*|PATH|LANG|LC_.*|TZ|TERM|COLUMNS|NO_COLOR)$/;

/** Gives up root's rights for the rest of this process, as sudo -u does. */
export function become(account: Account): void {
  takeGroups(account);
  process.setgid?.(account.gid);
  process.setuid?.(account.uid);
  for (const name of Object.keys(process.env)) if (!keptVariables.test(name)) delete process.env[name];
  Object.assign(process.env, { HOME: account.home, USER: account.name, LOGNAME: account.name });
}
