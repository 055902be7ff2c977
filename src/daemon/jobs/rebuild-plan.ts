/** What a rebuild of the local server would do, or why it is refused. The dry run and the rebuild share this. */

import { hasOtherCopy, serverObservation } from '../../cluster/diagnosis/moves/rebuild.js';
import { type ClusterPoll, masterOf, nodeOf } from '../../cluster/polls/cluster-poll.js';
import { followConninfo } from '../../core/detection/following.js';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { ballotText } from '../../core/history/ballot.js';
import { isOtherHistory } from '../../core/history/ranking.js';
import type { Rebuild } from '../../core/model/events.js';
import { replicaAsServer } from '../../core/model/replicas.js';
import type { RebuildPreview } from '../../postgres/reports/rebuild-preview.js';
import { canReplace } from '../../process/copy/replacement.js';
import type { ServerControl } from '../../process/server-control.js';
import { howToJoinAgain, isEmptied, type LocalNode } from './emptied-node.js';

export interface RebuildTarget extends LocalNode {
  readonly control: ServerControl;
}

/** The node's configuration is gone with its data, so no copy can be made. */
export class NoDataDirectory extends Error {}

export function planRebuild(cluster: ClusterPoll, target: RebuildTarget): Rebuild {
  const { nodeName, dataDirectory, control } = target;
  const { registry } = cluster;
  const self = nodeOf(cluster, nodeName)?.voter ?? replicaAsServer(registry, nodeName);
  const [master, theirs] = [nodeOf(cluster, registry.master)?.voter, masterOf(cluster)?.observation];
  if (self === undefined || master === undefined || theirs === undefined)
    throw new Error(`${nodeName} is not registered`);
  const ours = serverObservation(cluster, nodeName);
  if (isEmptied(dataDirectory))
    throw new NoDataDirectory(`its data directory has been emptied; ${howToJoinAgain(registry, target)}`);
  if (ours === null && !canReplace(dataDirectory) && control.unfinished() === null)
    throw new Error(
      'its server does not run, and its data cannot be moved aside; to delete them, stop its worker and run there: pgkeeper rejoin --copy --remove-old',
    );
  const hasDiverged = ours?.walReceiver === null && isOtherHistory(ours, theirs);
  return {
    master: master.name,
    epoch: registry.epoch,
    source: replicationConninfo(master),
    mode: ours === null ? 'copy-damaged' : hasDiverged ? 'copy-other-history' : 'copy-asked',
    follow: followConninfo(
      self,
      ours?.primaryConninfo ?? control.followed(),
      master,
      ballotText(registry.epoch),
      theirs.primaryConninfo,
    ),
    mayEmpty: hasOtherCopy(cluster, nodeName),
  };
}

/** Throws what the copy would throw before the server is stopped. It does not read the master's data. */
export async function previewRebuild(
  { source, mayEmpty, mode }: Rebuild,
  { control }: RebuildTarget,
): Promise<RebuildPreview> {
  control.refuseUnknownFormat();
  const isKept = mode === 'copy-damaged' && control.unfinished() === null;
  const { where, whyEmptied } = await control.planCopy(source, mayEmpty, {
    damaged: isKept ? 'keep' : undefined,
    hasOwnWal: mode === 'copy-other-history',
  });
  if (where === 'emptied')
    return { oldData: 'removed-first', why: whyEmptied ?? 'they are half copied or half rewound' };
  return { oldData: isKept ? 'kept' : 'removed-after', why: '' };
}
