/** What /proc shows of a running postmaster. Every read is asynchronous, because the disk may hang. */

import { readFile, readlink, realpath } from 'node:fs/promises';
import { parsePidFile, pidFilePath } from './pid-file.js';
import { findServerProcess } from './processes.js';

const readFileOrEmpty = (path: string) => readFile(path, 'utf8').catch(() => '');

/** The postmaster that runs in the data directory. Null if none does, or if /proc does not show it. */
export async function runningPostmaster(
  dataDirectory: string,
): Promise<{ readonly pid: number; readonly startedAt: string } | null> {
  const { pid, startedAt } = parsePidFile(await readFileOrEmpty(pidFilePath(dataDirectory)));
  if (pid === null) return null;
  const place = await readlink(`/proc/${pid}/cwd`).catch(({ code }: NodeJS.ErrnoException) => {
    // Root in a container may not see the working directory of another user's process.
    const isHidden = code === 'EACCES' && process.getuid?.() === 0;
    const runs = isHidden && findServerProcess(dataDirectory, pid) !== null;
    return runs ? realpath(dataDirectory) : null;
  });
  return place !== null && place === (await realpath(dataDirectory)) ? { pid, startedAt } : null;
}

/** The pid of the postmaster if it has begun a shutdown in any mode, or else null. */
export async function stoppingPostmaster(dataDirectory: string): Promise<number | null> {
  const { pid, status } = parsePidFile(await readFileOrEmpty(pidFilePath(dataDirectory)));
  return status === 'stopping' && (await runningPostmaster(dataDirectory))?.pid === pid ? pid : null;
}

/** The postmaster's environment, which may hold the command's credentials. Empty if the server is down. */
export async function postmasterEnvironment(
  dataDirectory: string,
): Promise<Readonly<Record<string, string>>> {
  const running = await runningPostmaster(dataDirectory);
  const text = running === null ? '' : await readFileOrEmpty(`/proc/${running.pid}/environ`);
  return Object.fromEntries(
    text.split('\0').flatMap((entry) => {
      const at = entry.indexOf('=');
      return at > 0 ? [[entry.slice(0, at), entry.slice(at + 1)]] : [];
    }),
  );
}

/** The user and the groups of the running postmaster, or null. */
export async function postmasterIds(
  dataDirectory: string,
): Promise<{ readonly uid: number; readonly groups: readonly number[] } | null> {
  const running = await runningPostmaster(dataDirectory);
  const lines = running === null ? [] : (await readFileOrEmpty(`/proc/${running.pid}/status`)).split('\n');
  const numbers = (key: string) =>
    lines
      .find((line) => line.startsWith(key))
      ?.match(/\d+/g)
      ?.map(Number) ?? [];
  const [, uid] = numbers('Uid:');
  return uid === undefined ? null : { uid, groups: [...numbers('Gid:'), ...numbers('Groups:')] };
}
