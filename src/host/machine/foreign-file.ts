/** Root edits the server's files with the rights of the server's user. This finds, before the first change, where those fail. */
import { dirname } from 'node:path';
import { realOf } from '../../process/files/lookup.js';
import { resolveRoute } from '../../process/files/route.js';
import { isInTrustedFolder } from '../../process/files/user-rights.js';
import { refused } from '../../terminal/exit-codes.js';

export function refuseForeignFile(file: string, ownerUid: number): void {
  if (process.geteuid?.() !== 0 || resolveRoute(dirname(realOf(file))).endUid === ownerUid) return;
  if (isInTrustedFolder(file) && resolveRoute(file).exists) return;
  throw refused(
    `the server's files name ${file}, which lies in a directory of another user, so root does not edit it`,
    [
      'If that is right, give that directory to the owner of the data directory. If it holds postgresql.conf, you can name it with -D instead.',
    ],
  );
}
