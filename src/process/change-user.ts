/**
 * Lets root act as another user, for a moment or for good. No other file changes the user of this process.
 *
 * Work with borrowed rights must start no program, because that program could regain root's rights.
 */
import type { Account } from './accounts.js';
import { changeCredentials } from './credentials.js';
import type { Ids } from './files/access.js';

let isInSynchronousWork = false;

function takeGroups({ uid, gid }: Ids): void {
  try {
    changeCredentials('initgroups', uid, gid);
  } catch {
    changeCredentials('setgroups', gid);
  }
}

/** Takes the user's groups and effective ids. Returns the function that gives root its own back. */
function borrowRights({ uid, gid }: Ids): () => void {
  const [groups, ownGid] = [process.getgroups?.() ?? [], process.getegid?.() ?? 0];
  const giveBack = (): void => {
    changeCredentials('seteuid', 0);
    changeCredentials('setegid', ownGid);
    changeCredentials('setgroups', ...groups);
  };
  try {
    takeGroups({ uid, gid });
    changeCredentials('setegid', gid);
    changeCredentials('seteuid', uid);
  } catch (error) {
    giveBack();
    throw error;
  }
  return giveBack;
}

/** `work` must not wait for anything. Any user but root keeps its own rights. */
export function withRightsOf<T>(user: Ids, work: () => T): T {
  if (process.geteuid?.() !== 0) return work();
  const giveBack = borrowRights(user);
  try {
    isInSynchronousWork = true;
    return work();
  } finally {
    isInSynchronousWork = false;
    giveBack();
  }
}

/** Inside withRightsOf, for work on a file that is open already. */
export function withOwnRights<T>(work: () => T): T {
  if (!isInSynchronousWork) return work();
  const uid = process.geteuid?.() ?? 0;
  changeCredentials('seteuid', 0);
  try {
    return work();
  } finally {
    changeCredentials('seteuid', uid);
  }
}

/**
 * The whole process has the user's rights until `work` has ended. A login needs that, because peer authentication
 * goes by the effective user at the moment of connecting.
 */
export async function withRightsOfAsync<T>(user: Ids, work: () => Promise<T> | T): Promise<T> {
  if (process.geteuid?.() !== 0) return work();
  const giveBack = borrowRights(user);
  try {
    return await work();
  } finally {
    giveBack();
  }
}

/** Also takes the account's home, where a login looks for passwords and certificates. */
export async function actingAs<T>(account: Account, work: () => Promise<T> | T): Promise<T> {
  const home = process.env['HOME'];
  process.env['HOME'] = account.home;
  try {
    return await withRightsOfAsync(account, work);
  } finally {
    if (home === undefined) delete process.env['HOME'];
    else process.env['HOME'] = home;
  }
}

/** Root's other variables may hold secrets, which the account could read in a child process. */
const keptVariables = /^(PG.*|PATH|LANG|LC_.*|TZ|TERM|COLUMNS|NO_COLOR)$/;

/** Gives up root's rights for the rest of this process, as sudo -u does. */
export function switchUser(account: Account): void {
  takeGroups(account);
  changeCredentials('setgid', account.gid);
  changeCredentials('setuid', account.uid);
  for (const name of Object.keys(process.env)) if (!keptVariables.test(name)) delete process.env[name];
  Object.assign(process.env, { HOME: account.home, USER: account.name, LOGNAME: account.name });
}
