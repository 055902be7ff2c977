/**
 * Root opens a user's files with that user's rights. A link or an include line then reaches only what that user
 * could reach anyway.
 */

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { idsOf } from '../accounts.js';
import { withRightsOf } from '../change-user.js';
import { ownerOfServers } from '../default-owner.js';
import { bytesOfText } from '../raw-text.js';
import { resolveRoute } from './route.js';

let mayChangeUser = false;

/**
 * A change of user waits for every thread, also for one that hangs on a disk. So the worker and its guard do not call
 * this. They change their user once, at their start.
 */
export function useRightsOfUsers(): void {
  mayChangeUser = true;
}

/** Uses the rights of the user who has chosen what `path` is. Root keeps its own for an entry of its own. */
export function withRightsAt<T>(path: string, work: () => T): T {
  if (!mayChangeUser || process.geteuid?.() !== 0 || path.startsWith('/proc/')) return work();
  const { uid, link, endUid } = resolveRoute(path);
  return uid === null || (link === null && endUid === 0) ? work() : withRightsOf(idsOf(uid), work);
}

/** Reads a file that the server's user may have replaced by a link. */
export function readUsersFile(path: string): Buffer {
  return withRightsAt(path, () => readFileSync(bytesOfText(path)));
}

/** True if the path stands on this command's line, or in one of libpq's variables. */
export function isGivenByCaller(path: string): boolean {
  const variables = [process.env['PGPASSFILE'], process.env['PGSSLKEY'], process.env['PGKEEPER_CONNINFO']];
  const word = new RegExp(`(^|[\\s='])${path.replace(/\W/g, '\\$&')}($|[\\s'&])`);
  return [...process.argv.slice(2), ...variables].some((text = '') => word.test(text.replace(/%2f/gi, '/')));
}

/** For a path that may come from the cluster. Root keeps its rights only if it has given that path itself. */
export function withRightsForName<T>(path: string, work: () => T, isOwn: boolean): T {
  if (process.geteuid?.() !== 0) return work();
  if (isOwn || isGivenByCaller(path)) return withRightsAt(path, work);
  const { uid } = resolveRoute(path);
  const isOfServer = uid !== null && (uid === ownerOfData || runsPostgres(uid));
  return withRightsOf(isOfServer ? idsOf(uid) : (ownerOfServers() ?? idsOf(65_534)), work);
}

let ownerOfData: number | null = null;

/** The owner of this command's data directory is the server's user, even while no server runs. */
export function trustOwnerOf(dataDirectory: string | undefined): void {
  if (process.geteuid?.() === 0 && dataDirectory !== undefined) ownerOfData = resolveRoute(dataDirectory).uid;
}

function runsPostgres(uid: number): boolean {
  if (uid === ownerOfServers()?.uid) return true;
  return readdirSync('/proc')
    .filter(Number)
    .some((pid) => {
      try {
        return (
          statSync(`/proc/${pid}`).uid === uid && readFileSync(`/proc/${pid}/comm`, 'utf8') === 'postgres\n'
        );
      } catch {
        // The process has exited.
        return false;
      }
    });
}

let rootsFolder: string | null = null;

/** Root has named this directory with -D. It may hold a configuration that only root can change. */
export function trustConfigFolder(folder: string): void {
  if (process.geteuid?.() !== 0) return;
  const isRoots = resolveRoute(folder).uid === null && !existsSync(join(folder, 'PG_VERSION'));
  if (isRoots && existsSync(join(folder, 'postgresql.conf'))) rootsFolder = resolve(folder);
}

const usualName =
  /^(postgresql|start|pgkeeper\.\w+|(pg_)?(hba|ident)\b.*)\.conf(\.before-pgkeeper(\.\d+)?)?$/;

/** The server's user chooses names such as hba_file, so root writes only the usual ones there. */
export const isInTrustedFolder = (file: string): boolean =>
  dirname(file) === rootsFolder && usualName.test(basename(file));
