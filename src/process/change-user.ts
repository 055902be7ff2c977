/**
 * Lets root act as another user, for a while or for good. No other file changes the user of this process.
 *
 * With borrowed rights the real user is still root, so a program could regain root's rights. run-command.ts prevents that.
 */
import type { Account } from './accounts.js';
import { changeCredentials } from './credentials.js';
import type { Ids } from './files/access.js';
import { isForPgkeeper } from './passed-variables.js';

/** With `home`, a login looks there for passwords and certificates. */
type Lender = Ids & { readonly home?: string };

interface Loan {
  readonly user: Lender;
  /** What root had before. */
  readonly groups: readonly number[];
  readonly gid: number;
  readonly home: string | undefined;
}

/** Also after switchUser. */
export const wasStartedAsRoot = process.getuid?.() === 0;

let loan: Loan | null = null;
let isInSynchronousWork = false;

/** The user whose rights root has taken, or null. */
export const borrowedUser = (): Ids | null => loan?.user ?? null;

/** For a program that runs as root. Another user's home would make it read that user's start-up files. */
export const ownHome = (): string | undefined => (loan === null ? process.env['HOME'] : loan.home);

function takeGroups({ uid, gid }: Ids): void {
  try {
    changeCredentials('initgroups', uid, gid);
  } catch {
    changeCredentials('setgroups', gid);
  }
}

/** Takes the user's groups and effective ids, until giveBack. */
export function borrowRights(user: Lender): void {
  const [groups, gid] = [process.getgroups?.() ?? [], process.getegid?.() ?? 0];
  loan = { user, groups, gid, home: process.env['HOME'] };
  try {
    takeGroups(user);
    changeCredentials('setegid', user.gid);
    changeCredentials('seteuid', user.uid);
  } catch (error) {
    giveBack();
    throw error;
  }
  if (user.home !== undefined) process.env['HOME'] = user.home;
}

function giveBack(): void {
  if (loan === null) return;
  const { groups, gid, home } = loan;
  loan = null;
  changeCredentials('seteuid', 0);
  changeCredentials('setegid', gid);
  changeCredentials('setgroups', ...groups);
  if (home === undefined) delete process.env['HOME'];
  else process.env['HOME'] = home;
}

/** `work` must not wait for anything. Any user but root keeps its own rights. */
export function withRightsOf<T>({ uid, gid }: Ids, work: () => T): T {
  if (process.geteuid?.() !== 0) return work();
  borrowRights({ uid, gid });
  const wasInWork = isInSynchronousWork;
  try {
    isInSynchronousWork = true;
    return work();
  } finally {
    isInSynchronousWork = wasInWork;
    giveBack();
  }
}

/** Inside withRightsOf, for work on a file that is open already. */
export function withOwnRights<T>(work: () => T): T {
  return isInSynchronousWork ? asRoot(work) : work();
}

/**
 * The whole process has the user's rights until `work` has ended. A login needs that, because peer authentication
 * goes by the effective user at the moment of connecting.
 */
export function withRightsOfAsync<T>({ uid, gid }: Ids, work: () => Promise<T> | T): Promise<T> {
  return actingAs({ uid, gid }, work);
}

/** Also takes the account's home. */
export async function actingAs<T>(account: Lender, work: () => Promise<T> | T): Promise<T> {
  if (process.geteuid?.() !== 0) return work();
  borrowRights(account);
  try {
    return await work();
  } finally {
    giveBack();
  }
}

/**
 * Interrupts borrowed rights. `work` must use no path that another user has chosen. Every use has its row in
 * docs/internals/root.md.
 */
export function asRoot<T>(work: () => T): T {
  const user = loan?.user;
  giveBack();
  try {
    return work();
  } finally {
    if (user !== undefined) borrowRights(user);
  }
}

export async function asRootAsync<T>(work: () => Promise<T>): Promise<T> {
  const user = loan?.user;
  giveBack();
  try {
    return await work();
  } finally {
    if (user !== undefined) borrowRights(user);
  }
}

/** Gives up root's rights for the rest of this process, as sudo -u does. */
export function switchUser(account: Account): void {
  giveBack();
  takeGroups(account);
  changeCredentials('setgid', account.gid);
  changeCredentials('setuid', account.uid);
  for (const name of Object.keys(process.env)) if (!isForPgkeeper(name)) delete process.env[name];
  Object.assign(process.env, { HOME: account.home, USER: account.name, LOGNAME: account.name });
}
