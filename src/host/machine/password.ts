/**
 * The password of the workers' role. Each host keeps it in a password file of libpq, which the conninfos
 * name. It is therefore in no table, command line or statement. Each cluster has its own file, because the
 * one line in it must match every node.
 */

import { randomBytes } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { passwordFromFile } from '../../postgres/client/passfile.js';
import { isAmbiguousPassword } from '../../postgres/client/saslprep.js';
import { ownPath } from '../../postgres/client/secret-files.js';
import { asRoot, withRightsOf } from '../../process/change-user.js';
import { replaceFile } from '../../process/files/durable.js';
import { splitServerLines } from '../../process/passfile-lines.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import {
  askPassword as askFor,
  lastingPasswordInFile,
  passwordInFile,
} from '../../terminal/given-password.js';
import { isSupervised } from '../../terminal/supervisor.js';
import type { SetupOptions } from './options.js';
import { isRoot, makeFolderFor, makePrivate, mayWrite, type ServerOwner } from './owner.js';
import { isUsualPlace, privateFolderName, whyForeignPassfile } from './passfile-path.js';

export const workerRole = 'pgkeeper';

/** A folder that outlives rewinds and copies of the data directory. */
export function privateFolder(owner: ServerOwner, dataDirectory: string): string {
  if (owner.home !== '' && mayWrite(owner, owner.home)) return join(owner.home, privateFolderName);
  return isRoot() ? '/var/lib/pgkeeper' : join(dirname(dataDirectory), privateFolderName);
}

export function newPassfile(owner: ServerOwner, dataDirectory: string): string {
  return join(privateFolder(owner, dataDirectory), `${randomBytes(4).toString('hex')}.pgpass`);
}

/** The password from --password-file or -W. Null without either. */
export async function givenPassword(options: SetupOptions, role: string): Promise<string | null> {
  const { passwordFile, password } = options;
  // `run` starts `join` after it has logged in with that file.
  if (passwordFile !== undefined && isSupervised()) return lastingPasswordInFile(passwordFile);
  if (passwordFile !== undefined)
    return passwordInFile(passwordFile, [
      'For pgkeeper join, copy it from the host on which pgkeeper init ran. Or leave out --password-file, and paste what pgkeeper password show prints there.',
    ]);
  return password === true ? askPassword(role) : null;
}

/** For a password that the workers' role is about to get. */
export function validateNewPassword(password: string): string {
  if (isAmbiguousPassword(password))
    throw wrongUsage(
      'the new password has Unicode characters that clients hash in different ways, so some logins would fail',
      ['Choose one without emoji, invisible characters and mixed writing directions. ASCII always works.'],
    );
  return password;
}

export function askPassword(role: string): Promise<string> {
  return askFor(`user ${role}`);
}

export function storedPassword(owner: ServerOwner, passfile: string, user: string): string | undefined {
  if (whyForeignPassfile(owner, passfile) !== null) return undefined;
  const read = (path: string): string | undefined =>
    passwordFromFile(path, { host: '', calledHost: '', port: 0, database: '', user });
  // The operator may have copied the file here, as root.
  return read(isUsualPlace(owner, passfile) ? ownPath(passfile) : passfile);
}

/**
 * Adds the role's line to a password file, or replaces it. Other lines stay. The file is written even if it
 * has that line: the operator may have copied it here as root, and libpq must be able to use it as the owner.
 */
export function storePassword(owner: ServerOwner, passfile: string, role: string, password: string): void {
  // refuseUnusablePassfile has accepted the place.
  asRoot(() => writePassword(owner, passfile, role, password));
}

function writePassword(owner: ServerOwner, passfile: string, role: string, password: string): void {
  const escaped = (text: string): string => text.replace(/[\\:]/g, '\\$&');
  const start = `*:*:*:${escaped(role)}:`;
  const reason = whyForeignPassfile(owner, passfile);
  if (reason !== null) throw refused(reason);
  // The lines of an open change stay in front, because the first match counts.
  const { block, rest } = splitServerLines(withRightsOf(owner, () => readFileOrEmpty(passfile)));
  const others = rest.split('\n').filter((line) => line !== '' && !line.startsWith(start));
  const folder = dirname(passfile);
  makeFolderFor(owner, folder);
  if (isRoot() && basename(folder) === privateFolderName) makePrivate(owner, folder);
  replaceFile(passfile, `${block}${[start + escaped(password), ...others].join('\n')}\n`, owner);
}
