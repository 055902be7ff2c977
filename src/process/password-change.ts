/**
 * Keeps a host's password file right while the workers' password changes. A role has one password, and each server
 * gets the new one when it replays ALTER ROLE. So until all have it, the file has a line for each server.
 */

import { pbkdf2Sync } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { keywordOf, withKeywords } from '../core/formats/conninfo.js';
import { parseTarget, withClient } from '../postgres/client/connect.js';
import { sqlStateOf } from '../postgres/client/failure.js';
import { passwordFromFile } from '../postgres/client/passfile.js';
import { inHome } from '../postgres/client/service-file.js';
import { removeEntryAsync, rewriteFileAsync } from './files/durable-async.js';
import { withEditLock } from './files/edit-lock.js';
import {
  splitServerLines,
  withOnePassword,
  withPasswordForOthers,
  withServerLine,
} from './passfile-lines.js';

/** Has the new password on its first line, and the old one on its second. */
export const preparedFileOf = (passfile: string): string => `${passfile}.next`;

export interface PreparedPassword {
  readonly next: string;
  readonly old: string;
}

export interface OpenChange extends PreparedPassword {
  /** A server has the new password. */
  readonly isApplied: boolean;
  /** The conninfos with which the new password does not work yet. Empty until the change is applied. */
  readonly waiting: readonly string[];
}

const trial = {
  applicationName: 'pgkeeper password',
  connectTimeoutMs: 1500,
  // A busy server accepts the connection at once, but its login may take seconds.
  startupTimeoutMs: 5000,
  isLoginOnly: true,
  whenFull: 'fail',
} as const;

const textAt = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '');

export async function readPrepared(passfile: string): Promise<PreparedPassword | null> {
  const [next, old] = (await textAt(preparedFileOf(passfile))).split('\n');
  return next && old ? { next, old } : null;
}

/** Shows whether two hosts have prepared the same password. Every role can see it, so it has only 8 bits. */
export function preparedNotice({ next }: PreparedPassword, node: string): string {
  return `pgkeeper host password-${pbkdf2Sync(next, 'pgkeeper', 1, 1, 'sha256').toString('hex')} ${node}`.slice(
    0,
    63,
  );
}

/** `conninfos` lead to all servers of the cluster, and `ownConninfo` to the local one. Null unless a change is still under way. */
export async function followPasswordChange(
  ownConninfo: string,
  conninfos: readonly string[],
  mayFinish: boolean,
): Promise<OpenChange | null> {
  const passfile = keywordOf(ownConninfo, 'passfile');
  const prepared = passfile === undefined ? null : await readPrepared(passfile);
  if (passfile === undefined || prepared === null) return null;
  const { user } = parseTarget(ownConninfo);
  const servers = [ownConninfo, ...conninfos].filter((one) => sharesPassword(one, ownConninfo, prepared));
  // A silent server must not delay the lines of the others.
  let written = Promise.resolve();
  const accepted = await Promise.all(
    servers.map(async (server) => {
      const inUse = passwordFromFile(passfile, parseTarget(server));
      const password = await acceptedPassword(server, inUse, prepared);
      if (password !== null && password !== inUse) {
        written = written.then(() =>
          editPassfile(passfile, (text) => withServerLine(text, parseTarget(server), password)),
        );
        await written;
      }
      return password;
    }),
  );
  const targets = servers.map(parseTarget);
  const isApplied = accepted.includes(prepared.next);
  // A node that joins has the master's password. A failover can lose ALTER ROLE, and then that is the old one again.
  const isUndone =
    !isApplied && accepted.includes(prepared.old) && defaultPassword(ownConninfo) === prepared.next;
  // A server that admits the old password may not ask for one.
  const acceptsNext = await Promise.all(
    servers.map(
      (server, i) =>
        isApplied &&
        accepted[i] !== null &&
        (accepted[i] === prepared.next || tryLogin(server, prepared.next)),
    ),
  );
  const waiting = isApplied ? servers.filter((_, i) => acceptsNext[i] !== true) : [];
  if (mayFinish && isApplied && waiting.length === 0) {
    await editPassfile(passfile, (text) => withOnePassword(text, targets, user, prepared.next), true);
    return null;
  }
  if (mayFinish && (isApplied || isUndone))
    await editPassfile(passfile, (text) =>
      withPasswordForOthers(text, targets, user, isApplied ? prepared.next : prepared.old),
    );
  return { ...prepared, isApplied, waiting };
}

/** The password that the file of this login has for a server without a line of its own. */
export function defaultPassword(login: string): string | undefined {
  return passwordFromFile(keywordOf(login, 'passfile'), { ...parseTarget(login), calledHost: '' });
}

/** False if `server` has another role, file or password than the worker's own login, as a witness may. */
export function sharesPassword(
  server: string,
  ownConninfo: string,
  { old, next }: PreparedPassword,
): boolean {
  const passfile = keywordOf(ownConninfo, 'passfile');
  return (
    (keywordOf(server, 'passfile') ?? process.env['PGPASSFILE'] ?? inHome('.pgpass')) === passfile &&
    !keywordOf(server, 'password') &&
    parseTarget(server).user === parseTarget(ownConninfo).user &&
    [undefined, old, next].includes(passwordFromFile(passfile, parseTarget(server)))
  );
}

export async function cancelPasswordChange(passfile: string): Promise<void> {
  await editPassfile(passfile, (text) => splitServerLines(text).rest, true);
}

/** A refused login is logged, and may count towards a lockout. So the other password waits until this one fails. */
async function acceptedPassword(
  server: string,
  inUse: string | undefined,
  { old, next }: PreparedPassword,
): Promise<string | null> {
  for (const password of new Set([inUse ?? old, next, old])) {
    const isAccepted = await tryLogin(server, password);
    if (isAccepted !== false) return isAccepted ? password : null;
  }
  return null;
}

/** Null if the login fails for another reason than the password. */
export function tryLogin(server: string, password: string): Promise<boolean | null> {
  return withClient(withKeywords(server, { password }), trial, async () => true).catch((error: unknown) =>
    sqlStateOf(error) === '28P01' ? false : null,
  );
}

/**
 * Commands and all workers of a host share the file. An edit that overlapped the last one of a change would bring the
 * old password back, and nobody would know the new one any more.
 */
export function editPassfile(
  passfile: string,
  edit: (text: string) => string,
  endsChange = false,
): Promise<void> {
  return withEditLock(passfile, async () => {
    const text = await readFile(passfile, 'utf8');
    const edited = edit(text);
    if (edited !== text && (await readPrepared(passfile)) !== null) await rewriteFileAsync(passfile, edited);
    if (endsChange) await removeEntryAsync(preparedFileOf(passfile));
  });
}
