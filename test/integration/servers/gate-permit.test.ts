/** The permit and its watcher on real servers, without workers. The test gives the orders. */
import assert from 'node:assert/strict';
import { after, afterEach, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import type { PermitTerms } from '../../../src/core/model/permit.js';
import { formatPermit } from '../../../src/postgres/voting/gate-link.js';
import { isConfirmedMaster, WatcherReader } from '../../../src/process/watcher.js';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { permitOf, untilPermit } from '../../support/permit.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

describe('the permit', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const { run, show, has, order, session, waiting, waitFor, switchGate, endSessions } = gateControls(pair);
  const names = 'ANY 1 (n2)';
  const closed = { code: '25006', message: /commit gate of pgkeeper is closed/ };
  const state = async () => (await permitOf(pair.master)).state;
  const untilRow = (sql: string) => until(sql, async () => (await pair.master.poll(sql))[0]);

  async function send(permit: string, leaseEnd: 0 | 'forever'): Promise<void> {
    await run(`set pg_keeper.gate_permit = ${pg.escapeLiteral(permit)};
      set pg_keeper.gate_order = '${await show('gate_run')} 1000 ${leaseEnd}'`);
  }

  async function permitText(changes: Partial<PermitTerms> = {}, address = '127.0.0.1'): Promise<string> {
    const row = await untilRow(
      `select pid from pg_stat_replication where sync_state = 'quorum' and state = 'streaming'`,
    );
    const senders = [{ name: 'N2', pid: row['pid'], address }];
    const terms = {
      names,
      senders,
      needed: 1,
      neededForElection: 1,
      holdMs: 600_000,
      graceMs: 600_000,
      ...changes,
    };
    return formatPermit({ terms, renewedAt: Number(await show('gate_clock')), probes: false }, 0);
  }

  /** Gives a permit, and ends the lease. */
  async function lapse(...changes: Parameters<typeof permitText>): Promise<void> {
    await send(await permitText(...changes), 'forever');
    await untilPermit(pair.master, 'ready');
    await send(`${await show('gate_clock')} 1`, 0);
  }

  /** Polls for half a second, under the name of a standby's worker. */
  async function poll(user: string, more = ''): Promise<pg.Client> {
    const client = await session(user);
    await client.query(`set application_name = 'pgk standby:connected n2'; ${more}`);
    for (let i = 0; i < 10; i++)
      await client.query(`select current_setting('pg_keeper.gate_state'), pg_sleep(0.05)`);
    return client;
  }

  before(async () => {
    await pair.create({
      ...gateSettings(folder ?? ''),
      max_prepared_transactions: '5',
      wal_level: 'logical',
      update_process_title: 'off',
      cluster_name: 'x'.repeat(200),
    });
    await run('create role app login; create sequence s');
    await waitFor(names);
  });

  afterEach(async () => {
    pair.standby.thaw();
    await endSessions();
  });

  after(() => pair.remove());

  test('is not given without a lease, for other names, or by a malformed order', async () => {
    await send(await permitText(), 0);
    assert.equal(await state(), 'none');
    const terms = [{ names: 'n2' }, { needed: 0 }, { needed: 2 }, { holdMs: -1 }];
    for (const one of [...terms, 'x', '1 1\n1 1 1 1 999']) {
      const text = typeof one === 'string' ? one : await permitText(one);
      await send(text, 'forever');
      assert.deepEqual([await state(), await show('gate_state')], ['none', 'open'], text);
    }
    assert.equal((await permitOf(pair.master)).watcher, 0);
    await assert.rejects(run(`alter database postgres set pg_keeper.gate_permit = '1 1'`), { code: '22023' });
  });

  test('lets every kind of commit return once the standby has it, and hides its rows until then', async () => {
    await lapse();
    assert.deepEqual([await state(), await show('gate_state')], ['in-use', 'open']);
    const client = await session();
    await client.query(`begin; insert into t values (3); prepare transaction 'p'`);
    for (const [g, level] of ['on', 'local', 'off', 'local'].entries()) {
      await client.query(`set synchronous_commit = ${level}`);
      pair.standby.freeze();
      const commit = await waiting(
        client,
        g < 3 ? `insert into t values (${g})` : `commit prepared 'p'`,
        'SyncRep',
      );
      await run(`select pg_cancel_backend(${commit.pid})`);
      await commit.untilWaiting();
      assert.equal(await has(g), false);
      pair.standby.thaw();
      assert.equal(await commit.outcome, 'success');
      assert.deepEqual((await client.query('show synchronous_commit')).rows, [{ synchronous_commit: level }]);
    }
  });

  test('does not cover what a rollback would not undo', async () => {
    for (const sql of [`select setval('s', 9)`, 'create database other'])
      await assert.rejects(run(sql), { code: '25006', message: /while the pgkeeper worker has no lease/ });
  });

  test('counts a standby that connects again, but only from its verified address', async () => {
    await pair.standby.restart();
    await run('insert into t values (10)');
    await lapse({}, '127.0.0.9');
    await pair.standby.restart();
    const commit = await waiting(await session(), 'insert into t values (11)', 'Extension');
    await delay(500);
    await commit.untilWaiting();
    await order(0);
    assert.match(await commit.outcome, /Connection terminated/);
  });

  test('outlasts hold_time on an idle server, and is spent for good when the standby is silent', async () => {
    await lapse({ holdMs: 2500 });
    const { watcher } = await permitOf(pair.master);
    const reader = new WatcherReader();
    await delay(3500);
    assert.equal(reader.sample(watcher).report?.isValid, true);
    await until('the report shows a confirmation', () => isConfirmedMaster(pair.master.dataDirectory));
    pair.standby.freeze();
    await untilPermit(pair.master, 'spent');
    await until('the report shows it', () => reader.sample(watcher).report?.isValid === false);
    assert.equal(isConfirmedMaster(pair.master.dataDirectory), false);
    pair.standby.thaw();
    await send(`${await show('gate_clock')} 1`, 0);
    await assert.rejects(run('insert into t values (20)'), closed);
  });

  test("is spent after worker_grace only while a standby's worker polls and could take over", async () => {
    await lapse({ graceMs: 100 });
    await poll('app');
    await poll('postgres', 'set pg_keeper.poll_in_pause = on');
    assert.equal(await state(), 'in-use');
    await lapse({ graceMs: 100, neededForElection: 2 });
    const worker = await poll('postgres');
    assert.deepEqual([await state(), (await permitOf(pair.master)).graceLeftMs], ['in-use', null]);
    await lapse({ graceMs: 100 });
    await until(
      'it is spent',
      async () => (await worker.query('show pg_keeper.gate_state')) && (await state()) === 'spent',
    );
  });

  test('ends with other names, with the gate off, and with an order of an older worker', async () => {
    await lapse();
    await waitFor('');
    await assert.rejects(run('insert into t values (30)'), closed);
    await waitFor(names);
    assert.equal(await state(), 'spent');
    await lapse();
    await switchGate(false);
    assert.equal(await state(), 'none');
    await switchGate(true);
    await order(0);
    assert.deepEqual([await state(), await show('gate_state')], ['none', 'closed']);
  });

  test('keeps a subscription from confirming a commit that the standby lacks', async () => {
    await order('forever');
    await run('create database source');
    const publish = (sql: string) => pair.master.query(sql, [], 'postgres', 'source');
    await publish('create table t (g int); create publication p for table t');
    await publish(`select pg_create_logical_replication_slot('sub', 'pgoutput')`);
    await run(`create subscription sub connection '${pair.master.conninfo('postgres', 'source')}' publication p
      with (create_slot = false, copy_data = false)`);
    await lapse();
    await publish('insert into t values (40)');
    await until('the row is applied', () => has(40));
    pair.standby.freeze();
    // The subscriber gets this commit although no standby has it.
    const published = publish('insert into t values (41)');
    await untilRow(
      `select from pg_stat_activity where backend_type ~ '^logical .*worker' and wait_event = 'SyncRep'`,
    );
    assert.equal(await has(41), false);
    pair.standby.thaw();
    await published;
    await until('the row is applied', () => has(41));
    // The subscription's stream makes no election possible.
    await lapse({ graceMs: 100, neededForElection: 2 });
    await poll('postgres');
    assert.equal(await state(), 'in-use');
    await run('alter system set max_logical_replication_workers = 0');
  });

  test('has a report that no client can imitate, and that a new watcher continues', async () => {
    await run('create role "postgres+000000" login');
    const { rows } = await (await session('postgres+000000')).query('select pg_backend_pid() as pid');
    assert.deepEqual(new WatcherReader().sample(rows[0].pid), { postmaster: 'gone', report: null });
    const { watcher } = await permitOf(pair.master);
    const reader = new WatcherReader();
    reader.sample(watcher);
    await run(`select pg_terminate_backend(${watcher})`);
    await until('a new watcher runs', async () => (await permitOf(pair.master)).watcher !== watcher);
    await until('it is found', () => reader.sample(watcher).report?.isValid);
    pair.master.signalPostmaster('SIGSTOP');
    await until('the hang shows', () => reader.sample(watcher).postmaster === 'stuck').finally(() =>
      pair.master.thaw(),
    );
  });

  test('ends with a crash of a backend, and then gets a single new watcher', async () => {
    process.kill((await permitOf(pair.master)).watcher, 'SIGKILL');
    await untilPermit(pair.master, 'none');
    await lapse();
    assert.equal(
      (await run(`select from pg_stat_activity where backend_type = 'pgkeeper watcher'`)).length,
      1,
    );
  });

  test('is not given if max_worker_processes leaves no room for the watcher', async () => {
    await pair.master.changeSettings({ max_worker_processes: '0' });
    await pair.master.restart();
    await send(await permitText(), 'forever');
    await send('1 1', 0);
    assert.equal(await state(), 'no-watcher');
    await assert.rejects(run('insert into t values (50)'), closed);
  });
});
