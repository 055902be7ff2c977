/**
 * Changes a server's files without a session: settings in postgresql.auto.conf, as ALTER SYSTEM writes them,
 * and empty signal files.
 */

import { closeSync, constants, existsSync, fchownSync, openSync, statSync } from 'node:fs';
import { open, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseLine } from './configuration-file.js';
import { replaceFile } from './files/durable.js';
import { readUsersFile } from './files/user-rights.js';
import { bytesOfText, textOfBytes } from './raw-text.js';
import { runProgram } from './run-command.js';

/** Sets or removes (null) settings in a file like postgresql.auto.conf, which is replaced atomically. */
export function changeConfiguration(path: string, changes: Readonly<Record<string, string | null>>): void {
  const before = existsSync(path) ? textOfBytes(readUsersFile(path)) : '';
  const kept = before.split('\n').filter((raw) => {
    const found = parseLine(raw);
    return raw !== '' && !(found && Object.hasOwn(changes, found.name));
  });
  const added = Object.entries(changes).flatMap(([name, value]) =>
    value === null ? [] : [settingLine(name, value)],
  );
  replaceFile(path, bytesOfText(`${[...kept, ...added].join('\n')}\n`));
}

export function settingLine(name: string, value: string): string {
  return `${name} = '${value.replaceAll('\\', '\\\\').replaceAll("'", "''").replaceAll('\n', '\\n')}'`;
}

/** Creates an empty file, if missing, with the owner of its folder. Does not wait for an fsync. */
export function createFile(path: string): void {
  const owner = statSync(dirname(path));
  // An existing entry may be a link, which root must not follow.
  if (existsSync(path)) return;
  const file = openSync(path, constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
  try {
    if (process.geteuid?.() === 0) fchownSync(file, owner.uid, owner.gid);
  } finally {
    closeSync(file);
  }
}

/**
 * Like createFile, but resolves within `timeoutMs` even if the disk hangs. A child process creates the file, so
 * a hung disk does not keep this process from exiting. The file then appears when the disk responds again.
 */
export async function tryToCreateFile(path: string, timeoutMs: number): Promise<void> {
  const created = async () => {
    // An existing entry may be a named pipe (rewind.ts), and opening that would block forever.
    const args = ['-c', 'umask 077; test -e "$0" || : >> "$0"', path];
    const { ok } = await runProgram('/bin/sh', args, { timeoutMs: null, asOwnerOf: dirname(path) });
    // The host may have no memory left for a process.
    if (!ok) await tryToCreateFileInThread(path, timeoutMs);
  };
  await Promise.race([created().catch(() => undefined), delay(timeoutMs, undefined, { ref: false })]);
}

/** A few milliseconds faster than tryToCreateFile, but this process cannot exit while the disk hangs. */
export async function tryToCreateFileInThread(path: string, timeoutMs: number): Promise<void> {
  const created = async () => {
    const owner = await stat(dirname(path));
    const file = await open(path, 'ax', 0o600);
    try {
      if (process.geteuid?.() === 0) await file.chown(owner.uid, owner.gid);
    } finally {
      await file.close();
    }
  };
  await Promise.race([created().catch(() => undefined), delay(timeoutMs, undefined, { ref: false })]);
}

/** Errors of a file system remounted read-only after a fault, a lost device, or a missing directory. */
const unwritable = new Set(['EROFS', 'EIO', 'ENOENT', 'ENODEV', 'ENXIO', 'ESTALE', 'ENOTCONN']);

/** Does this error mean that no process can write there any more? */
export function isUnwritableError(error: unknown): boolean {
  return unwritable.has((error as NodeJS.ErrnoException).code ?? '');
}
