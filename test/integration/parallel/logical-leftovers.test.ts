/** What becomes of a node's slots and settings when it hands over, becomes a replica, or is removed. */

import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { withReusedSession } from '../../../src/cluster/connection/session.js';
import { pollCluster } from '../../../src/cluster/polls/cluster-poll.js';
import { pollMoveFacts } from '../../../src/cluster/polls/move-facts.js';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, installation, stepsOn } from '../../support/failover-cluster.js';
import { reloadAndWait } from '../../support/server-waits.js';

const timeoutMs = 40_000;
const skip = installation.major < 17 && 'failover slots need PostgreSQL 17';
const hasEffectiveLevel = installation.major >= since.effectiveWalLevel;
const wayOut = /rm\s+-rf\s+pg_replslot\/feed/;

describe('a node with a synchronized slot leaves', { concurrency: false, skip }, () => {
  let three: FailoverCluster;
  const step = stepsOn(() => three);
  const runOn = (name: string, ...args: string[]) =>
    pgkeeper([...args, '-d', three.node(name).server.conninfo()]);
  const checkOn = async (name: string) => (await runOn(name, 'check', '--json')).out;

  async function succeed(...args: string[]): Promise<string> {
    const { code, err } = await runOn('n1', ...args);
    assert.equal(code, 0, err);
    return err;
  }

  async function untilSettings(feedback: string, sync: string): Promise<void> {
    const sql = `select current_setting('hot_standby_feedback') as feedback, current_setting('sync_replication_slots') as sync`;
    const has = async () => {
      assert.deepEqual(await three.node('n3').server.query(sql), [{ feedback, sync }]);
      return true;
    };
    await until('n3 has its settings', has, timeoutMs, 200);
  }

  const untilLogged = (name: string) =>
    until(
      `the worker of ${name} names the slot`,
      () => wayOut.test(three.node(name).worker.log()),
      timeoutMs,
      200,
    );

  before(async () => {
    const settings = { wal_level: hasEffectiveLevel ? 'replica' : 'logical', max_slot_wal_keep_size: '1GB' };
    three = await FailoverCluster.create({ nodes: 3, settings });
  });

  after(() => three.remove());

  step('the standbys synchronize a slot', async () => {
    const master = three.node('n1').server;
    await succeed('set', 'hot_standby_feedback=on', 'sync_replication_slots=on');
    await three.untilStreamingBySlot();
    await master.query(
      `select pg_create_logical_replication_slot('feed', 'test_decoding', failover => true)`,
    );
    for (const name of ['n2', 'n3']) {
      const { server } = three.node(name);
      const [row] = await server.query<{ primary_conninfo: string }>('show primary_conninfo');
      await server.query(`alter system set primary_conninfo = $$${row?.primary_conninfo} dbname=postgres$$`);
      await server.query('select pg_reload_conf()');
    }
    const areSynced = async () => {
      await master.query('select pg_log_standby_snapshot()');
      await master.query(`select pg_replication_slot_advance('feed', pg_current_wal_lsn())`);
      const sql = 'select from pg_replication_slots where synced and not temporary';
      const found = await Promise.all(['n2', 'n3'].map((name) => three.node(name).server.query(sql)));
      return found.flat().length === 2;
    };
    await until('both have the slot', areSynced, timeoutMs, 500);
  });

  if (hasEffectiveLevel)
    step('a failover slot needs no wal_level = logical', async () => {
      await succeed('set', 'wal_level=replica');
      const report = await checkOn('n1');
      assert.match(report, /logical slots are ready/);
      assert.doesNotMatch(report, /wal_level is not|in force/);
      const cluster = await withReusedSession(three.node('n1').server.conninfo(), pollCluster);
      assert.ok(cluster !== null);
      const { equipped = [] } = await pollMoveFacts(cluster);
      assert.deepEqual(
        equipped.map(({ isLogical }) => isLogical),
        [true, true, true],
      );
    });

  if (installation.major >= since.walSenderShutdownTimeout)
    step('a short wal_sender_shutdown_timeout is refused, named, and stops no master', async () => {
      const name = 'wal_sender_shutdown_timeout';
      const [master, target] = [three.node('n1').server, three.node('n3').server];
      const startedAt = () => master.query('select pg_postmaster_start_time()');
      const started = await startedAt();
      const alter = async (server: typeof master, change: string) => {
        await server.query(`alter system ${change}`);
        await server.query('select pg_reload_conf()');
      };
      const refused = await runOn('n1', 'set', `${name}=0`);
      assert.equal(refused.code, 2);
      assert.match(refused.err, /must be -1/);

      await alter(master, `set ${name} = 0`);
      assert.match(await checkOn('n1'), /wal_sender_shutdown_timeout is 0: /);
      const { code, err } = await runOn('n1', 'switchover', 'n3', '--timeout', '20s');
      assert.notEqual(code, 0);
      assert.match(err, /wal_sender_shutdown_timeout\s+is\s+0\s+on\s+n1/);
      assert.deepEqual(await startedAt(), started);
      await alter(master, `reset ${name}`);

      const conninfo = (await target.query('show primary_conninfo'))[0]?.['primary_conninfo'];
      await alter(target, `set primary_conninfo = $$${conninfo} options=-c${name}=5ms$$`);
      assert.match(await checkOn('n1'), /is 5ms in the options of primary_conninfo/);
      assert.match(
        (await runOn('n1', 'switchover', 'n3', '--dry-run', '--json')).out,
        /is 5ms in the primary_conninfo of n3/,
      );
      await alter(target, `set primary_conninfo = $$${conninfo}$$`);

      // A physical WAL sender ignores the settings of its role. The switchovers below have this one.
      await master.query(`alter role all set ${name} = 0`);
      assert.doesNotMatch(await checkOn('n1'), /wal_sender_shutdown_timeout/);
    });

  if (installation.major >= since.conflictDetectionSlot)
    step(
      'a switchover keeps the failover slot, and leaves pg_conflict_detection only on the master',
      async () => {
        const holders = async (slot: string) => {
          const sql = `select from pg_replication_slots where slot_name = $1 and invalidation_reason is null`;
          const names = ['n1', 'n2', 'n3'];
          const found = await Promise.all(names.map((name) => three.node(name).server.query(sql, [slot])));
          return names.filter((_, i) => found[i]?.length === 1).join();
        };
        const untilOnlyOn = (name: string) =>
          until(
            `only ${name} has the slot`,
            async () => (await holders('pg_conflict_detection')) === name,
            timeoutMs,
            200,
          );
        await three
          .node('n1')
          .server.query(
            `create subscription kept connection '' publication none_yet with (connect = false, slot_name = none, retain_dead_tuples)`,
          );
        await untilOnlyOn('n1');
        for (const [from, to] of [
          ['n1', 'n3'],
          ['n3', 'n1'],
        ] as const) {
          await three.untilAllVote(from);
          await three.untilStreamingBySlot();
          const { code, out, err } = await runOn(from, 'switchover', to);
          assert.equal(code, 0, err);
          assert.doesNotMatch(out + err, /would not survive/);
          await untilOnlyOn(to);
          assert.equal(await holders('feed'), 'n1,n2,n3');
          await three.node(to).server.query(`select from pg_logical_slot_peek_changes('feed', null, 1)`);
        }
        await three.node('n1').server.query('drop subscription kept');
        await three.untilAllVote('n1');
      },
    );

  step('make-replica, the worker and check name the way out, and it works', async () => {
    assert.match(await succeed('make-replica', 'n3'), wayOut);
    await untilSettings('on', 'off');
    await untilLogged('n3');
    assert.match(await checkOn('n1'), wayOut);
    const { server } = three.node('n3');
    await server.stop();
    rmSync(join(server.dataDirectory, 'pg_replslot/feed'), { recursive: true });
    await server.start();
    assert.deepEqual(await server.query(`select from pg_replication_slots where slot_type = 'logical'`), []);
    assert.doesNotMatch(await checkOn('n1'), wayOut);
  });

  step("a delay turns the feedback off, and a node gets the cluster's values back", async () => {
    const { server } = three.node('n3');
    await server.query(`alter system set recovery_min_apply_delay = '1s'`);
    await server.query('select pg_reload_conf()');
    await untilSettings('off', 'off');
    await server.query('alter system reset recovery_min_apply_delay');
    await reloadAndWait(server);
    await succeed('make-node', 'n3');
    await untilSettings('on', 'on');
  });

  step('del-node, the worker and check on the removed node name the way out', async () => {
    assert.match(await succeed('del-node', 'n2'), wayOut);
    await untilLogged('n2');
    assert.match(await checkOn('n2'), wayOut);
  });
});
