/**
 * Folders outside the data directory that hold parts of a server: its tablespaces, and its WAL where pg_wal is a link. Other
 * servers may use the same folders: what is not this server's own is never touched.
 */
import {
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmdirSync,
  statSync,
} from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { textOf } from '../text-of.js';
import { walNames } from './data-layout.js';

/** Of a server that is copied: oid -> path. */
export type Tablespaces = ReadonlyMap<string, string>;

export function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

/** Of a folder bound from the same file system only the list of mounts tells. */
export function isMountPoint(path: string): boolean {
  if (!existsSync(path)) return false;
  const real = realpathSync(path);
  if (statSync(real).dev !== statSync(dirname(real)).dev) return true;
  // Blanks and the like stand there in octal.
  return mountPlaces().includes(real);
}

function mountPlaces(): readonly string[] {
  return textOf('/proc/self/mountinfo')
    .split('\n')
    .map((line) =>
      (line.split(' ')[4] ?? '').replaceAll(/\\(\d{3})/g, (_, code) =>
        String.fromCharCode(Number.parseInt(code, 8)),
      ),
    );
}

export function mountsInside(dataDirectory: string): readonly string[] {
  if (!existsSync(dataDirectory)) return [];
  const prefix = `${realpathSync(dataDirectory)}/`;
  return mountPlaces().filter((place) => place.startsWith(prefix));
}

/** It can be neither removed nor replaced, and would go away with the old data. */
export function refuseMountsInside(dataDirectory: string): void {
  const [place] = mountsInside(dataDirectory);
  if (place !== undefined)
    throw new Error(`${place} is mounted inside the data directory: make it a link to a mount elsewhere`);
}

export function tablespacesOf(dataDirectory: string): readonly string[] {
  const links = join(dataDirectory, 'pg_tblspc');
  return existsSync(links) ? readdirSync(links).map((link) => join(links, link)) : [];
}

/** Null where the WAL is in the data directory itself. */
export function walPlaceOf(dataDirectory: string): string | null {
  const link = join(dataDirectory, 'pg_wal');
  return isLink(link) ? resolve(dataDirectory, readlinkSync(link)) : null;
}

const escaped = (path: string) => path.replaceAll('=', '\\=');

function isMapped(there: string, mappings: readonly string[]): string | undefined {
  return mappings.find((mapping) => mapping.startsWith(`${escaped(there)}=/`));
}

/** A tablespace stays where this server has it, which need not be where the source has it: OLD=NEW, after those given. */
export function mappingsFor(
  dataDirectory: string,
  source: Tablespaces,
  given: readonly string[],
): readonly string[] {
  const own = tablespacesOf(dataDirectory).flatMap((link) => {
    const there = source.get(basename(link)) ?? '';
    const here = isLink(link) ? readlinkSync(link) : '';
    if (!there.startsWith('/') || !here.startsWith('/') || here === there) return [];
    return isMapped(there, given) === undefined ? [`${escaped(there)}=${escaped(here)}`] : [];
  });
  return [...given, ...own];
}

/** Where a copy puts something, and wants to find nothing. */
function filledPlaces(
  dataDirectory: string,
  source: Tablespaces,
  mappings: readonly string[],
): readonly string[] {
  const spaces = [...source.values()].filter((there) => there.startsWith('/'));
  const wal = walPlaceOf(dataDirectory);
  return [
    ...spaces.map((there) => {
      const mapping = isMapped(there, mappings);
      return mapping === undefined ? there : mapping.slice(escaped(there).length + 1).replaceAll('\\=', '=');
    }),
    ...(wal === null ? [] : [wal]),
  ];
}

/** Paths of what this server has there. PostgreSQL lets no two servers of one version share a tablespace's folder. */
function ownParts(dataDirectory: string): readonly string[] {
  const version = join(dataDirectory, 'PG_VERSION');
  const partsIn = (folder: string, names: RegExp) =>
    (existsSync(folder) ? readdirSync(folder) : [])
      .filter((name) => names.test(name))
      .map((name) => join(realpathSync(folder), name));
  const wal = walPlaceOf(dataDirectory);
  const ofWal = wal === null ? [] : partsIn(wal, walNames);
  if (!existsSync(version)) return ofWal;
  const names = new RegExp(`^PG_${readFileSync(version, 'utf8').trim()}_\\d+$`);
  const ofSpaces = tablespacesOf(dataDirectory).flatMap((space) => {
    const parts = partsIn(space, names);
    // Of two test releases of one version: nothing tells which is whose.
    return parts.length === 1 ? parts : [];
  });
  return [...ofSpaces, ...ofWal];
}

/** Throws where something else is in a folder that the copy wants for itself: found later, the old data would be gone for nothing. */
export function refuseShared(dataDirectory: string, source: Tablespaces, mappings: readonly string[]): void {
  const own = new Set(ownParts(dataDirectory));
  for (const place of filledPlaces(dataDirectory, source, mappings)) {
    if (!existsSync(place)) continue;
    const folder = realpathSync(place);
    const others = readdirSync(folder).filter(
      (name) => !own.has(join(folder, name)) && isInTheWay(folder, name),
    );
    if (others.length > 0)
      throw new Error(
        `${place} holds ${others.slice(0, 3).join(', ')} too, which is not of this server, and a copy needs that folder for itself`,
      );
  }
}

/** An empty lost+found, as a mount point has it, is removed: pg_basebackup takes the folder only without it. */
function isInTheWay(folder: string, name: string): boolean {
  if (name !== 'lost+found') return true;
  try {
    rmdirSync(join(folder, name));
    return false;
  } catch {
    return true;
  }
}

/** The folders stay, with all that is of others. */
export async function removeOwnParts(dataDirectory: string): Promise<void> {
  for (const part of ownParts(dataDirectory)) await rm(part, { recursive: true, force: true });
}
