/** Finds the user, other than root, who decides where a path leads. */
import { lstatSync, readlinkSync, type Stats } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';

export interface Route {
  /** The owner of the last entry on the way that is not root's. After `link`, it is that link's owner. */
  readonly uid: number | null;
  /** The first symbolic link on the way that is not root's. */
  readonly link: string | null;
  /** The owner of the entry at the end, or of its nearest parent that exists. */
  readonly endUid: number;
  readonly exists: boolean;
}

/** As many as Linux follows. */
const maxLinks = 40;

function entryAt(path: string): Stats | undefined {
  try {
    return lstatSync(path);
  } catch {
    return undefined;
  }
}

/** Resolves the path one name at a time, as the kernel does. */
export function resolveRoute(path: string): Route {
  const names = (isAbsolute(path) ? path : `${process.cwd()}/${path}`).split('/');
  let [folder, links, endUid] = ['/', 0, 0];
  let [uid, link]: [number | null, string | null] = [null, null];
  for (let name = names.shift(); name !== undefined; name = names.shift()) {
    const next = name === '..' ? dirname(folder) : join(folder, name);
    const entry = entryAt(next);
    if (entry === undefined || links > maxLinks) return { uid, link, endUid, exists: false };
    if (entry.uid !== 0 && link === null) uid = entry.uid;
    if (!entry.isSymbolicLink()) {
      [folder, endUid] = [next, entry.uid];
      continue;
    }
    if (entry.uid !== 0) link ??= next;
    links += 1;
    const target = readlinkSync(next);
    if (isAbsolute(target)) folder = '/';
    names.unshift(...target.split('/'));
  }
  return { uid, link, endUid, exists: true };
}

/** The link by which one user leads this path to an entry of another, or null. */
export function foreignLinkOn({ uid, link, endUid }: Route): string | null {
  return uid === endUid ? null : link;
}

/** Null unless a link would choose whose rights root takes for this data directory. */
export function whyUnsafeForRoot(dataDirectory: string): string | null {
  const link = process.geteuid?.() === 0 ? foreignLinkOn(resolveRoute(dataDirectory)) : null;
  return link === null ? null : `${link} is a link to a place of another user, so root does not follow it`;
}
