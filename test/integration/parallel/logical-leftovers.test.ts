/** What becomes of a node's synchronized slots and settings when it becomes a replica, or is removed. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, installation, stepsOn } from '../../support/failover-cluster.js';

const boundMs = 40_000;
const skip = installation.major < 17 && 'failover slots need PostgreSQL 17';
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
    await until('n3 has its settings', has, boundMs, 200);
  }

  const untilLogged = (name: string) =>
    until(
      `the worker of ${name} names the slot`,
      () => wayOut.test(three.node(name).worker.log()),
      boundMs,
      200,
    );

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, settings: { wal_level: 'logical' } });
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
    await until('both have the slot', areSynced, boundMs, 500);
  });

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
    await server.query('select pg_reload_conf()');
    await until('n3 is a node', () => succeed('make-node', 'n3').then(() => true), boundMs, 1000);
    await untilSettings('on', 'on');
  });

  step('del-node, the worker and check on the removed node name the way out', async () => {
    assert.match(await succeed('del-node', 'n2'), wayOut);
    await untilLogged('n2');
    assert.match(await checkOn('n2'), wayOut);
  });
});
