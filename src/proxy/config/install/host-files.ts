/** The files that --install puts in place: whether it may replace them, and how it puts the old ones back. */

import { existsSync, lstatSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import type { Account } from '../../../process/accounts.js';
import { withRightsOf } from '../../../process/change-user.js';
import { type Access, fileBehind } from '../../../process/files/access.js';
import { makeFolder, removeEntry, replaceFile } from '../../../process/files/durable.js';
import { listNames } from '../../../process/files/lookup.js';
import { isPackageDefault } from '../../../process/package-defaults.js';
import { readFileOrEmpty } from '../../../process/read-file-or-empty.js';
import {
  folderInDropIn,
  type ManagedStart,
  type ProxyService,
  poolFileLimit,
  poolPasswordTest,
  proxyDropIn,
  proxyMark,
} from '../../../process/systemd/proxy-units.js';
import { refused } from '../../../terminal/exit-codes.js';
import { workerFiles } from '../../files/managed.js';
import { type FileWrite, hashOf } from '../files.js';
import type { Saved } from '../saved-options.js';
import { withoutInstall } from './units.js';

export function hashesIn({ hashes, formerHashes }: Saved): readonly string[] {
  return [...Object.values(hashes), ...formerHashes];
}

/** An existing file keeps its owner and mode, and so does a symbolic link to it. */
function writeOf(path: string, text: string): FileWrite {
  if (!existsSync(path)) return { path, text, access: { mode: 0o644 } };
  const file = fileBehind(path);
  return { path: file, text, access: accessOf(file) };
}

function accessOf(path: string): Access {
  const { uid, gid, mode } = statSync(path);
  return { uid, gid, mode: mode & 0o777 };
}

/** Takes the place of the package's file while the worker keeps HAProxy's. A link would let root load a file of the server's user. */
export const haproxyPointer = `# ${proxyMark}. HAProxy does not read this file.
# It reads ${workerFiles.haproxy}, which the pgkeeper worker keeps current.
# To add lines of your own, run: pgkeeper proxy-config --install --haproxy 'SECTION: LINE'
`;

/** `ownHashes` are those of the files that `proxy-config` has written. */
export async function configWrite(
  { configFile: path, title }: ProxyService,
  text: string,
  ownHashes: readonly string[],
): Promise<FileWrite> {
  const before = existsSync(path) ? readFileSync(path) : Buffer.alloc(0);
  const old = before.toString();
  if (old === '' || old === text || ownHashes.includes(hashOf(old)) || (await isPackageDefault(path, before)))
    return writeOf(path, text);
  const move = `run mv ${path} ${path}.mine, and repeat this command`;
  if (!old.includes(proxyMark))
    throw refused(`${path} is not the default file of its package, so it was not replaced`, [
      `If nothing else needs this ${title}, ${move}.`,
      withoutInstall,
    ]);
  throw refused(`${path} differs from the files that proxy-config remembers, so it was not replaced`, [
    'If it was made in another directory, name that with --out.',
    `Otherwise ${move}. Give your edits with ${basename(path) === 'haproxy.cfg' ? '--haproxy' : '--set'}, so that they last.`,
  ]);
}

export function dropInWrite(
  service: ProxyService,
  folder: string,
  ownHashes: readonly string[],
  managed: ManagedStart | null,
): FileWrite {
  const { dropIn: path, name } = service;
  const old = readFileOrEmpty(path);
  const oldFolder = folderInDropIn(old) ?? folder;
  const own = [null, managed].map((start) => proxyDropIn(service, oldFolder, start));
  if (
    old !== '' &&
    !own.some(
      (text) => old === text || old === text.replace(poolFileLimit + poolPasswordTest(oldFolder), ''),
    ) &&
    !ownHashes.includes(hashOf(old))
  )
    throw refused(`${path} was edited, so it was not replaced`, [
      `Make your changes with systemctl edit ${name}, remove that file, and repeat this command.`,
    ]);
  return writeOf(path, proxyDropIn(service, folder, managed));
}

const maxUsersFileBytes = 16_000_000;

/** Null unless it is an ordinary file that the user can read. */
function readAs(user: Account, path: string): Buffer | null {
  try {
    return withRightsOf(user, () => {
      const stats = lstatSync(path);
      return stats.isFile() && stats.size < maxUsersFileBytes ? readFileSync(path) : null;
    });
  } catch {
    return null;
  }
}

export function isInPlace({ path, text, access, asUser }: FileWrite): boolean {
  if (asUser !== undefined) return readAs(asUser, path)?.equals(Buffer.from(text)) === true;
  if (!existsSync(path) || readFileOrEmpty(path) !== text) return false;
  const { uid, mode } = accessOf(path);
  return mode === access.mode && uid === (access.uid ?? uid);
}

/** Writes files, and remembers what was there. */
export class UndoableWrites {
  readonly #undo: (() => void)[] = [];

  write({ path, text, access, asUser }: FileWrite): void {
    if (asUser !== undefined) {
      const before = readAs(asUser, path);
      const put = (content: string | Buffer): void =>
        withRightsOf(asUser, () =>
          replaceFile(path, content, { ...access, uid: asUser.uid, gid: asUser.gid }),
        );
      put(text);
      // A new file may stay, because no program reads it after the other files are undone.
      if (before !== null) this.#undo.push(() => put(before));
      return;
    }
    this.#makeFolder(dirname(path));
    const old = existsSync(path) ? { content: readFileSync(path), access: accessOf(path) } : null;
    replaceFile(path, text, access);
    this.#undo.push(() => (old === null ? removeEntry(path) : replaceFile(path, old.content, old.access)));
  }

  undo(): void {
    for (const step of this.#undo.splice(0).reverse()) step();
  }

  #makeFolder(folder: string): void {
    if (existsSync(folder)) return;
    this.#makeFolder(dirname(folder));
    makeFolder(folder, 0o755);
    this.#undo.push(() => {
      if (listNames(folder).length === 0) removeEntry(folder);
    });
  }
}
