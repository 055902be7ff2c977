/** The permit and its watcher on real servers, without workers. The test gives the orders. */
import assert from 'node:assert/strict';
import { after, afterEach, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { isConfirmedMaster, WatcherReader } from '../../../src/process/watcher.js';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { permitOf, untilPermit } from '../../support/permit.js';
import { names, permitControls } from '../../support/permit-controls.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

describe('the permit', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const { run, show, has, order, session, waiting, waitFor, switchGate, endSessions } = gateControls(pair);
  const { state, untilRow, send, permitText, lapse, withoutSuccessor } = permitControls(pair);
  const closed = { code: '25006', message: /commit gate of pgkeeper is closed/ };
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

  test('covers the forms of those statements that change only the catalog', async () => {
    await run('alter database postgres connection limit 500');
    assert.equal((await run('select from pg_database where datconnlimit = 500')).length, 1);
  });

  test('lets a logical message return once the standby has it', async () => {
    const client = await session();
    await client.query('set synchronous_commit = off');
    for (const sql of [
      `insert into t values (4); select pg_logical_emit_message(true, 'outbox', 'x')`,
      `select pg_logical_emit_message(true, 'outbox', 'x'::bytea)`,
      `select pg_logical_emit_message(false, 'heartbeat', 'x')`,
    ]) {
      pair.standby.freeze();
      const commit = await waiting(client, sql, 'SyncRep');
      pair.standby.thaw();
      assert.equal(await commit.outcome, 'success');
    }
  });

  test('lets statement_timeout stop a loop that commits', async () => {
    const client = await session();
    await client.query('set synchronous_commit = off; set statement_timeout = 100');
    for (const write of ['insert into t values (5)', 'made := lo_create(0)'])
      for (let i = 0; i < 5; i++)
        await assert.rejects(
          client.query(`do $$ declare made oid; began timestamptz = clock_timestamp(); begin
            while clock_timestamp() < began + '20 s' loop ${write}; commit; end loop; end $$`),
          { code: '57014', message: /statement timeout/ },
        );
  });

  test('leaves synchronous_commit as the session has set it, after every kind of failure', async () => {
    await run('create table checked (id int unique deferrable initially deferred)');
    const finish = `commit prepared 'missing'`;
    for (const statements of [
      ['begin', 'savepoint a', finish, 'rollback to a', 'commit'],
      ['begin', finish, 'rollback'],
      [finish],
      [`do $$ begin execute $q$${finish}$q$; exception when others then null; end $$`],
      ['insert into checked values (1), (1)'],
      ['begin', 'create temporary table scratch ()', `prepare transaction 'refused'`],
    ]) {
      const client = await session();
      const level = async () => (await client.query('show synchronous_commit')).rows[0].synchronous_commit;
      await client.query('set synchronous_commit = off');
      for (const sql of statements)
        await client.query(sql).catch((error) => assert.match(error.code, /^(25001|42704|23505|0A000)$/));
      assert.equal(await level(), 'off', statements.join('; '));
      await client.query('set synchronous_commit = on');
      await client.query('insert into t values (6)');
      assert.equal(await level(), 'on', statements.join('; '));
    }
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

  test('outlasts hold_time on an idle server, and is spent for good when the standby is silent', () =>
    withoutSuccessor(async () => {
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
      await order(0);
    }));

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
    await order(0);
  });

  test('ends with other names, with the gate off, and with an order of an older worker', () =>
    withoutSuccessor(async () => {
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
    }));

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
    await assert.rejects(run('alter subscription sub refresh publication'), { code: '25006' });
    await run('alter subscription sub disable');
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
