/**
 * Changes to files that survive a power cut. When a function returns, its change is on the disk. After a cut
 * before that, a file is the old one or the new one.
 *
 * These functions block while the disk hangs. Code that runs beside a live master uses durable-async.ts.
 */

import {
  closeSync,
  constants,
  existsSync,
  fchmodSync,
  fchownSync,
  fsyncSync,
  ftruncateSync,
  lstatSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { asRoot, withOwnRights } from '../change-user.js';
import { type Access, fileBehind, hasCode, type Ids, mayKeepOwner, temporaryFor } from './access.js';
import { isInTrustedFolder, withRightsAt } from './user-rights.js';

/**
 * Writes a file of pgkeeper's own. By default it gets mode 0600 and the owner of its folder. A symbolic link
 * at `path` is replaced, not followed.
 */
export function replaceFile(path: string, content: string | Uint8Array, given: Partial<Access> = {}): void {
  const work = (): void => withRightsAt(dirname(path), () => replace(path, content, given));
  if (isInTrustedFolder(path)) asRoot(work);
  else work();
}

function replace(path: string, content: string | Uint8Array, given: Partial<Access>): void {
  const folder = statSync(dirname(path));
  const access = { uid: given.uid ?? folder.uid, gid: given.gid ?? folder.gid, mode: given.mode ?? 0o600 };
  const temporary = temporaryFor(path);
  try {
    rmSync(temporary, { force: true });
    write(temporary, 'wx', content, access);
    renameSync(temporary, path);
  } catch (error) {
    rmSync(temporary, { force: true });
    // A full disk has no room for a temporary file, and the fence must still be written.
    if (!hasCode(error, 'ENOSPC', 'EDQUOT') || !fitsInto(path, content)) throw error;
    return write(path, constants.O_RDWR | constants.O_NOFOLLOW, content, access);
  }
  flush(dirname(path));
}

/** Replaces the content of an operator's file. Its owner and mode stay, and so does a symbolic link to it. */
export function rewriteFile(path: string, content: string | Uint8Array): void {
  const file = fileBehind(path);
  replaceFile(file, content, lstatSync(file));
}

/** Removes a file, or a folder with its content. It may be missing. */
export function removeEntry(path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return;
  rmSync(path, { recursive: true, force: true });
  flush(dirname(path));
}

/** Removes a file, which may be missing. It never enters a folder, so root may use it among another user's files. */
export function removeFile(path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return;
  rmSync(path, { force: true });
  flush(dirname(path));
}

/** Renames a file or a folder whose content is on the disk already. */
export function moveEntry(from: string, to: string): void {
  renameSync(from, to);
  for (const folder of new Set([dirname(to), dirname(from)])) flush(folder);
}

/** Makes the folder and its missing parents. Root gives them to `owner`. */
export function makeFolder(path: string, mode: number, owner?: Ids): void {
  if (existsSync(path)) return;
  makeFolder(dirname(path), mode, owner);
  mkdirSync(path, { mode });
  withFile(path, constants.O_DIRECTORY | constants.O_NOFOLLOW, (folder) => {
    if (owner !== undefined && process.geteuid?.() === 0) fchownSync(folder, owner.uid, owner.gid);
    fsyncSync(folder);
  });
  flush(dirname(path));
}

/** Puts on the disk a file, or a folder's list of names, that was changed in another way. */
export function flush(path: string): void {
  try {
    withFile(path, constants.O_RDONLY | constants.O_NONBLOCK, fsyncSync);
  } catch (error) {
    // As in PostgreSQL: a folder may be unreadable, and some file systems cannot flush one.
    if (!hasCode(error, 'EACCES', 'EINVAL')) throw error;
  }
}

function write(path: string, flags: string | number, content: string | Uint8Array, access: Access): void {
  withFile(path, flags, (file) => {
    withOwnRights(() => {
      if (mayKeepOwner(access)) fchownSync(file, access.uid, access.gid);
      fchmodSync(file, access.mode & 0o777);
    });
    writeFileSync(file, content);
    ftruncateSync(file, Buffer.byteLength(content));
    fsyncSync(file);
  });
}

function withFile(path: string, flags: string | number, use: (file: number) => void): void {
  const file = openSync(path, flags, 0o600);
  try {
    use(file);
  } finally {
    closeSync(file);
  }
}

/** Does the content fit into the blocks already allocated to the file? */
function fitsInto(path: string, content: string | Uint8Array): boolean {
  return existsSync(path) && Buffer.byteLength(content) <= statSync(path).blocks * 512;
}
