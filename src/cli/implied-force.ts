/** Without -D, nobody has named the server that --force would replace. So it may replace only one without data. */

import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isRunning, isStandby } from '../host/node/local-server.js';
import { readControlHead } from '../process/control-file.js';
import { readUnfinished } from '../process/copy/unfinished-data.js';
import { resolveDataPath } from '../process/data-directory.js';
import { readRestored } from '../restore/recovery/restore.js';
import { isJoining } from '../setup/join/joining-mark.js';
import { shellWord } from '../terminal/command-advice.js';
import { refused } from '../terminal/exit-codes.js';

/** Databases and relations that users create have files with this number or a higher one. */
const firstUserOid = 16_384;
const largeObjectFile = '2613';

/** A running server needs no check here: `join` and the restore replace one only if it is unused. */
export function refuseImpliedForce(path: string, name: string): void {
  const dataDirectory = resolveDataPath(path);
  if (!existsSync(join(dataDirectory, 'PG_VERSION')) || isRunning(dataDirectory)) return;
  if (isInterrupted(dataDirectory, name) || hasNoUserData(dataDirectory)) return;
  throw refused(
    `${dataDirectory} holds a stopped server that has been used, and --force replaces that only with -D; nothing was changed`,
    [`If this is the right host, add -D ${shellWord(path)}. The data is then moved aside, not deleted.`],
  );
}

function isInterrupted(dataDirectory: string, name: string): boolean {
  return (
    readUnfinished(dataDirectory) !== null ||
    readRestored(dataDirectory) !== null ||
    (isJoining(dataDirectory, name) && isStandby(dataDirectory))
  );
}

/** An interrupted command leaves the unused server stopped. False also if its files cannot be read. */
function hasNoUserData(dataDirectory: string): boolean {
  const base = join(dataDirectory, 'base');
  const isOfUser = (name: string): boolean => Number.parseInt(name, 10) >= firstUserOid;
  const isEmpty = (database: string): boolean =>
    !isOfUser(database) &&
    !readdirSync(join(base, database)).some(isOfUser) &&
    statSync(join(base, database, largeObjectFile)).size === 0;
  try {
    return (
      // After a crash, the WAL may have what the files lack.
      readControlHead(dataDirectory).state === 'shut-down' &&
      readdirSync(join(dataDirectory, 'pg_tblspc')).length === 0 &&
      readdirSync(base).filter(Number).every(isEmpty)
    );
  } catch {
    return false;
  }
}
