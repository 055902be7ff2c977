/** A cluster with many timelines, whose nodes have each been master and standby several times. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, registryOf } from '../../support/failover-cluster.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { requestSwitchover } from '../../support/requests.js';

const changes = 12;

/** Hands over to the next node in turn. Throws if the request does not succeed. */
async function switchOver(three: FailoverCluster): Promise<void> {
  const { nodes } = three.cluster;
  const master = await three.master();
  const target = nodes[(nodes.indexOf(master) + 1) % nodes.length] as TestNode;
  const isHeld = 'select where pgkeeper.vote_holder() = $1';
  for (const { name, server } of nodes)
    await until(`${name} votes`, async () => (await server.poll(isHeld, [master.name])).length > 0);
  const dryRun = ['switchover', target.name, '--dry-run', '-d', master.server.conninfo()];
  await until(`${target.name} can take over`, () => succeeds(pgkeeper(dryRun)), 60_000);
  const id = await requestSwitchover(master, target.name);
  const finished = `select state, reason from pgkeeper.requests
    where id = $1 and state in ('done', 'failed', 'refused', 'timed-out')`;
  const { state, reason } = await until(
    `request ${id} is finished`,
    async () => (await target.server.poll<{ state: string; reason: string }>(finished, [id]))[0],
    60_000,
  );
  assert.equal(state, 'done', reason);
  await three.untilWriting();
}

test('after twelve switchovers, a crashed master is still replaced and rejoined', async () => {
  // A server votes only after it has run for lease_ttl. A short lease_ttl speeds up the switchovers.
  const three = await FailoverCluster.create({
    nodes: 3,
    syncNames: 'ANY 1 (n1, n2, n3)',
    settings: { 'pg_keeper.lease_ttl': '1s' },
  });
  try {
    const { epoch } = await registryOf(await three.master());
    for (let done = 0; done < changes; done++) await switchOver(three);
    const old = await three.master();
    assert.ok((await registryOf(old)).epoch >= epoch + changes);
    await three.untilAllVote(old.name);
    const crashedAt = performance.now();
    old.worker.killNow();
    old.server.kill();
    const next = await three.untilTakenOver(old, crashedAt);
    old.worker.start();
    await three.untilAllVote(next.name);
    await three.assertNothingLost(next);
    three.assertNoOverlap(crashedAt);
    const [row] = await next.server.query<{ timeline: string }>(
      'select left(pg_walfile_name(pg_current_wal_lsn()), 8) as timeline',
    );
    const file = `${row?.timeline}.history`;
    for (const { name, server } of three.cluster.nodes) {
      const history = readFileSync(join(server.dataDirectory, 'pg_wal', file), 'utf8');
      const lines = history.split('\n').filter((line) => line.trim() !== '');
      assert.ok(lines.length > changes, `${name} has ${lines.length} earlier timelines`);
    }
  } catch (error) {
    throw three.explain(error);
  } finally {
    await three.remove();
  }
});
