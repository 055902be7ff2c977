/** The server's user chooses config_file, hba_file and ident_file. That must not let it choose what root writes. */
import { basename } from 'node:path';
import { resolveRoute } from '../../process/files/route.js';
import { refused } from '../../terminal/exit-codes.js';
import { isRoot } from './owner.js';

const usualName = /^(postgresql|(pg_)?(hba|ident)\b.*)\.conf$/;

/** Root edits a file of another user only if it exists, has a usual name, and no user's link leads there. */
export function refuseForeignFile(file: string, ownerUid: number): void {
  if (!isRoot()) return;
  const { endUid, exists, link } = resolveRoute(file);
  if (endUid === ownerUid || (exists && link === null && usualName.test(basename(file)))) return;
  throw refused(
    `the server's files name ${file}, which leads to a place of another user, so root does not edit it`,
    ['If that is right, give the file or its directory to the owner of the data directory.'],
  );
}
