/** Who gets a new file, and which file a path of the operator's stands for. */
import { lstatSync, readlinkSync, realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';

export interface Ids {
  readonly uid: number;
  readonly gid: number;
}

export interface Access extends Ids {
  readonly mode: number;
}

/** As many as Linux follows. */
const maxLinks = 40;

/** True if this process can create a file with that owner and group. */
export function mayKeepOwner({ uid, gid }: Ids): boolean {
  const own = process.geteuid?.();
  return own === 0 || (own === uid && process.getgroups?.().includes(gid) === true);
}

/**
 * The file at the end of a chain of symbolic links. Root follows another user's link only to a file of that
 * user. Otherwise the owner of a folder could have root rewrite any file.
 */
export function fileBehind(given: string): string {
  const choosers = new Set<number>();
  let path = given;
  for (let links = 0; links <= maxLinks; links++) {
    const entry = lstatSync(path);
    if (entry.isSymbolicLink()) {
      choosers.add(entry.uid);
      path = resolve(realpathSync(dirname(path)), readlinkSync(path));
      continue;
    }
    if (process.geteuid?.() === 0 && [...choosers].some((uid) => uid !== 0 && uid !== entry.uid))
      throw new Error(
        `${given} is a link to ${path}, which belongs to another user, so root does not write it`,
      );
    return path;
  }
  throw new Error(`${given} is a loop of symbolic links`);
}

/**
 * Worker and guard may write the same file at the same time, so the name has the pid. Backup tools skip names
 * that begin with pgsql_tmp. They would fail on a file that root has created and not yet given to its owner.
 */
export function temporaryFor(path: string): string {
  return join(dirname(path), `pgsql_tmp.${basename(path)}.${process.pid}.pgkeeper`);
}

/** True for the name of a file that is being written, or that a killed process has left. */
export function isTemporary(name: string): boolean {
  return /\.\d+\.pgkeeper$/.test(name);
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return codes.includes((error as NodeJS.ErrnoException).code ?? '');
}
