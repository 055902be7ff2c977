/**
 * Makes a copy's tablespaces and linked WAL in a subfolder of their final places. The old files there can then stay until
 * the copy is complete, and a failed copy leaves nothing that is in the way of the next one.
 */
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { join, relative } from 'node:path';
import { moveEntry } from '../files/durable.js';
import { removeEntryAsync } from '../files/durable-async.js';
import { insideCopy, postgresFolders } from './data-layout.js';
import type { FillOptions } from './fill-options.js';
import { replaceByLink } from './kept-files.js';
import { formatMapping, isLink, type Tablespaces } from './outside-paths.js';

/** The parts of a copy that lie outside its data directory. */
export interface OutsideParts {
  readonly onSource: Tablespaces;
  /** The local folder of each tablespace. */
  readonly tablespaces: Tablespaces;
  readonly wal: string | null;
}

export function placesOf({ tablespaces, wal }: OutsideParts): readonly string[] {
  return [...tablespaces.values(), ...(wal === null ? [] : [wal])];
}

export function stagedOptions({ onSource, tablespaces, wal }: OutsideParts): Partial<FillOptions> {
  return {
    tablespaces: [...tablespaces].map(([oid, place]) =>
      formatMapping(onSource.get(oid) ?? '', join(place, insideCopy)),
    ),
    ...(wal === null ? {} : { walDirectory: join(wal, insideCopy) }),
  };
}

export async function removeStaged(parts: OutsideParts): Promise<void> {
  for (const place of placesOf(parts)) await removeEntryAsync(join(place, insideCopy));
}

/** Points the tablespace links of the copy in `folder` at the final places. */
export function linkToPlaces(folder: string, { tablespaces }: OutsideParts): void {
  for (const [oid, place] of tablespaces) {
    const link = join(folder, 'pg_tblspc', oid);
    // A tablespace may have been dropped since the plan.
    if (isLink(link)) replaceByLink(link, place);
  }
}

/** The old files must be gone. */
export async function moveToPlaces(parts: OutsideParts): Promise<void> {
  for (const place of placesOf(parts)) {
    const staged = join(place, insideCopy);
    for (const name of existsSync(staged) ? readdirSync(staged) : [])
      moveEntry(join(staged, name), join(place, name));
  }
  await removeStaged(parts);
}

/**
 * PostgreSQL allows a tablespace inside the data directory. Returns the entries there that hold such a place, and that
 * the swap must therefore leave alone. Throws for one that the swap has to replace.
 */
export function nestedPlaces(dataDirectory: string, parts: OutsideParts): readonly string[] {
  const real = (path: string): string => (existsSync(path) ? realpathSync(path) : path);
  return placesOf(parts).flatMap((place) => {
    const [top = ''] = relative(real(dataDirectory), real(place)).split('/');
    if (postgresFolders.includes(top))
      throw new Error(`${place} lies in ${top}, which a copy replaces; move it out of the data directory`);
    return top === '..' ? [] : [top];
  });
}
