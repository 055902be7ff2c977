/** Clients behind a real HAProxy that runs deploy/haproxy.cfg. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites, type Writer, writesTable } from '../../../src/testbed/writer.js';
import { FailoverCluster, pace, stepsOn } from '../../support/failover-cluster.js';
import { startListeners, TestHaproxy } from '../../support/haproxy.js';
import { connectTo, nodeAt, nodeOf } from '../../support/one-address.js';
import { assertNoneLost } from '../../support/safety.js';
import { whyMissing } from '../../support/shipped-config.js';
import { skipLoudly } from '../../support/skip.js';

/** The checks that are usual in front of Patroni. */
const patroniStyle = `
defaults
    mode tcp
    timeout connect 5s
    timeout check 5s
    timeout client 1h
    timeout server 1h

listen master
    bind :5000
    option httpchk OPTIONS /
    http-check expect status 200
    default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
    server n1 10.0.0.1:5432 check port 8008
    server n2 10.0.0.2:5432 check port 8008
    server n3 10.0.0.3:5432 check port 8008
`;

describe('clients behind HAProxy', { concurrency: false }, () => {
  const why = whyMissing('haproxy');
  if (why !== null) {
    test('haproxy', (context) => skipLoudly(context, why));
    return;
  }
  let three: FailoverCluster;
  let proxy: TestHaproxy;
  let usual: TestHaproxy;
  let writer: Writer;

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
    await startListeners(three.cluster);
    proxy = await TestHaproxy.start(three.cluster);
    usual = await TestHaproxy.start(three.cluster, patroniStyle);
    writer = proxy.writer(2, pace.pauseMs);
    writer.start();
  });

  after(async () => {
    await writer?.stop();
    proxy?.remove();
    usual?.remove();
    await three?.remove();
  });

  const step = stepsOn(() => three);

  const standbysOf = (master: TestNode) => three.cluster.nodes.filter((node) => node !== master);

  async function assertWritesReach(master: TestNode): Promise<void> {
    const since = performance.now();
    await until('the client writes through HAProxy', () =>
      writer.acknowledged.some(({ sentAt }) => sentAt > since),
    );
    assertNoneLost((await auditWrites([writer], master.server)).lost, master.name);
    assert.equal(await nodeAt(proxy.write), master.name);
  }

  /** Waits until sessions that are opened together on the read port land on exactly these nodes. */
  async function untilReadsReach(expected: readonly string[]): Promise<void> {
    await until(`reads go to ${expected.join(', ')}`, async () => {
      const sessions = await Promise.all(expected.map(() => connectTo(proxy.read)));
      const names = await Promise.all(sessions.map(nodeOf));
      await Promise.all(sessions.map((session) => session.end()));
      assert.deepEqual(names.sort(), expected);
      return true;
    });
  }

  step('writes go to the master, and reads are balanced over the standbys', async () => {
    await assertWritesReach(three.node('n1'));
    await untilReadsReach(['n2', 'n2', 'n3', 'n3']);
  });

  step("a restart of the master's worker ends no session, and a new connection waits", async () => {
    const master = three.node('n1');
    await three.untilAllVote(master.name);
    const session = await connectTo(proxy.write);
    await session.query(`begin; insert into ${writesTable} (id) values (1)`);
    const logged = proxy.log.length;
    await master.worker.stop();
    await until('HAProxy marks the master down', () => proxy.log.includes('write/n1 is DOWN', logged));
    const waiting = nodeAt(proxy.write);
    master.worker.start();
    assert.equal(await waiting, master.name);
    assert.equal((await session.query('commit')).command, 'COMMIT');
    await session.end();
    await assertWritesReach(master);
  });

  step('the client follows a crash and loses no acknowledged row', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await assertWritesReach(await three.crash(old));
  });

  step("a configuration in Patroni's usual style finds the new master too", async () => {
    const master = await three.master();
    await until('every connection reaches the new master', async () => {
      for (const _ of three.cluster.nodes) assert.equal(await nodeAt(usual.write), master.name);
      return true;
    });
  });

  step('the client follows a switchover and loses no acknowledged row', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await three.untilStreamingBySlot();
    const since = performance.now();
    await old.server.query('select pgkeeper.switchover()');
    const next = await three.untilTakenOver(old, since);
    await assertWritesReach(next);
    await untilReadsReach(standbysOf(next).flatMap(({ name }) => [name, name]));
  });

  step('the master serves the reads while no standby passes its check', async () => {
    const master = await three.master();
    await Promise.all(standbysOf(master).map(({ worker }) => worker.stop()));
    await untilReadsReach([master.name, master.name]);
    for (const { worker } of standbysOf(master)) worker.start();
    await untilReadsReach(standbysOf(master).map(({ name }) => name));
  });
});
