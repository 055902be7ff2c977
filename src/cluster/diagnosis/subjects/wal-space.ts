/** The room for WAL on each node, and the slots that its worker has given up for it. Pure. */
import { isManagedSlot, slotNameOf } from '../../../core/formats/slot-names.js';
import { replicasOf } from '../../../core/model/replicas.js';
import { formatBytes } from '../../../text/bytes.js';
import { obstacleText } from '../../../text/wal-obstacle.js';
import { answeringNodes, type ClusterPoll } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';
import { usersOfDisk } from './low-disks.js';

const short = condition('wal-room-short', 'warning', 'disk', 'none');
const givenUp = condition('slot-given-up', 'warning', 'slots', 'none');

export function walSpaceFindings(cluster: ClusterPoll): readonly Finding[] {
  const servers = [...cluster.registry.nodes, ...replicasOf(cluster.registry)].map(({ name }) => name);
  return answeringNodes(cluster).flatMap(({ voter: { name }, poll: { walSpace } }) => {
    if (walSpace == null) return [];
    const slots = walSpace.givenUp.flatMap((slot) => givenUpFinding(name, slot, servers) ?? []);
    if (walSpace.obstacle === null) return slots;
    const { why, advice } = obstacleText(walSpace.obstacle);
    const text = `has ${formatBytes(walSpace.freeBytes)} left for WAL, and its worker cannot free any space: ${why}${usersOfDisk(cluster, name, 'wal')}`;
    return [nodeFinding(short, name, text, advice), ...slots];
  });
}

function givenUpFinding(node: string, slot: string, servers: readonly string[]): Finding | null {
  if (!isManagedSlot(slot))
    return nodeFinding(
      givenUp,
      node,
      `has given up its copy of the slot "${slot}", because its disk was short of space`,
      'the copy returns when the consumer has caught up; if nobody needs the slot, drop it on the master',
    );
  const absent = servers.find((one) => slotNameOf(one) === slot);
  if (absent === undefined) return null;
  return nodeFinding(
    givenUp,
    node,
    `no longer keeps WAL for ${absent}, because its disk was short of space`,
    `bring ${absent} back; if it lacks WAL, its worker copies the data again`,
  );
}
