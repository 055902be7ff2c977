/** What the tests of rejoin do before and after a former master rejoins. */
import { join } from 'node:path';
import type { TestNode } from '../../src/testbed/cluster.js';
import { deposedMaster } from './deposed-master.js';
import type { FailoverCluster } from './failover-cluster.js';

export const lostWalFolder = (node: TestNode): string => join(node.server.folder, 'pgkeeper_lost_wal');

/** Returns a stopped former master with `commits` unreplicated commits. */
export function deposed(three: FailoverCluster, commits: number): Promise<{ old: TestNode; next: TestNode }> {
  return deposedMaster(three, async (client) => {
    await client.query('create table only_here (g int)');
    const insert = 'insert into only_here select generate_series(1, 500)';
    for (let i = 0; i < commits; i++) await client.query(insert);
  });
}

export async function backInCluster(
  three: FailoverCluster,
  node: TestNode,
  masterName: string,
): Promise<void> {
  if (!node.worker.isRunning()) node.worker.start();
  await three.cluster.untilSettled(masterName);
  await three.assertNothingLost(three.node(masterName));
}
