/**
 * Changes that the workers did not make and must handle: a manual promotion, a second failover during a
 * rejoin, and the return of a node that was removed while it was unreachable.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites, Writer } from '../../../src/testbed/writer.js';
import { pgkeeper } from '../../support/command-line.js';
import {
  FailoverCluster,
  failoverTimeMs,
  installation,
  isStreaming,
  registryOf,
  stepsOn,
  syncModes,
} from '../../support/failover-cluster.js';
import { assertNoneAcknowledged, assertNoneLost, assertSafe } from '../../support/safety.js';
import { startKilled } from '../../support/start-killed.js';

const hasWaldump = existsSync(join(installation.binDirectory, 'pg_waldump'));

for (const [title, syncNames] of syncModes) {
  describe(`changes made outside the workers, ${title}`, { concurrency: false }, () => {
    let three: FailoverCluster;

    before(async () => {
      three = await FailoverCluster.create({ nodes: 3, syncNames });
    });

    after(async () => {
      await three.remove();
    });

    const step = stepsOn(() => three);
    let lostBefore: readonly number[] = [];
    const isStandby = async ({ server }: TestNode) => {
      const [row] = await server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
      return row?.standby === true;
    };

    async function masterAndStandby(): Promise<{ master: TestNode; standby: TestNode }> {
      const master = await three.master();
      await three.untilAllVote(master.name);
      const standby = three.cluster.nodes.find(({ name }) => name !== master.name);
      assert.ok(standby !== undefined);
      return { master, standby };
    }

    async function assertMasterUnchanged(master: TestNode, epoch: number, since: number): Promise<void> {
      await three.untilAllVote(master.name);
      assert.equal((await three.master()).name, master.name);
      assert.equal((await registryOf(master)).epoch, epoch, 'no election took place');
      assertNoneAcknowledged(
        three.writer.acknowledged.filter(({ at, server }) => at >= since && server !== master.name),
      );
    }

    /**
     * With synchronous replication, no commit may be lost. Without it, a worker must have set every lost
     * commit aside since `wall`.
     */
    async function assertLossReported(master: TestNode, wall: number): Promise<void> {
      const { lost } = await auditWrites([three.writer], master.server);
      const more = lost.filter((id) => !lostBefore.includes(id));
      lostBefore = lost;
      if (more.length === 0) return;
      if (syncNames !== '') assertNoneLost(more, master.name);
      const reported = three.cluster.nodes
        .flatMap(({ worker }) => worker.decisions(wall))
        .filter(({ reason }) => reason === 'wal-set-aside');
      assertSafe(reported.length > 0, `lost and not reported: ${more.join(' ')}`);
      const commits = reported.reduce((sum, { fields }) => sum + Number(fields['commits']), 0);
      if (hasWaldump)
        assertSafe(more.length <= commits, `${commits} commits reported, lost: ${more.join(' ')}`);
    }

    // Before PostgreSQL 15 the worker's role is a superuser, so it cannot lose a privilege.
    if (installation.major >= 15)
      step(
        'revoking a privilege from the workers causes no failover, and it can be granted again',
        async () => {
          const { master, standby } = await masterAndStandby();
          const { epoch } = await registryOf(master);
          const wall = Date.now();
          const since = performance.now();
          await master.server.query(`revoke usage on schema pgkeeper from ${keeperRole}`);
          await standby.worker.untilDecision('removed', wall);
          // Longer than any lease.
          await delay(4000);
          assert.ok(three.writer.firstSince(since + 3000), 'clients keep writing');
          await master.server.query(`grant usage on schema pgkeeper to ${keeperRole}`);
          await assertMasterUnchanged(master, epoch, since);
        },
      );

    if (installation.major >= 15)
      step('commits go on if the privilege is revoked while the next master is being written', async () => {
        const { master } = await masterAndStandby();
        const flagged = async () =>
          (
            await master.server.query<{ name: string }>(
              'select name from pgkeeper.node_info where is_nextmaster',
            )
          )[0]?.name;
        const { worker } = three.node(await until('a next master is named', flagged));
        const client = await master.server.connect();
        await client.query('begin; select from pgkeeper.cluster_state for update');
        const wall = Date.now();
        await worker.stop();
        await master.worker.untilDecision('next-master', wall);
        await client.query(`revoke usage on schema pgkeeper from ${keeperRole}; commit`);
        const since = performance.now();
        await until('clients keep writing', () => three.writer.firstSince(since + 3000));
        assert.deepEqual(
          master.worker.decisions(wall).filter(({ reason }) => reason === 'server-lost'),
          [],
        );
        await client.query(`grant usage on schema pgkeeper to ${keeperRole}`);
        await client.end();
        worker.start();
        await three.untilAllVote(master.name);
      });

    step(
      'an exclusive lock on the registry, awaited or held for longer than T, causes no failover',
      async () => {
        const { master, standby } = await masterAndStandby();
        const { epoch } = await registryOf(master);
        const since = performance.now();
        const statusOn = ({ server }: TestNode) => pgkeeper(['status', '-d', server.conninfo()]);
        const [dump, vacuum] = [await master.server.connect(), await master.server.connect()];
        await dump.query('begin; select from pgkeeper.cluster_state');
        const locked = vacuum.query('begin; lock table pgkeeper.cluster_state');
        locked.catch(() => undefined);
        const [waiting] = await Promise.all([
          delay(500).then(() => statusOn(master)),
          delay(1.2 * failoverTimeMs),
        ]);
        assert.match(waiting.err, /process \d+ waits for an exclusive lock/);
        await dump.end();
        await locked;
        // The lock reaches the standbys with the next WAL flush, which the client's writes cause.
        await three.untilWriting();
        const [held, replayed] = await Promise.all([
          statusOn(master),
          statusOn(standby),
          delay(1.2 * failoverTimeMs),
        ]);
        assert.match(held.err, /process \d+ holds an exclusive lock/);
        assert.match(replayed.err, /locked by a transaction of the master/);
        await three.untilWriting();
        await vacuum.query('commit');
        await vacuum.end();
        await assertMasterUnchanged(master, epoch, since);
      },
    );

    step('a manually promoted standby is rejoined, and the master keeps its role', async () => {
      const { master, standby } = await masterAndStandby();
      const { epoch } = await registryOf(master);
      const strayWriter = new Writer({ servers: [standby.server], number: 9, pauseMs: 5 });
      const wall = Date.now();
      const since = performance.now();
      strayWriter.start();
      try {
        // Do not wait for the promotion: the worker may kill the server before the answer arrives.
        await standby.server.query('select pg_promote(false)');
        await standby.worker.untilDecision('rejoined', wall, 60_000);
        await assertMasterUnchanged(master, epoch, since);
      } finally {
        await strayWriter.stop();
      }
      assert.ok(await isStandby(standby));
      if (syncNames !== '') {
        assertNoneAcknowledged(strayWriter.acknowledged);
      } else if (strayWriter.acknowledged.length > 0) {
        // No commit hold applies here. The worker sets aside and reports what the server accepted.
        const aside = standby.worker.decisions(wall).find(({ reason }) => reason === 'wal-set-aside');
        assertSafe(aside !== undefined, 'the commits of the promoted standby were not set aside');
        if (hasWaldump) assert.ok(Number(aside.fields['commits']) >= strayWriter.acknowledged.length);
      }
      await three.assertNothingLost(master);
    });

    step('a standby that is promoted while its worker is down is rejoined too', async () => {
      const { master, standby } = await masterAndStandby();
      const { epoch } = await registryOf(master);
      await standby.worker.kill();
      const since = performance.now();
      const wall = Date.now();
      await standby.server.query('select pg_promote(true)');
      await until('the standby is promoted', async () => !(await isStandby(standby)));
      standby.worker.start();
      await standby.worker.untilDecision('rejoined', wall, 60_000);
      await assertMasterUnchanged(master, epoch, since);
      assert.ok(await isStandby(standby));
      await three.assertNothingLost(master);
    });

    step('the cluster recovers when the new master crashes during the rejoin of the old one', async () => {
      const { master: first } = await masterAndStandby();
      await three.untilFollowedAtOnce(first);
      const wall = Date.now();
      const since = performance.now();
      first.server.kill();
      const second = await three.untilTakenOver(first, since);
      await first.worker.untilDecision('rejoin-started', wall, 60_000);
      second.server.kill();
      await three.untilWriting();
      const third = await three.master();
      await three.untilAllVote(third.name);
      await assertLossReported(third, wall);
      for (const node of three.cluster.nodes)
        if (node.name !== third.name) assert.ok(await isStandby(node), node.name);
    });

    step('a node that is removed while unreachable stays out of the cluster when it returns', async () => {
      const { master, standby } = await masterAndStandby();
      await standby.worker.kill();
      standby.server.kill();
      await three.untilWriting();
      const removed = await pgkeeper(['del-node', standby.name, '-d', master.server.conninfo()]);
      assert.equal(removed.code, 0, removed.err);
      const row = await until('the node is no longer a voter', async () => {
        const [found] = await master.server.query<{ voters: number; members: readonly string[] }>(
          'select jsonb_array_length(voters) as voters, sync_members as members from pgkeeper.cluster_state',
        );
        return found?.voters === 2 ? found : null;
      });
      assert.ok(!row.members.includes(standby.name), 'the node has left the synchronous set');
      const { epoch } = await registryOf(master);
      const since = performance.now();
      await startKilled(standby.server);
      const wall = Date.now();
      standby.worker.start();
      const reported = await until('the worker logs why it is idle', () =>
        standby.worker
          .decisions(wall)
          .find(({ reason }) => reason === 'removed' || reason === 'not-registered'),
      );
      assert.match(reported.msg, /regist/);
      assert.ok(await isStandby(standby), 'the server keeps running');
      // The node's slot may have been dropped with the node. The worker then first clears primary_slot_name.
      await until('the node streams', () => isStreaming(standby));
      await three.untilWriting();
      const added = await pgkeeper([
        'add-node',
        standby.name,
        standby.server.conninfo(keeperRole),
        '-d',
        master.server.conninfo(),
      ]);
      assert.equal(added.code, 0, added.err);
      await assertMasterUnchanged(master, epoch, since);
      await assertLossReported(master, Date.now());
    });
  });
}
