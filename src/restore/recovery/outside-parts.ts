/**
 * The tablespaces and the WAL folder of a restored backup. Its links may still lead to the files of the server
 * from which it was taken, and recovery would write there. So only files that the restore has created are accepted.
 */
import { existsSync, lstatSync, readdirSync, realpathSync, type Stats } from 'node:fs';
import { join } from 'node:path';
import { walNames } from '../../process/copy/data-layout.js';
import { externalWalPath, isLink, listTablespaces } from '../../process/copy/outside-paths.js';
import { readDataMajor } from '../../process/data-version.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { refused } from '../../terminal/exit-codes.js';

interface Place {
  readonly what: string;
  readonly path: string;
  /** The entries that a server of this version uses there. */
  readonly parts: readonly (readonly [string, Stats])[];
}

function placesOf(folder: string): readonly Place[] {
  const place = (what: string, path: string, names: RegExp): Place => {
    const found = existsSync(path) ? readdirSync(path).filter((name) => names.test(name)) : [];
    return { what, path, parts: found.map((name) => [join(path, name), lstatSync(join(path, name))]) };
  };
  const version = new RegExp(`^PG_${readDataMajor(folder)}_\\d+$`);
  // Recovery replaces the links by those of tablespace_map.
  const mapped = readFileOrEmpty(join(folder, 'tablespace_map')).match(/(?<=^\d+ )\/.*/gm);
  const linked = listTablespaces(folder)
    .filter(isLink)
    .map((link) => (existsSync(link) ? realpathSync(link) : link));
  const wal = externalWalPath(folder);
  return [
    ...(mapped ?? linked).map((path) => place('a tablespace', path, version)),
    ...(wal === null ? [] : [place('pg_wal', wal, walNames)]),
  ];
}

/** `sinceMs` is the start of the restore, by the clock of the file system. */
export function refuseForeignParts(folder: string, sinceMs: number): void {
  for (const { what, path, parts } of placesOf(folder)) {
    if (parts.some(([, { birthtimeMs, ctimeMs }]) => (birthtimeMs || ctimeMs) < sinceMs))
      throw refused(`the backup has ${what} in ${path}, which holds the files of another server`, [
        'Let the command put it into an empty directory. pgBackRest has --tablespace-map-all and --link-map for that.',
      ]);
    if (parts.length === 0 && what !== 'pg_wal')
      throw refused(`the backup has ${what} in ${path}, but the command has restored nothing there`, [
        'Let the command restore the tablespaces too.',
      ]);
  }
}

/** The entries outside the folder that were created in that period. Empty if the file system does not tell. */
export function partsCreated(folder: string, sinceMs: number, untilMs: number): readonly string[] {
  const isNew = ([, { birthtimeMs }]: readonly [string, Stats]): boolean =>
    birthtimeMs >= sinceMs && birthtimeMs <= untilMs;
  return placesOf(folder).flatMap(({ parts }) => (parts.every(isNew) ? parts.map(([path]) => path) : []));
}
