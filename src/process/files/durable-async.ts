/** The changes of durable.ts, made in a thread. The event loop goes on while the disk hangs. */
import { constants } from 'node:fs';
import { type FileHandle, lstat, open, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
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

export async function removeEntryAsync(path: string): Promise<void> {
  const isThere = await lstat(path).then(Boolean, (error: unknown) => !hasCode(error, 'ENOENT'));
  if (!isThere) return;
  await rm(path, { recursive: true, force: true });
  await flushAsync(dirname(path));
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
