/**
 * Finds the entries of a data directory that pg_rewind or pg_basebackup cannot handle. Both programs expect
 * plain files and folders that the server's user may read and write.
 */
import type { Stats } from 'node:fs';
import { lstat, readdir, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { runProgram } from '../run-command.js';
import { relationNames } from './data-layout.js';

export interface OddFile {
  /** Relative to the data directory. */
  readonly path: string;
  readonly kind: 'unreadable' | 'read-only' | 'link' | 'link-loop' | 'socket' | 'pipe';
  readonly stats: Stats;
  /** It belongs to another user than the data directory does. */
  readonly isForeign: boolean;
  /** It lies behind a link. pg_rewind follows such a link on its source only. */
  readonly isBehindLink: boolean;
}

interface User {
  readonly uid: number;
  readonly groups: readonly number[];
}

/** The links that PostgreSQL's programs know and follow. */
const expectedLinks = /^(pg_wal|pg_tblspc\/\d+)$/;
const idTimeoutMs = 5000;

/** A folder comes before its contents. `followsLinks`: also look behind all other links. */
export async function oddFiles(dataDirectory: string, followsLinks = false): Promise<readonly OddFile[]> {
  const user = await ownerOf(dataDirectory);
  const found: OddFile[] = [];
  const walked = new Set<string>();

  async function walk(folder: string, isBehindLink: boolean): Promise<void> {
    const entries = await readdir(join(dataDirectory, folder), { withFileTypes: true }).catch(() => []);
    for (const entry of entries) {
      // A database may have millions of these, and the server has made them itself.
      if (entry.isFile() && /^(base|pg_tblspc)\//.test(folder) && relationNames.test(entry.name)) continue;
      // Neither program opens these. A killed worker may have left one that belongs to root.
      if (entry.isFile() && folder === 'pg_stat_tmp') continue;
      await visit(join(folder, entry.name), isBehindLink);
    }
  }

  async function visit(path: string, wasBehindLink: boolean): Promise<void> {
    const full = join(dataDirectory, path);
    const own = await lstat(full).catch(() => null);
    if (own === null) return;
    const add = (kind: OddFile['kind'], stats: Stats, isBehindLink: boolean) =>
      found.push({ path, kind, stats, isForeign: stats.uid !== user.uid, isBehindLink });
    const isOddLink = own.isSymbolicLink() && !expectedLinks.test(path);
    if (isOddLink) add('link', own, wasBehindLink);
    if (isOddLink && !followsLinks) return;
    const stats = own.isSymbolicLink() ? await stat(full).catch(() => null) : own;
    if (stats === null) return;
    const isBehindLink = wasBehindLink || isOddLink;
    const kind = kindOf(stats, user);
    if (kind !== null) add(kind, stats, isBehindLink);
    if (!stats.isDirectory()) return;
    if (isOddLink) {
      const [target, parent] = await Promise.all([realpath(full), realpath(join(full, '..'))]);
      if (join(parent, '/').startsWith(join(target, '/'))) return void add('link-loop', own, wasBehindLink);
      if (walked.has(target)) return;
      walked.add(target);
    }
    await walk(path, isBehindLink);
  }

  await walk('', false);
  return found;
}

function kindOf(stats: Stats, user: User): OddFile['kind'] | null {
  if (stats.isSocket()) return 'socket';
  if (!stats.isFile() && !stats.isDirectory()) return 'pipe';
  const shift = stats.uid === user.uid ? 6 : user.groups.includes(stats.gid) ? 3 : 0;
  const rights = (stats.mode >> shift) & 7;
  const toRead = stats.isDirectory() ? 5 : 4;
  if ((rights & toRead) !== toRead) return 'unreadable';
  return (rights & 2) === 0 ? 'read-only' : null;
}

async function ownerOf(dataDirectory: string): Promise<User> {
  const { uid, gid } = await stat(dataDirectory);
  const id = await runProgram('id', ['-G', String(uid)], { timeoutMs: idTimeoutMs, readsAll: true });
  return { uid, groups: [gid, ...(id.ok ? id.output.split(/\s+/).map(Number) : [])] };
}
