/**
 * Keeps a host's password file right while the workers' password changes. A role has one password, and each server
 * gets the new one when it replays ALTER ROLE. So until all have it, the file has a line for each that differs.
 */
import { pbkdf2Sync } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { keywordOf, withKeywords } from '../core/formats/conninfo.js';
import { parseTarget, withClient } from '../postgres/client/connect.js';
import { sqlStateOf } from '../postgres/client/failure.js';
import { defaultSocketFolders } from '../postgres/client/node-address.js';
import { passwordFromFile } from '../postgres/client/passfile.js';
import { removeEntryAsync, rewriteFileAsync } from './files/durable-async.js';

/** Has the new password on its first line, and the old one on its second. */
export const preparedFileOf = (passfile: string): string => `${passfile}.next`;

export interface PreparedPassword {
  readonly next: string;
  readonly old: string;
}

const [begin, end] = ['# BEGIN pgkeeper password', '# END pgkeeper password'];
const block = new RegExp(`^${begin}\n[^]*?${end}\n`);
const trial = {
  applicationName: 'pgkeeper password',
  connectTimeoutMs: 1500,
  isLoginOnly: true,
  whenFull: 'fail',
} as const;

const escaped = (text: string): string => text.replace(/[\\:]/g, '\\$&');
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
): Promise<PreparedPassword | null> {
  const passfile = keywordOf(ownConninfo, 'passfile');
  const prepared = passfile === undefined ? null : await readPrepared(passfile);
  if (passfile === undefined || prepared === null) return null;
  const { user } = parseTarget(ownConninfo);
  // A witness may have a line with a password of its own.
  const isChanging = (server: string): boolean =>
    [undefined, prepared.old, prepared.next].includes(passwordFromFile(passfile, parseTarget(server)));
  const servers = [ownConninfo, ...conninfos].filter(
    (one) =>
      keywordOf(one, 'passfile') === passfile &&
      !keywordOf(one, 'password') &&
      parseTarget(one).user === user &&
      isChanging(one),
  );
  // A silent server must not delay the lines of the others.
  let written = Promise.resolve();
  const accepted = await Promise.all(
    servers.map(async (server) => {
      const inUse = passwordFromFile(passfile, parseTarget(server));
      const password = await acceptedPassword(server, inUse, prepared);
      if (password !== null && password !== inUse) {
        written = written.then(() =>
          editPassfile(passfile, (text) => withServerLine(text, server, password)),
        );
        await written;
      }
      return password;
    }),
  );
  if (!mayFinish || !accepted.includes(prepared.next)) return prepared;
  // A server that admits the old password may not ask for one.
  const acceptsNext = servers.map(
    (server, i) => accepted[i] === prepared.next || tryLogin(server, prepared.next),
  );
  if ((await Promise.all(acceptsNext)).some((one) => one !== true)) return prepared;
  await finishPasswordChange(passfile, user, prepared.next);
  return null;
}

/** Leaves one line with that password. */
async function finishPasswordChange(passfile: string, user: string, password: string): Promise<void> {
  const start = `*:*:*:${escaped(user)}:`;
  await editPassfile(passfile, (text) => {
    const lines = text
      .replace(block, '')
      .split('\n')
      .filter((line) => line !== '');
    // Earlier lines stay in front, because the first match counts.
    const position = Math.max(
      0,
      lines.findIndex((line) => line.startsWith(start)),
    );
    const others = lines.filter((line) => !line.startsWith(start));
    return `${others.toSpliced(position, 0, start + escaped(password)).join('\n')}\n`;
  });
  await removeEntryAsync(preparedFileOf(passfile));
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
function tryLogin(server: string, password: string): Promise<boolean | null> {
  return withClient(withKeywords(server, { password }), trial, async () => true).catch((error: unknown) =>
    sqlStateOf(error) === '28P01' ? false : null,
  );
}

function withServerLine(text: string, server: string, password: string): string {
  const { calledHost, port, user } = parseTarget(server);
  // libpq calls its default socket directory localhost.
  const hosts = defaultSocketFolders.includes(calledHost) ? [calledHost, 'localhost'] : [calledHost];
  const starts = hosts.map((host) => `${escaped(host)}:${port}:*:${escaped(user)}:`);
  const others = (block.exec(text)?.[0].split('\n').slice(1, -2) ?? []).filter(
    (line) => !starts.some((start) => line.startsWith(start)),
  );
  return [
    begin,
    ...starts.map((start) => start + escaped(password)),
    ...others,
    end,
    text.replace(block, ''),
  ].join('\n');
}

async function editPassfile(passfile: string, edit: (text: string) => string): Promise<void> {
  const text = await readFile(passfile, 'utf8');
  // The workers of one host share the file, and another may have finished the change.
  if ((await readPrepared(passfile)) !== null) await rewriteFileAsync(passfile, edit(text));
}
