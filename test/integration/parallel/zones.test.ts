/** Two nodes in one zone and one in another, set up with `init` and `join`. */

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import type { ClusterStatus } from '../../../src/cluster/diagnosis/cluster-status.js';
import { until } from '../../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { failed } from '../../support/outcomes.js';
import type { SetupHost } from '../../support/setup-host.js';

const cluster = new LoopbackCluster();
// The node beside the master is registered last, so that no other rule prefers it.
const { n1: a1, n2: b1, n3: a2 } = cluster;
after(() => cluster.remove());

const statusOn = async (host: SetupHost) =>
  JSON.parse((await cluster.run(host, 'status', '--json')).out) as ClusterStatus;

async function textOf(host: SetupHost, ...args: string[]): Promise<string> {
  const { out, err } = await cluster.run(host, ...args);
  return (out + err).replace(/\s+/g, ' ');
}

async function untilTwoZones(master: SetupHost): Promise<void> {
  const isWhole = async () => {
    const {
      master: name,
      sync_set: set,
      commits_in_two_zones: isSafe,
      quorum,
      warnings,
    } = await statusOn(master);
    return (
      name === master.name && isSafe && set.members.length === 2 && quorum.held === 3 && warnings.length === 0
    );
  };
  await until('every commit is in two zones', isWhole, 90_000, 300);
}

const hasEvent = async (host: SetupHost, code: string) =>
  (await host.query('select from pgkeeper.events where code = $1', [code])).length > 0;

cluster.step('a zone can be given at the installation or later, and zone names the cost', async () => {
  failed(await cluster.init('--zone', 'a b'), 2, /is not the name of a zone/);
  await succeeds(cluster.init('--zone', 'dc-a', '--set', 'pg_keeper.startup_grace=3s'));
  a1.startWorker();
  failed(await cluster.join(b1, '--zone', 'DC-A'), 2, /differs from the zone dc-a only in case/);
  assert.ok(!existsSync(b1.data));
  for (const host of [b1, a2]) {
    await succeeds(cluster.join(host, ...(host === a2 ? ['--zone', 'dc-a'] : [])));
    host.startWorker();
  }
  await cluster.untilWhole();
  assert.match(await textOf(a1, 'check'), /n2: has no zone.*if zone dc-a is lost, no node is left/);
  failed(await cluster.run(a1, 'set', 'pg_keeper.zone_mode=strict'), 4, /needs a zone for n2/);
  const text = await textOf(a2, 'zone', 'n2', 'dc-b');
  assert.match(
    text,
    /n2 is in zone dc-b zones: dc-a \(n1, n3\), dc-b \(n2\) .*It waits for n2 and n3.*If n2 or n3 fails, commits stall for T/,
  );
  assert.deepEqual(await a1.query('show synchronous_standby_names'), [
    { synchronous_standby_names: 'ANY 2 (n2, n3)' },
  ]);
  assert.match(await textOf(a1, 'status'), /SINCE ZONE n1 .* dc-a n2 .* dc-b n3 .* dc-a/);
  const check = await textOf(a1, 'check');
  assert.match(
    check,
    /if zone dc-a is lost, no majority is left.*failover n2 --accept-data-loss; no commit is lost/,
  );
  assert.match(check, /add 2 witnesses in a third zone/);
  assert.match(check, /if zone dc-b is lost, n1 stays master; commits are then in one zone.* 0 problems/);
  assert.deepEqual(await a1.query('select name from pgkeeper.node_info where is_nextmaster'), [
    { name: 'n3' },
  ]);
  assert.doesNotMatch(a1.workerLog, /one-zone/);
  await a1.query('create table notes (n int); grant all on notes to pgkeeper');
});

cluster.step("after the loss of the master's host, its neighbour takes over", async () => {
  await untilTwoZones(a1);
  assert.match(await textOf(b1, 'explain'), /n3 is in the zone of n1/);
  await a1.switchOff();
  await until('n3 is master', async () => (await statusOn(b1)).master === 'n3', 60_000, 300);
  a1.startWorker();
  await untilTwoZones(a2);
});

cluster.step(
  'a rolling restart takes each standby out of the synchronous set, and keeps the zone',
  async () => {
    await succeeds(cluster.run(a2, 'set', 'shared_buffers=20MB'));
    const client = new pg.Client({
      host: a2.text('postmaster.pid').split('\n')[4],
      port: cluster.portOf(a2),
      user: 'pgkeeper',
      database: 'postgres',
      password: cluster.password,
    });
    client.on('error', () => undefined);
    await client.connect();
    let rows = 0;
    const writing = (async () => {
      for (; ; await delay(20)) await client.query('insert into notes values ($1)', [++rows]);
    })().catch(() => rows--);
    const logged = a2.workerLog.length;
    const { err } = await succeeds(cluster.run(a2, 'restart'));
    await writing;
    assert.doesNotMatch(err, /commits wait while/);
    assert.match(err, /commits are in one zone while n2 restarts/);
    // The standbys are back sooner than T, so only their clean shutdown takes them out.
    const changes = a2.workerLog.slice(logged).match(/(?<=the synchronous standbys are now )[^}]*}/g);
    assert.deepEqual(changes?.slice(0, 3), ['1 of {n2}', '2 of {n1, n2}', '1 of {n1}']);
    await untilTwoZones(a1);
    assert.equal((await a1.query('select from notes where n <= $1', [rows])).length, rows);
    await until(
      'the events say when commits were in one zone',
      async () => (await hasEvent(a1, 'one-zone')) && hasEvent(a1, 'two-zones'),
    );
  },
);

cluster.step('strict mode refuses each change that would stop commits', async () => {
  await succeeds(cluster.run(b1, 'set', 'pg_keeper.zone_mode=strict'));
  const waits = /every commit would wait/;
  failed(await cluster.run(a1, 'zone', 'n2', 'dc-a'), 4, waits);
  failed(await cluster.run(a1, 'zone', 'n3', 'default'), 4, /"n3" needs a zone/);
  failed(await cluster.run(a1, 'del-node', 'n2'), 4, waits);
  failed(await cluster.run(a1, 'make-replica', 'n2'), 4, waits);
  failed(await cluster.run(a1, 'set', 'synchronous_standby_names=ANY 1 (n1, n2, n3)'), 4, waits);
  failed(await cluster.run(a1, 'add-node', 'n4', 'host=127.0.0.1 port=1'), 4, /"n4" needs a zone/);
  await assert.rejects(
    a1.query(`select pgkeeper.add_node('n4', 'host=127.0.0.1 port=1')`),
    /"n4" needs a zone/,
  );
  assert.match(await textOf(a1, 'zone', 'n2', 'dc-b'), /While n2 is down, commits wait.*If n3 fails/);
  assert.match(await textOf(a1, 'restart', 'n2', '--dry-run'), /commits wait while n2 restarts/);
  await a1.query('insert into notes values (0)');
});

cluster.step('in strict mode commits wait for the lost zone, until the mode is switched off', async () => {
  const logged = a1.workerLog.length;
  await b1.switchOff();
  let isAcknowledged = false;
  const commit = a1.query('insert into notes values (0)').then(() => (isAcknowledged = true));
  await until(
    'the master says that commits wait',
    () => a1.workerLog.includes('zone_mode is strict', logged),
    30_000,
  );
  for (const command of ['status', 'check', 'explain'])
    assert.match(
      await textOf(a2, command),
      /commits on n1 wait: zone_mode is strict.*pg_keeper.zone_mode=auto/,
    );
  assert.match(await textOf(a1, 'role'), /master/);
  assert.equal(isAcknowledged, false);
  await succeeds(cluster.run(a2, 'set', 'pg_keeper.zone_mode=auto'));
  await commit;
  assert.match(await textOf(a1, 'status'), /commits may be in zone dc-a only.*restore replication to n2/);
  failed(await cluster.run(a1, 'set', 'pg_keeper.zone_mode=strict'), 4, /needs a running server .* on n2/);
});
