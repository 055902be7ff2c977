/** Things that operators do to a cluster without asking pgkeeper: restore the master, promote a standby, raise a limit. */

import assert from 'node:assert/strict';
import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import type { NodeStatus } from '../../../src/cluster/diagnosis/cluster-status.js';
import { slotNameOf } from '../../../src/core/formats/slot-names.js';
import { copyFrom } from '../../../src/process/copy/base-copy.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites } from '../../../src/testbed/writer.js';
import { pgkeeper } from '../../support/command-line.js';
import { commitPastGate } from '../../support/default-gate.js';
import {
  FailoverCluster,
  installation,
  keepaliveMs,
  registryOf,
  stepsOn,
} from '../../support/failover-cluster.js';
import { losePower } from '../../support/guards.js';
import { startKilled } from '../../support/start-killed.js';

/** How long a claim waits for the comparison of WAL (I31). */
const pollTimeoutMs = Math.min(1000, keepaliveMs / 2);

/** When the worker's latest run logged its settings, which it does before it connects. */
function startOf({ worker }: TestNode): number {
  const lines = worker.log().split('\n');
  return JSON.parse(lines.findLast((line) => line.includes('settings: T =')) ?? assert.fail()).time;
}

describe('changes made without pgkeeper', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
  });

  after(() => three.remove());

  const step = stepsOn(() => three);

  async function settled(): Promise<[TestNode, TestNode, TestNode]> {
    const master = await three.master();
    await three.untilAllVote(master.name);
    await until(
      'both standbys are synchronous',
      async () => (await registryOf(master)).syncMembers.length === 2,
    );
    const [a, b] = three.cluster.nodes.filter((node) => node !== master);
    assert.ok(a !== undefined && b !== undefined);
    return [master, a, b];
  }

  const reasonsOf = (node: TestNode, since: number) =>
    node.worker.decisions(since).map(({ reason }) => reason);

  async function untilMoreAcknowledged(rows: number): Promise<void> {
    const count = three.writer.acknowledged.length + rows;
    three.writer.hurry();
    await until('more rows are acknowledged', () => three.writer.acknowledged.length >= count);
  }

  /**
   * Backs up the master, writes more rows and calls `lose`. Then replaces the data directory with the backup.
   */
  async function restore(old: TestNode, lose: () => Promise<void>): Promise<void> {
    const { dataDirectory, folder } = old.server;
    const backup = join(folder, 'backup');
    const { binDirectory } = installation;
    await copyFrom({ source: old.server.conninfo(), dataDirectory: backup, binDirectory });
    await untilMoreAcknowledged(100);
    await lose();
    await until('its server is gone', () => !old.server.isRunning());
    rmSync(dataDirectory, { recursive: true });
    renameSync(backup, dataDirectory);
    rmSync(join(dataDirectory, 'standby.signal'), { force: true });
  }

  async function assertCopied(old: TestNode, next: TestNode, wall: number): Promise<void> {
    await three.cluster.untilSettled(next.name);
    await three.assertNothingLost(next);
    const rejoins = old.worker.decisions(wall).filter(({ reason }) => reason === 'rejoined');
    assert.match(JSON.stringify(rejoins[0]), /fresh copy/);
    assert.ok(reasonsOf(old, wall).includes('wal-set-aside'), 'what it wrote after the restore is kept');
  }

  step('a master that is restored from a backup fences itself, and no row is lost', async () => {
    const [old, ...standbys] = await settled();
    await restore(old, async () => {
      for (const { worker } of standbys) worker.killNow();
      await losePower(old);
      for (const { server } of standbys) server.kill();
    });
    const [since, wall] = [performance.now(), Date.now()];
    for (const { server, worker } of standbys) {
      await startKilled(server);
      worker.start();
    }
    for (const node of standbys)
      await until(`the worker of ${node.name} runs`, () =>
        reasonsOf(node, wall).includes('standby-connected'),
      );
    await startKilled(old.server);
    old.worker.start();

    await until('the old master notices', () => reasonsOf(old, wall).includes('master-behind'));
    await assertCopied(old, await three.untilTakenOver(old, since), wall);
  });

  step('a restored master that has written past its standbys is fenced too, and no row is lost', async () => {
    const [old, early, late] = await settled();
    // A backup has no slots, so these standbys cannot stream from the restored server before its worker runs.
    await three.untilStreamingBySlot();
    await restore(old, async () => {
      for (const { worker } of [early, late]) worker.killNow();
      await losePower(old);
      for (const { server } of [early, late]) server.kill();
    });
    const [since, wall] = [performance.now(), Date.now()];
    for (const { server } of [early, late, old]) await startKilled(server);
    // The standbys have a few kB more than the backup. These rows are about 2 MB of WAL.
    await old.server.query(
      `set synchronous_commit = local; create table after_cut as select generate_series(1, 30000)`,
    );
    early.worker.start();
    await until(`${early.name} leaves the master`, async () => {
      const rows = await early.server.poll(`select where current_setting('primary_conninfo') ~ 'no-server'`);
      return rows.length > 0;
    });
    assert.ok(reasonsOf(early, wall).includes('wal-differs'));
    old.worker.start();

    await until('the old master notices', () => reasonsOf(old, wall).includes('master-behind'));
    const lease = old.worker.decisions(wall).find(({ reason }) => reason === 'lease-kept');
    late.worker.start();
    // On a busy machine the comparison can outlast the claim's wait. The lease then ends with the verdict.
    assert.ok(
      lease === undefined || lease.time - startOf(old) >= pollTimeoutMs,
      'the claim did not wait for the comparison',
    );
    await assertCopied(old, await three.untilTakenOver(old, since), wall);
  });

  step('a master that is restored after a failover gets a fresh copy', async () => {
    const [old] = await settled();
    const [since, wall] = [performance.now(), Date.now()];
    await restore(old, () => losePower(old));
    const next = await three.untilTakenOver(old, since);
    await startKilled(old.server);
    await old.server.query('set synchronous_commit = local; create table after_restore ()');
    old.worker.start();
    await assertCopied(old, next, wall);
  });

  step('a standby that was promoted by hand is not ahead: the one with every row takes over', async () => {
    const [old, whole, promoted] = await settled();
    await promoted.worker.stop();
    await promoted.server.query('select pg_promote()');
    await commitPastGate(promoted.server, 'create table own_rows as select generate_series(1, 100000)');
    await untilMoreAcknowledged(10);
    const [since, wall] = [performance.now(), Date.now()];
    await losePower(old);
    assert.deepEqual(
      (await registryOf(whole)).syncMembers.toSorted(),
      [whole.name, promoted.name].toSorted(),
    );
    promoted.worker.start();
    await until('it is a fenced standby', () => reasonsOf(promoted, wall).includes('standby-connected'));
    const explained = await pgkeeper(['explain', '-d', whole.server.conninfo()]);
    assert.doesNotMatch(
      explained.out,
      new RegExp(`${promoted.name} would be promoted|failover ${promoted.name}`),
    );

    await until('the other standby is promoted', () => reasonsOf(whole, wall).includes('promoted'), 20_000);
    // Without the old master, commits wait half a minute for the fresh copy of the only standby to begin.
    const next = await three.untilTakenOver(old, since);
    assert.equal(next.name, whole.name);
    await three.assertNothingLost(next);
    old.worker.start();
    await three.cluster.untilSettled(next.name);
  });

  step(
    'max_connections is raised on the master only: the standbys raise theirs, and one takes over',
    async () => {
      const [old, ...standbys] = await settled();
      await old.server.changeSettings({ max_connections: '150', max_locks_per_transaction: '160' });
      await old.server.restart();
      for (const { name, server } of standbys)
        await until(`replay pauses on ${name}`, async () => {
          const [row] = await server.poll<{ paused: boolean }>('select pg_is_wal_replay_paused() as paused');
          return row?.paused;
        });
      await three.untilWriting();
      for (const command of ['explain', 'status']) {
        const text = (await pgkeeper([command, '-d', old.server.conninfo()])).out.replace(/\s+/g, ' ');
        assert.match(text, /paused because max_connections is \d+ there and 150 on the master/);
        assert.match(text, /raise the settings and restart the standby/);
        assert.doesNotMatch(text, /pg_wal_replay_resume/);
      }
      const wall = Date.now();

      const next = await three.crash(old);
      await three.assertNothingLost(next);
      await three.cluster.untilSettled(next.name);
      for (const node of standbys) {
        const limits = await node.server.query(
          `select current_setting('max_connections') as connections, current_setting('max_locks_per_transaction') as locks`,
        );
        assert.deepEqual(limits, [{ connections: '150', locks: '160' }]);
        assert.ok(reasonsOf(node, wall).includes('limits-raised'), node.name);
      }
    },
  );

  step(
    'if a restored master stays, the commands name the standby with the commits, and the rescue',
    async () => {
      const [old, intact, overwritten] = await settled();
      await three.untilStreamingBySlot();
      const slot = slotNameOf(overwritten.name);
      await restore(old, async () => {
        for (const { worker } of [intact, overwritten]) worker.killNow();
        await losePower(old);
      });
      const wall = Date.now();
      await startKilled(old.server);
      await old.server.query(
        `set synchronous_commit = local; create table after_restore_by_hand as select repeat('x', 500) from generate_series(1, 4000)`,
      );
      const [before] = await overwritten.server.query<{ lsn: string }>(
        'select pg_last_wal_replay_lsn() as lsn',
      );
      // With its slot and without the gate, this standby streams before a worker can stop it.
      await overwritten.server.changeSettings({ 'pg_keeper.gate': 'off' });
      await old.server.query(`select pg_create_physical_replication_slot('${slot}')`);
      await until(`the WAL of ${overwritten.name} is overwritten`, async () => {
        const rows = await old.server.poll(
          `select from pg_replication_slots where restart_lsn > '${before?.lsn}'`,
        );
        return rows.length > 0;
      });
      await overwritten.server.changeSettings({ 'pg_keeper.gate': 'on' });
      for (const { worker } of [intact, overwritten, old]) worker.start();
      const verdicts = () => old.worker.decisions(wall).filter(({ reason }) => reason === 'wal-differs');
      // A claim that misses a vote needs a new epoch, which these standbys cannot flush. It then stays a claim.
      const hasClaimed = () =>
        reasonsOf(old, wall).some((one) => /^(lease-kept|election-aborted)$/.test(one));
      await until('the master stays', () => verdicts().length > 0 && hasClaimed());

      const run = (...args: string[]) => pgkeeper([...args, '-d', old.server.conninfo()]);
      const shown = await until('status shows each standby that the workers keep away', async () => {
        const { nodes } = JSON.parse((await run('status', '--json')).out);
        const kept = nodes.filter((node: NodeStatus) => node.wal_differs);
        return kept.length === new Set(verdicts().map(({ msg }) => msg.split(' ')[0])).size && kept;
      });
      assert.ok(shown.every((node: NodeStatus) => !node.is_sync));
      assert.ok(shown.some((node: NodeStatus) => node.name === intact.name));
      for (const command of ['status', 'check', 'explain']) {
        const text = (await run(command)).out.replace(/\s+/g, ' ');
        assert.match(
          text,
          new RegExp(
            `the master was restored or lost writes. ${intact.name} has commits that ${old.name} lacks`,
          ),
        );
        assert.match(
          text,
          new RegExp(`first rescue what you need from ${intact.name} .* only then .* clone`),
        );
        assert.doesNotMatch(text, /no-server|correct that|standby:connected.*standby:connected/);
        // Rarely, the standby's replay ends just where a record of the master begins. Nothing shows the damage then.
        if (shown.length === 2)
          assert.match(
            text,
            new RegExp(`only in the running server.*do not restart or promote ${overwritten.name}`),
          );
      }
      assert.doesNotMatch(intact.worker.log(), /no-server.*ENOENT/);
      // The very last commit may be on the other standby alone.
      const lostOn = async ({ server }: TestNode) => (await auditWrites([three.writer], server)).lost;
      const rescued = (await lostOn(old)).slice(0, 90);
      const missing = await lostOn(intact);
      assert.equal(rescued.filter((id) => !missing.includes(id)).length, 90);
    },
  );
});
