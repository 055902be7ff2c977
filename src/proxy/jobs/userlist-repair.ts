/**
 * Puts the pool's password back into a userlist.txt that has none. Nobody can log in to the console of such a pool, so no
 * worker could close it, and its errors would keep new clients from trying another pool.
 */
import { constants } from 'node:fs';
import { access, readFile, writeFile } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { poolRole } from '../../postgres/upkeep/pool-login.js';
import { hasCode } from '../../process/files/access.js';
import { replaceFileAsync } from '../../process/files/durable-async.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { ownersOf } from '../../process/socket-owners.js';
import { tcpSockets } from '../../process/tcp-sockets.js';
import { formatUserlist, passwordInUserlist } from '../files/pgbouncer-ini.js';

/** PgBouncer stops reading at any other line. */
const wholeLine = /^"([^"]|"")+"\s+"([^"]|"")*"/;

/** `port` is the pool's. Returns whether it has written the file. The worker may lack the rights for that. */
export async function repairUserlist(
  path: string,
  port: number,
  readPassword: () => Promise<string | null>,
): Promise<boolean> {
  // A pool's console may have named the path, and must not make the worker write any other file.
  if (basename(path) !== 'userlist.txt') return false;
  const text = await readFile(path, 'utf8').catch((error: unknown) =>
    hasCode(error, 'ENOENT') ? undefined : null,
  );
  if (text === null || passwordInUserlist(text ?? '') !== null) return false;
  const mayWrite = await access(text === undefined ? dirname(path) : path, constants.W_OK).then(
    () => true,
    () => false,
  );
  const password = mayWrite ? await readPassword() : null;
  if (password === null) return false;
  const others = (text ?? '')
    .split('\n')
    .filter((line) => wholeLine.test(line) && !line.startsWith(`"${poolRole}"`));
  const whole = formatUserlist(password) + others.map((line) => `${line}\n`).join('');
  // The folder is usually root's, so an existing file is written in place.
  await (text === undefined ? replaceFileAsync(path, whole) : writeFile(path, whole));
  // PgBouncer does not notice the change by itself, and its console may admit nobody.
  const listeners = tcpSockets().filter((one) => one.isListening && one.port === port);
  for (const pid of ownersOf(listeners.map(({ host, file }) => ({ address: host, file }))))
    if (readFileOrEmpty(`/proc/${pid}/comm`).startsWith('pgbouncer')) process.kill(pid, 'SIGHUP');
  return true;
}
