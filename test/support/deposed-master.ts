/** Produces a deposed master with commits that no other node has, for tests of rejoin. */

import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type pg from 'pg';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { pgkeeper } from './command-line.js';
import { withGateOff } from './default-gate.js';
import type { FailoverCluster } from './failover-cluster.js';
import { guardsOf } from './guards.js';
import { startKilled } from './start-killed.js';

/** Fails over, then lets `diverge` write to the old master. Leaves the old master and its worker stopped. */
export async function deposedMaster(
  cluster: FailoverCluster,
  diverge: (client: pg.Client) => Promise<void>,
): Promise<{ old: TestNode; next: TestNode }> {
  const old = await cluster.master();
  await cluster.untilAllVote(old.name);
  return { old, next: await depose(cluster, old, diverge) };
}

/** Like `deposedMaster`, without first waiting for all votes. Returns the new master. */
export async function depose(
  cluster: FailoverCluster,
  old: TestNode,
  diverge: (client: pg.Client) => Promise<void>,
): Promise<TestNode> {
  assert.notEqual(await old.worker.kill(), 1);
  const since = performance.now();
  old.server.kill();
  const next = await cluster.untilTakenOver(old, since);
  await until('status shows the new master', async () => {
    const status = await pgkeeper(['status', '--json', '-d', next.server.conninfo()]);
    return (JSON.parse(status.out) as { master: string }).master === next.name;
  });
  // Kill the guard, or it would kill the server that is started next.
  for (const pid of guardsOf(old)) process.kill(pid, 'SIGKILL');
  rmSync(join(old.server.dataDirectory, 'standby.signal'), { force: true });
  await startKilled(old.server);
  await withGateOff(old.server, async () => {
    const client = await old.server.connect();
    await client.query('set synchronous_commit = local');
    await diverge(client);
    await client.end().catch(() => undefined);
  });
  old.server.kill();
  await until('the old master has exited', () => !old.server.isRunning());
  return next;
}
