/** Finds links by which the server's user would make root move, empty or give away another user's folder. */
import { readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { foreignLinkOn, resolveRoute } from './route.js';

function entriesIn(folder: string, isWanted: (name: string) => boolean): readonly string[] {
  try {
    return readdirSync(folder)
      .filter(isWanted)
      .map((name) => join(folder, name));
  } catch {
    return [];
  }
}

/** The folders of PostgreSQL and everything of pgkeeper. A certificate or the log may well be root's. */
const isManaged = (name: string): boolean => /^(base|global|pg_[a-z_]+|pgkeeper[.-].*)$/.test(name);

/** Why root must not work on this data directory, which need not exist. Null if it may, and for other users. */
export function whyUnsafeForRoot(dataDirectory: string): string | null {
  if (process.geteuid?.() !== 0) return null;
  const places = [
    ...entriesIn(dirname(dataDirectory), (name) => name.startsWith(`${basename(dataDirectory)}.pgkeeper-`)),
    ...entriesIn(dataDirectory, isManaged),
    ...entriesIn(join(dataDirectory, 'pg_tblspc'), () => true),
  ];
  // After the loss of a disk, a link to it leads nowhere.
  const routes = [resolveRoute(dataDirectory), ...places.map(resolveRoute).filter(({ exists }) => exists)];
  const link = routes.map(foreignLinkOn).find((one) => one !== null);
  return link === undefined
    ? null
    : `${link} is a link to a place of another user, so root does not follow it`;
}
