/** Finds unlogged tables by their files, which needs no login to their database and no lock. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

/** A database or a table may be dropped meanwhile. */
function orIfGone<T>(value: T): (error: NodeJS.ErrnoException) => T {
  return (error) => {
    if (error.code !== 'ENOENT' && error.code !== 'ENOTDIR') throw error;
    return value;
  };
}

const entriesOf = (folder: string): Promise<readonly string[]> => readdir(folder).catch(orIfGone([]));
const sizeOf = (file: string): Promise<number> => stat(file).then(({ size }) => size, orIfGone(0));

/** Every unlogged relation has an init fork. That of a table is empty, unlike that of an index or a sequence. */
async function hasFilledTable(folder: string): Promise<boolean> {
  for (const name of await entriesOf(folder)) {
    const [, main] = /^(\d+)_init$/.exec(name) ?? [];
    if (
      main !== undefined &&
      (await sizeOf(join(folder, name))) === 0 &&
      (await sizeOf(join(folder, main))) > 0
    )
      return true;
  }
  return false;
}

/** Whether the database with that oid has an unlogged table with pages, in any tablespace. */
export async function hasUnloggedPages(dataDirectory: string, oid: string): Promise<boolean> {
  const folders = [join(dataDirectory, 'base')];
  const spaces = join(dataDirectory, 'pg_tblspc');
  for (const space of await entriesOf(spaces))
    for (const version of await entriesOf(join(spaces, space))) folders.push(join(spaces, space, version));
  for (const folder of folders) if (await hasFilledTable(join(folder, oid))) return true;
  return false;
}
