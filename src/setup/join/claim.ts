/** `pgkeeper join`: decides whether a copy of the master may take the place of what the directory holds. */

import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { isStoppedNode } from '../../host/node/idle-worker.js';
import { isRunning } from '../../host/node/local-server.js';
import type { CloneSource } from '../../host/standby/source.js';
import { type CloneTarget, claimTarget, refuseFullDisk } from '../../host/standby/target.js';
import { readUnfinished } from '../../process/copy/unfinished-data.js';
import { localPlatform } from '../../process/platform.js';
import { workerRuns } from '../../process/single-worker.js';
import { refused } from '../../terminal/exit-codes.js';
import type { Refusals } from '../../terminal/refusals.js';
import { howTo } from '../../text/platform-advice.js';
import type { JoinOptions } from './source.js';

export interface Claim {
  readonly notes: readonly string[];
  /** The idle worker of a stopped node runs there, and must end before the copy. */
  readonly endsWorker: boolean;
}

export const noClaim: Claim = { notes: [], endsWorker: false };

export async function claimForCopy(
  options: JoinOptions,
  target: CloneTarget,
  origin: CloneSource,
  found: Refusals,
): Promise<Claim> {
  const { dataDirectory, isEmpty, systemIdentifier } = target;
  if (existsSync(dirname(dataDirectory))) await found.gather(() => refuseFullDisk(target, origin.bytes));
  const endsWorker = existsSync(dirname(dataDirectory)) && (await workerRuns(dataDirectory));
  if (endsWorker) {
    // After a restore, the old nodes have the system identifier of the new master.
    const isOldNode = systemIdentifier === origin.systemIdentifier && isStoppedNode(dataDirectory);
    if (!isOldNode || options.force !== true)
      throw refused(`a worker runs on ${dataDirectory}`, [
        `Stop it first: ${howTo('stop-worker', localPlatform(dataDirectory))}.`,
      ]);
  }
  if (isEmpty) return noClaim;
  if (
    systemIdentifier !== null &&
    readUnfinished(dataDirectory) === null &&
    (options.force !== true || isRunning(dataDirectory))
  )
    throw refused(`${dataDirectory} is not empty: it holds a server of another cluster`, [
      'If you do not need that server, stop it (on Debian: pg_ctlcluster VERSION NAME stop), and add --force.',
      'Its data is then moved aside, not deleted.',
    ]);
  return { notes: await claimTarget(target, options, found, endsWorker), endsWorker };
}
