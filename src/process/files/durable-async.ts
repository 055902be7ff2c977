/** The changes of durable.ts, made in a thread. The event loop goes on while the disk hangs. */
import { constants } from 'node:fs';
import {
  type FileHandle,
  lchown,
  lstat,
  mkdir,
  open,
  readdir,
  rename,
  rm,
  stat,
  unlink,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { type Access, fileBehind, hasCode, mayKeepOwner, temporaryFor } from './access.js';

/** Like replaceFile, but it fails on a full disk. */
export async function replaceFileAsync(
  path: string,
  content: string | Uint8Array,
  given: Partial<Access> = {},
): Promise<void> {
  const folder = await stat(dirname(path));
  const owner = { uid: given.uid ?? folder.uid, gid: given.gid ?? folder.gid };
  const temporary = temporaryFor(path);
  try {
    await rm(temporary, { force: true });
    await withFile(temporary, 'wx', async (file) => {
      if (mayKeepOwner(owner)) await file.chown(owner.uid, owner.gid);
      await file.chmod((given.mode ?? 0o600) & 0o777);
      await file.writeFile(content);
      await file.sync();
    });
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  await flushAsync(dirname(path));
}

export async function rewriteFileAsync(path: string, content: string | Uint8Array): Promise<void> {
  const file = await fileAt(path);
  await replaceFileAsync(file, content, await lstat(file));
}

/**
 * Adds text to an operator's file. Some files can be written but not replaced: another user's, one in a
 * read-only folder, or a mount point. Those are extended in place.
 */
export async function extendFileAsync(path: string, text: string): Promise<void> {
  const real = await fileAt(path);
  // Opening for a write shows that the operator has not made the file read-only.
  await withFile(real, constants.O_RDWR | constants.O_APPEND | constants.O_NOFOLLOW, async (file) => {
    const access = await file.stat();
    try {
      if (mayKeepOwner(access))
        return await replaceFileAsync(
          real,
          Buffer.concat([await file.readFile(), Buffer.from(text)]),
          access,
        );
    } catch (error) {
      if (!hasCode(error, 'EACCES', 'EPERM', 'EROFS', 'EBUSY')) throw error;
    }
    await file.appendFile(text);
    await file.sync();
  });
}

/** Makes one folder, with the owner of its parent. It may exist. */
export async function makeFolderAsync(path: string): Promise<void> {
  const { uid, gid } = await stat(dirname(path));
  if ((await mkdir(path, { mode: 0o700, recursive: true })) === undefined) return;
  if (process.geteuid?.() === 0) await lchown(path, uid, gid);
  await flushAsync(dirname(path));
}

export async function removeEntryAsync(path: string): Promise<void> {
  const isThere = await lstat(path).then(Boolean, (error: unknown) => !hasCode(error, 'ENOENT'));
  if (!isThere) return;
  await removeInBatches(path);
  await flushAsync(dirname(path));
}

const batchSize = 16;

/** A recursive `rm` starts on all files of a folder at once. That fills the memory, and the thread pool that logins need. */
async function removeInBatches(path: string): Promise<void> {
  const isFolder = (await lstat(path).catch(() => null))?.isDirectory() === true;
  const entries = isFolder ? await readdir(path, { withFileTypes: true }).catch(() => []) : [];
  for (const { name } of entries.filter((entry) => entry.isDirectory()))
    await removeInBatches(join(path, name));
  const files = entries.filter((entry) => !entry.isDirectory());
  // The last call reports what could not be removed.
  for (let i = 0; i < files.length; i += batchSize)
    await Promise.allSettled(files.slice(i, i + batchSize).map(({ name }) => unlink(join(path, name))));
  await rm(path, { recursive: true, force: true });
}

export async function moveEntryAsync(from: string, to: string): Promise<void> {
  await rename(from, to);
  for (const folder of new Set([dirname(to), dirname(from)])) await flushAsync(folder);
}

export async function flushAsync(path: string): Promise<void> {
  try {
    await withFile(path, constants.O_RDONLY | constants.O_NONBLOCK, (file) => file.sync());
  } catch (error) {
    if (!hasCode(error, 'EACCES', 'EINVAL')) throw error;
  }
}

async function fileAt(path: string): Promise<string> {
  return (await lstat(path)).isSymbolicLink() ? fileBehind(path) : path;
}

async function withFile(
  path: string,
  flags: string | number,
  use: (file: FileHandle) => Promise<void>,
): Promise<void> {
  const file = await open(path, flags, 0o600);
  await use(file).finally(() => file.close());
}
