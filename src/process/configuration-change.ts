/**
 * Changes to a server's files while nobody runs to ask: settings in postgresql.auto.conf, as ALTER SYSTEM would make them,
 * and whole files. Every file is replaced durably and belongs to whom its folder belongs.
 */
import {
  closeSync,
  existsSync,
  fchownSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { open, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseLine } from './configuration-file.js';
import { bytesOfText, textOfBytes } from './raw-text.js';
import { runProgram } from './run-command.js';

/** Sets or removes (null) settings in an existing file of postgresql.auto.conf's kind; the old file stays until the new one is on disk. */
export function changeConfiguration(path: string, changes: Readonly<Record<string, string | null>>): void {
  const before = existsSync(path) ? textOfBytes(readFileSync(path)) : '';
  const kept = before.split('\n').filter((raw) => {
    const found = parseLine(raw);
    return raw !== '' && !(found && Object.hasOwn(changes, found.name));
  });
  const added = Object.entries(changes).flatMap(([name, value]) =>
    value === null ? [] : [`${name} = ${quote(value)}`],
  );
  replaceFile(path, bytesOfText(`${[...kept, ...added].join('\n')}\n`));
}

function quote(value: string): string {
  return `'${value.replaceAll('\\', '\\\\').replaceAll("'", "''").replaceAll('\n', '\\n')}'`;
}

/** Makes an empty file where there is none, owned like its folder. Not durable, and so without waiting for the disk. */
export function createFile(path: string): void {
  const owner = statSync(dirname(path));
  const file = openSync(path, 'a', 0o600);
  try {
    if (process.getuid?.() === 0) fchownSync(file, owner.uid, owner.gid);
  } finally {
    closeSync(file);
  }
}

/**
 * The same, and resolves within `boundMs` whatever the disk does. A child process creates the file. On a frozen
 * disk it does not keep this process from exiting, and it creates the file at the moment of the thaw.
 */
export async function tryToCreateFile(path: string, boundMs: number): Promise<void> {
  const created = async () => {
    // What is there may be a pipe (rewind.ts), and opening that would never end.
    const args = ['-c', 'umask 077; test -e "$0" || : >> "$0"', path];
    const { ok } = await runProgram('/bin/sh', args, { deadlineMs: null, asOwnerOf: dirname(path) });
    // The host may have no memory left for a process.
    if (!ok) await tryToCreateFileInThread(path, boundMs);
  };
  await Promise.race([created().catch(() => undefined), delay(boundMs, undefined, { ref: false })]);
}

/** Some milliseconds faster, but on a frozen disk this process cannot exit until the thaw. */
export async function tryToCreateFileInThread(path: string, boundMs: number): Promise<void> {
  const created = async () => {
    const owner = await stat(dirname(path));
    const file = await open(path, 'ax', 0o600);
    try {
      if (process.getuid?.() === 0) await file.chown(owner.uid, owner.gid);
    } finally {
      await file.close();
    }
  };
  await Promise.race([created().catch(() => undefined), delay(boundMs, undefined, { ref: false })]);
}

/**
 * Writes a file of the data directory whole and durable, owned like the directory. On a full disk there is no room for a second file: then it
 * is written in the place of the first one.
 */
export function replaceFile(path: string, content: string | Uint8Array): void {
  const folder = dirname(path);
  const owner = statSync(folder);
  // Worker and guard may write the same file at the same time.
  const temporary = `${path}.${process.pid}.pgkeeper`;
  try {
    writeDurably(temporary, 'w', content, owner);
  } catch (error) {
    rmSync(temporary, { force: true });
    if (!isDiskFull(error) || !fitsInto(path, content)) throw error;
    return writeDurably(path, 'r+', content, owner);
  }
  renameSync(temporary, path);
  const directory = openSync(folder, 'r');
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}

function writeDurably(
  path: string,
  flags: 'w' | 'r+',
  content: string | Uint8Array,
  owner: { readonly uid: number; readonly gid: number },
): void {
  const file = openSync(path, flags, 0o600);
  try {
    if (process.getuid?.() === 0) fchownSync(file, owner.uid, owner.gid);
    writeFileSync(file, content);
    ftruncateSync(file, Buffer.byteLength(content));
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}

function isDiskFull(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === 'ENOSPC' || code === 'EDQUOT';
}

/** A file system that Linux made read-only after an error, a device that is lost, a directory that is gone. */
const unwritable = new Set(['EROFS', 'EIO', 'ENOENT', 'ENODEV', 'ENXIO', 'ESTALE', 'ENOTCONN']);

/** Is nothing written there any more, whoever tries? */
export function takesNoWrites(error: unknown): boolean {
  return unwritable.has((error as NodeJS.ErrnoException).code ?? '');
}

/** Into the blocks that the file has already. */
function fitsInto(path: string, content: string | Uint8Array): boolean {
  return existsSync(path) && Buffer.byteLength(content) <= statSync(path).blocks * 512;
}
