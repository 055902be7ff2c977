/** `pgkeeper join`: reads files of the master through SQL, and writes them on this host. */
import { lstatSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type pg from 'pg';
import { backupEnding } from '../../host/machine/marked-block.js';
import { contentHere, type PathContent, type PathContents } from '../../process/authentication-files.js';
import { hasCode, type Ids } from '../../process/files/access.js';
import { makeFolder, moveEntry, replaceFile } from '../../process/files/durable.js';
import { readUsersFile } from '../../process/files/user-rights.js';
import { bytesOfText, textOfBytes } from '../../process/raw-text.js';
import { refused } from '../../terminal/exit-codes.js';
import type { Reference } from '../../text/authentication-lines.js';

/** The path relative to the folder, or null if it lies outside. */
export function pathWithin(folder: string, path: string): string | null {
  const inner = relative(folder, path);
  return /^\.\.(\/|$)/.test(inner) ? null : inner;
}

const isFileName = (name: unknown): boolean => typeof name === 'string' && !/^\.{0,2}$|\//.test(name);

const contentSql = `select case when isdir and $2 then array(select pg_ls_dir($1, true, false)) end as names,
  case when not isdir and not $2 then pg_read_binary_file($1) end as bytes from pg_stat_file($1, true)`;

/** Null if the role may not read there. Outside the data directory it needs pg_read_server_files. */
export async function contentOnMaster(
  client: pg.Client,
  { path, isFolder }: Reference,
): Promise<PathContent | null> {
  try {
    const { rows } = await client.query<{ names: string[] | null; bytes: Buffer | null }>(contentSql, [
      path,
      isFolder,
    ]);
    const { names = null, bytes = null } = rows[0] ?? {};
    // A superuser of the master can replace pg_ls_dir.
    const odd = names?.find((name) => !isFileName(name));
    if (odd !== undefined)
      throw refused(`the master lists ${JSON.stringify(odd)} in ${path}, which is not the name of a file`, [
        'PostgreSQL never does that. Find out who has changed the function pg_ls_dir on the master.',
      ]);
    if (names !== null) return { kind: 'folder', names: names.sort() };
    return bytes === null ? { kind: 'missing' } : { kind: 'file', text: textOfBytes(bytes) };
  } catch (error) {
    if (hasCode(error, '42501')) return null;
    throw error;
  }
}

const entryAt = (path: string): ReturnType<typeof lstatSync> => lstatSync(path, { throwIfNoEntry: false });

export function hasContent(path: string, content: PathContent): boolean {
  return (
    JSON.stringify(contentHere({ path, isFolder: content.kind === 'folder' })) === JSON.stringify(content)
  );
}

/**
 * Makes each path have that content. A file that has it already is left alone. A written file is private to
 * the owner, because it may hold a password. A symbolic link is replaced, because others may use its target.
 */
export function writeContents(contents: PathContents, owner: Ids, keepsCopies: boolean): void {
  for (const [path, content] of contents) {
    if (hasContent(path, content)) continue;
    const present = contentHere({ path, isFolder: content.kind === 'folder' });
    const folder = content.kind === 'folder' ? path : dirname(path);
    if (content.kind === 'missing') {
      moveAside(path);
      continue;
    }
    makeFolder(folder, 0o700, owner);
    if (content.kind === 'file') {
      if (keepsCopies) keepCopy(path);
      replaceFile(path, bytesOfText(content.text), { uid: owner.uid, gid: owner.gid });
    } else if (present.kind === 'folder')
      for (const name of present.names) if (!content.names.includes(name)) moveAside(join(path, name));
  }
}

function freeBackupOf(path: string, count = 1): string {
  const backup = `${path}${backupEnding}${count === 1 ? '' : `.${count}`}`;
  return entryAt(backup) === undefined ? backup : freeBackupOf(path, count + 1);
}

function moveAside(path: string): void {
  moveEntry(path, freeBackupOf(path));
}

function keepCopy(path: string): void {
  const entry = lstatSync(path, { throwIfNoEntry: false });
  if (entry?.isFile() === true) replaceFile(freeBackupOf(path), readUsersFile(path), entry);
  else if (entry !== undefined) moveAside(path);
}
