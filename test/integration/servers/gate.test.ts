/** The commit gate on real servers, without workers. The test gives the orders. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, test } from 'node:test';
import type pg from 'pg';
import { disarmGate, GateLink } from '../../../src/postgres/voting/gate-link.js';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, gateSettings } from '../../support/gate-module.js';
import { installation, ServerPair } from '../../support/server-pair.js';
import { startKilled } from '../../support/start-killed.js';

const folder = gateFolder(installation);
const skip = folder === null && 'the commit gate needs make, a C compiler and the headers of the server';
if (skip) console.error(`!! NOT TESTED: ${skip}`);

const from19 = { skip: installation.major < 19 && 'this needs PostgreSQL 19' };

describe('the commit gate', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const closed = { code: '25006', message: /commit gate of pgkeeper is closed/ };
  const {
    run,
    show,
    has,
    order,
    session,
    waiting,
    setNames,
    waitFor,
    switchGate,
    killPostmaster,
    endSessions,
  } = gateControls(pair);

  before(async () => {
    await pair.create({
      ...gateSettings(folder ?? ''),
      max_prepared_transactions: '5',
      autovacuum: 'on',
      autovacuum_naptime: '1s',
    });
    await run(`create role app login; grant all on t to app;
      create procedure twice(g int) language plpgsql as $$ begin insert into t values (g); commit; insert into t values (-g); end $$`);
  });

  afterEach(endSessions);

  after(async () => {
    await pair.remove();
  });

  test('is plain PostgreSQL until it is armed', async () => {
    assert.equal(await show('gate_state'), 'unarmed');
    await run('insert into t values (1)');
  });

  test('refuses every kind of commit while it is closed, and says how to open it', async () => {
    await order('forever');
    await run(`begin; insert into t values (2); prepare transaction 'early'`);
    await order(0);
    for (const sql of [
      'insert into t values (2)',
      'set synchronous_commit = off; insert into t values (2)',
      'call twice(2)',
      `begin; insert into t values (2); prepare transaction 'late'`,
      `commit prepared 'early'`,
      `rollback prepared 'early'`,
      'create table u ()',
    ])
      await assert.rejects(run(sql), { ...closed, hint: /ALTER SYSTEM SET pg_keeper.gate = off/ }, sql);
    assert.equal(await has(2), false);
    await order('forever');
    await run(`commit prepared 'early'`);
    assert.equal(await has(2), true);
  });

  test('leaves reads, temporary data and autovacuum alone', async () => {
    const client = await session();
    await client.query(
      'create temporary table scratch (g int); create table busy as select generate_series(1, 1000)',
    );
    await order(0);
    await client.query('insert into scratch select g from t');
    await client.end();
    const analysed = `select from pg_stat_user_tables where relname = 'busy' and last_autoanalyze is not null`;
    await until('autovacuum has analysed the table', async () => (await run(analysed)).length > 0);
    assert.equal((await run(`select from pg_class where relname = 'scratch'`)).length, 0);
  });

  test('lets VACUUM truncate a table', async () => {
    await order('forever');
    await run('create table emptied with (autovacuum_enabled = off) as select generate_series(1, 1000)');
    await run('delete from emptied');
    await order(0, 20);
    await until('the table is truncated', async () => {
      await run('vacuum emptied');
      return (await run(`select where pg_relation_size('emptied') = 0`)).length > 0;
    });
    for (const sql of ['vacuum full t', 'analyze t']) await assert.rejects(run(sql), closed, sql);
  });

  test('refuses what a rollback would not undo before it acts', async () => {
    const [used, spare] = ['used', 'spare'].map((name) => join(pair.folder, name)) as [string, string];
    await order('forever');
    for (const sql of [
      `copy (select where false) to program 'mkdir ${used} ${spare}'`,
      `create tablespace used location '${used}'`,
      'create database kept',
      `create sequence counter; select pg_replication_origin_create('origin')`,
    ])
      await run(sql);
    const state = async () => ({
      files: [used, spare].map((path) => readdirSync(path, { recursive: true })),
      databases: readdirSync(join(pair.master.dataDirectory, 'base')),
      rows: await run(`select last_value, pg_replication_origin_progress('origin', false) from counter`),
    });
    const before = await state();
    await order(0, 20);
    for (const sql of [
      'drop database kept',
      'drop database kept with (force)',
      'create database more',
      'alter database kept set tablespace used',
      'drop tablespace used',
      `create tablespace spare location '${spare}'`,
      `copy t from program 'touch ${spare}/ran'`,
      `select setval('counter', 7)`,
      `do $$ begin perform setval('counter', 7, false); end $$`,
      `select pg_logical_emit_message(false, 'a', 'text')`,
      `select pg_logical_emit_message(false, 'a', 'bytes'::bytea)`,
      `select pg_create_restore_point('a')`,
      `select pg_replication_origin_advance('origin', '1/0')`,
      `select pg_replication_origin_drop('origin')`,
      'create index concurrently on t (g)',
    ])
      await assert.rejects(run(sql), closed, sql);
    assert.deepEqual(await state(), before);
    assert.deepEqual(await pair.master.query('select from pg_index where not indisvalid'), []);
    await pair.master.query('select', [], 'postgres', 'kept');
    await order('forever');
    await run('drop tablespace used');
  });

  test(
    'refuses REPACK and a row lock by DO SELECT, and leaves WAIT and CHECKPOINT alone',
    from19,
    async () => {
      await run('create table packed (id int primary key); insert into packed values (1)');
      const state = () => run(`select pg_relation_filenode('packed'), count(*) from pg_replication_slots`);
      const before = await state();
      const select = 'insert into packed values (1) on conflict (id) do select';
      await order(0, 20);
      for (const sql of [
        'repack packed',
        'repack (concurrently) packed',
        `${select} for update returning id`,
      ])
        await assert.rejects(run(sql), closed, sql);
      assert.deepEqual(await state(), before);
      assert.deepEqual(await run(`${select} returning id`), [{ id: 1 }]);
      await run(`wait for lsn '0/1' with (mode 'primary_flush')`);
      await run('checkpoint (mode fast, flush_unlogged)');
      await order('forever');
      await run('repack (concurrently) packed');
    },
  );

  test('lets such a statement finish if it closes meanwhile, and gives no answer', async () => {
    const holder = await session();
    await holder.query(`begin; comment on database kept is 'locked'`);
    const { outcome } = await waiting(await session(), 'drop database kept', 'object');
    await order(0);
    await holder.query('rollback');
    assert.match(await outcome, /Connection terminated/);
    assert.deepEqual(await run(`select from pg_database where datname = 'kept'`), []);
  });

  test('closes by itself when the time is over', async () => {
    await order(500);
    await until('the gate is closed', async () => (await show('gate_state')) === 'closed');
    await assert.rejects(run('insert into t values (3)'), {
      ...closed,
      detail: /lease of this server ended/,
    });
  });

  test('lets a commit wait until it opens, or until the client cancels', async () => {
    await order(0, 60_000);
    const cancelled = await waiting(await session(), 'insert into t values (4)', 'Extension');
    const patient = await waiting(await session(), 'insert into t values (5)', 'Extension');
    await run(`select pg_cancel_backend(${cancelled.pid})`);
    assert.equal(await cancelled.outcome, '57014');
    await order(60_000);
    assert.equal(await patient.outcome, 'success');
    assert.deepEqual([await has(4), await has(5)], [false, true]);
  });

  test('passes a worker, and no role that only takes its name', async () => {
    await order(0);
    const [worker, app] = [await session(), await session('app')];
    for (const client of [worker, app]) await client.query(`set application_name = 'pgk master:ready n1'`);
    await worker.query('insert into t values (6)');
    await assert.rejects(app.query('insert into t values (7)'), closed);
    await assert.rejects(app.query(`set pg_keeper.gate_order = '${await show('gate_run')} 0 0'`), {
      code: '42501',
    });
    await assert.rejects(app.query('set pg_keeper.gate = off'), { code: '55P02' });
    assert.equal(await show('gate_state'), 'closed');
  });

  test('refuses a malformed order, and ignores one for another run', async () => {
    for (const text of ['', 'open', '1 2', '1 2 3 4', '1 -2 3', '1 2 soon', `1 2 ${'9'.repeat(23)}`])
      await assert.rejects(run(`set pg_keeper.gate_order = '${text}'`), { code: '22023' }, text);
    await run(`set pg_keeper.gate_order = '1 300 forever'`);
    assert.equal(await show('gate_state'), 'closed');
  });

  test('never reports a cancelled wait for standbys as a success', async () => {
    await order('forever');
    await run(`begin; insert into t values (10); prepare transaction 'one'`);
    await waitFor('absent');
    const waits = [];
    for (const sql of [
      'insert into t values (11)',
      'call twice(12)',
      `commit prepared 'one'`,
      `begin; insert into t values (13); prepare transaction 'two'`,
    ]) {
      const wait = await waiting(await session(), sql, 'SyncRep');
      for (let i = 0; i < 2; i++) {
        await run(`select pg_cancel_backend(${wait.pid})`);
        await wait.untilWaiting();
      }
      waits.push(wait);
    }
    assert.deepEqual([await has(10), await has(11), await has(12)], [false, false, false]);
    await waitFor('n2');
    await run(`set synchronous_commit = local; insert into t values (14)`);
    const outcomes = await Promise.all(waits.map(({ outcome }) => outcome));
    assert.deepEqual(outcomes, ['success', '57014', 'success', 'success']);
    assert.deepEqual([await has(12), await has(-12)], [true, false]);
    await run(`commit prepared 'two'`);
  });

  test('lets a deferred cancel request stop only work that follows the commit', async () => {
    const commit = 'insert into t values (50); commit';
    const client = await session();
    await run('create table locked ()');
    await (await session()).query('begin; lock locked');
    const notices: unknown[] = [];
    client.on('notice', ({ message }) => notices.push(message));
    // Writing to the log makes PostgreSQL look for a cancel request.
    await client.query('set log_min_duration_statement = 0');
    for (const [sql, expected] of [
      ['insert into t values (50)', 'success'],
      [`begin; ${commit}`, 'success'],
      [`do $$ begin ${commit}; end $$`, 'success'],
      [`begin; ${commit}; insert into t values (-50)`, '57014'],
      [`do $$ begin ${commit}; create table never (); end $$`, '57014'],
      [`do $$ begin ${commit}; loop end loop; end $$`, '57014'],
      [`begin; ${commit}; table locked`, '57014'],
    ] as const) {
      pair.standby.freeze();
      const wait = await waiting(client, sql, 'SyncRep');
      await run(`select pg_cancel_backend(${wait.pid})`);
      await wait.untilWaiting().finally(() => pair.standby.thaw());
      assert.equal(await wait.outcome, expected, sql);
      await client.query('select pg_sleep(0.15)');
    }
    assert.deepEqual([(await run('select from t where g = 50')).length, await has(-50)], [7, false]);
    assert.deepEqual(notices, []);
  });

  test("survives a flood of cancel requests during each session's first commit", async () => {
    const before = await show('gate_run');
    for (let i = 0; i < 40; i++) {
      const client = await session();
      const [{ pid }] = (await client.query('select pg_backend_pid() as pid')).rows;
      await client.query('begin; insert into t values (51)');
      const outcome = client.query('commit').then(
        () => 'success',
        ({ code, message }) => code ?? message,
      );
      for (const end = performance.now() + 3; performance.now() < end; ) process.kill(pid, 'SIGINT');
      assert.match(await outcome, /^(success|57014)$/);
      await client.end();
    }
    assert.equal(await show('gate_run'), before);
  });

  test('makes commits wait for standbys while the checkpointer has not read the setting', async () => {
    await waitFor('');
    await run(`begin; insert into t values (40); prepare transaction 'stalled'`);
    const [checkpointer] = await run(`select pid from pg_stat_activity where backend_type = 'checkpointer'`);
    process.kill(checkpointer?.['pid'], 'SIGSTOP');
    try {
      await setNames('absent');
      const waits = [];
      for (const sql of ['insert into t values (41)', `commit prepared 'stalled'`])
        waits.push(await waiting(await session(), sql, 'Extension'));
      const ended = await waiting(await session(), 'insert into t values (42)', 'Extension');
      await run(`select pg_cancel_backend(${ended.pid})`);
      await ended.untilWaiting();
      await run(`select pg_terminate_backend(${ended.pid})`);
      assert.notEqual(await ended.outcome, 'success');
      await run('set synchronous_commit = local; insert into t values (43)');

      await setNames('n2');
      await run('set synchronous_commit = remote_apply; insert into t values (44)');
      assert.equal((await pair.standby.query('select from t where g = 44')).length, 1);
      for (const { outcome } of waits) assert.equal(await outcome, 'success');

      // An operator ends the wait as in plain PostgreSQL, without a worker.
      await setNames('absent');
      const freed = await waiting(await session(), 'insert into t values (45)', 'Extension');
      await setNames('');
      assert.equal(await freed.outcome, 'success');
    } finally {
      process.kill(checkpointer?.['pid'], 'SIGCONT');
    }
  });

  test('keeps commits waiting that the checkpointer releases for an outdated setting', async () => {
    await waitFor('absent');
    const wait = await waiting(await session(), 'insert into t values (46)', 'SyncRep');
    const [checkpointer] = await run(`select pid from pg_stat_activity where backend_type = 'checkpointer'`);
    // Only the checkpointer reads the empty value.
    await run(`alter system set synchronous_standby_names = ''`);
    process.kill(checkpointer?.['pid'], 'SIGHUP');
    const sql = `select from pg_stat_activity where pid = ${wait.pid} and wait_event = 'Extension'`;
    await until('the gate takes over the wait', async () => (await run(sql)).length > 0, 10_000);
    await run('alter system reset synchronous_standby_names');
    await waitFor('');
    assert.equal(await wait.outcome, 'success');
  });

  test('lets the retry of a cancelled commit wait for the standbys too', async () => {
    await run('create table once (id int primary key)');
    await waitFor('absent');
    const sql = 'insert into once values (1) on conflict do nothing';
    const first = await waiting(await session(), sql, 'SyncRep');
    await run(`select pg_cancel_backend(${first.pid})`);
    const waits = [first, await waiting(await session(), sql, 'transactionid')];
    const select = 'insert into once values (1) on conflict (id) do select returning id';
    if (!from19.skip) waits.push(await waiting(await session(), select, 'transactionid'));
    for (const wait of waits) await wait.untilWaiting();
    assert.deepEqual(await run('table once'), []);
    await waitFor('');
    for (const { outcome } of waits) assert.equal(await outcome, 'success');
  });

  test('lets statement_timeout stop a procedure only after its wait for standbys', async () => {
    await waitFor('absent');
    const [client, clock] = [await session(), await session()];
    for (const one of [client, clock]) await one.query(`set statement_timeout = '1s'`);
    const wait = await waiting(client, 'call twice(18)', 'SyncRep');
    await assert.rejects(clock.query('select pg_sleep(60)'), { code: '57014' });
    await wait.untilWaiting();
    assert.equal(await has(18), false);
    await waitFor('');
    assert.equal(await wait.outcome, '57014');
    assert.deepEqual([await has(18), await has(-18)], [true, false]);
  });

  test('lets a client cancel a commit that waits for a lock, and the statement after a commit', async () => {
    await waitFor('absent');
    const client = await session();
    const first = await waiting(client, 'insert into t values (16); notify a', 'SyncRep');
    const second = await waiting(await session(), 'insert into t values (17); notify a', 'object');
    await run(`select pg_cancel_backend(${second.pid})`);
    assert.equal(await second.outcome, '57014');
    const notifying = 'insert into t values (17); notify a';
    await assert.rejects(run(`set lock_timeout = 50; ${notifying}`), { code: '55P03' });
    const timed = await session();
    await timed.query('set statement_timeout = 500');
    await assert.rejects(timed.query(`do $$ begin ${notifying}; commit; end $$`), { code: '57014' });
    await waitFor('');
    assert.equal(await first.outcome, 'success');
    const sleep = await waiting(client, 'select pg_sleep(60)', 'PgSleep');
    await run(`select pg_cancel_backend(${sleep.pid})`);
    assert.equal(await sleep.outcome, '57014');
  });

  test('reports no success when a termination follows the cancel request at once', async () => {
    await waitFor('absent');
    for (let i = 0; i < 30; i++) {
      const { pid, outcome } = await waiting(await session(), 'insert into t values (15)', 'SyncRep');
      process.kill(pid, 'SIGINT');
      for (const end = performance.now() + i / 100; performance.now() < end; );
      process.kill(pid, 'SIGTERM');
      assert.notEqual(await outcome, 'success');
    }
    await waitFor('');
  });

  test('is opened by the worker also when clients have taken every connection', async () => {
    await order(0);
    const [gateRun, watcher, crowd] = [await show('gate_run'), await session(), [] as pg.Client[]];
    await assert.rejects(
      async () => {
        for (;;) crowd.push(await session());
      },
      { code: '53300' },
    );
    const tell = () => link.tell({ run: gateRun ?? '', waitMs: 300, until: end });
    const end = performance.now() + 600_000;
    const link = new GateLink({ ownConninfo: pair.master.conninfo(), recompute: tell, warn: console.error });
    try {
      tell();
      await until(
        'the gate is open',
        async () =>
          (await watcher.query('show pg_keeper.gate_state')).rows[0]['pg_keeper.gate_state'] === 'open',
      );
    } finally {
      link.end();
      await Promise.all(crowd.map((client) => client.end()));
    }
  });

  test('ends the connection without an answer if it closes during a commit', async () => {
    await run(`begin; insert into t values (20); prepare transaction 'one'`);
    await waitFor('absent');
    const waits = [];
    for (const sql of ['insert into t values (21)', 'call twice(22)', `commit prepared 'one'`])
      waits.push(await waiting(await session(), sql, 'SyncRep'));
    await order(0);
    await waitFor('');
    for (const { outcome } of waits) assert.match(await outcome, /Connection terminated/);
    assert.deepEqual(
      [await has(20), await has(21), await has(22), await has(-22)],
      [true, true, true, false],
    );
  });

  test('lets a waiting backend exit without a PANIC if the postmaster dies', async () => {
    await order('forever', 60_000);
    await waitFor('absent');
    const { outcome, pid } = await waiting(await session(), 'insert into t values (23)', 'SyncRep');
    await order(0, 60_000);
    await waitFor('');
    const atGate = `select from pg_stat_activity where pid = ${pid} and wait_event = 'Extension'`;
    await until('the commit waits for the gate', async () => (await run(atGate)).length > 0);
    killPostmaster();
    assert.match(await outcome, /Connection terminated/);
    await startKilled(pair.master);
    assert.doesNotMatch(pair.master.log(), /PANIC/);
  });

  test('starts closed after a restart, even if a pause had opened it', async () => {
    await order('forever');
    await pair.master.restart();
    await assert.rejects(run('insert into t values (30)'), {
      ...closed,
      detail: /No pgkeeper worker has confirmed/,
    });
  });

  test('starts closed, in a new run, after a backend has crashed', async () => {
    await order('forever');
    const before = await show('gate_run');
    const { pid } = await waiting(await session(), 'select pg_sleep(60)', 'PgSleep');
    process.kill(pid, 'SIGKILL');
    await until('the server has recovered', async () => (await show('gate_run')) !== before);
    await assert.rejects(run('insert into t values (30)'), closed);
  });

  test('opens by the setting, without a worker, and frees every waiter', async () => {
    await order('forever', 600_000);
    await waitFor('absent');
    const committed = await waiting(await session(), 'insert into t values (34)', 'SyncRep');
    await order(0, 600_000);
    await waitFor('');
    const waits = [committed];
    for (const sql of ['insert into t values (35)', 'call twice(36)', `select setval('counter', 7)`])
      waits.push(await waiting(await session(), sql, 'Extension'));
    await switchGate(false);
    assert.deepEqual(await Promise.all(waits.map(({ outcome }) => outcome)), Array(4).fill('success'));
    await run('insert into t values (31)');
    await switchGate(true);
    assert.equal(await show('gate_state'), 'closed');
  });

  test('lets a client cancel its wait for standbys once it is switched off', async () => {
    await order('forever');
    await waitFor('absent');
    const { pid, outcome } = await waiting(await session(), 'insert into t values (37)', 'SyncRep');
    await switchGate(false);
    await run(`select pg_cancel_backend(${pid})`);
    assert.equal(await outcome, 'success');
    await waitFor('');
    await order(0);
    await switchGate(true);
  });

  test('is not armed in a copy of the server', async () => {
    await pair.standby.stop();
    await pair.rejoin('--copy');
    assert.ok(existsSync(join(pair.standby.dataDirectory, 'pgkeeper.gate')));
    assert.equal(await show('gate_state', pair.standby), 'unarmed');
  });

  test('stays disarmed across a restart', async () => {
    await disarmGate(await session());
    await pair.master.restart();
    await run('insert into t values (32)');
  });

  test('does nothing unless it is preloaded', async () => {
    await pair.master.changeSettings({ shared_preload_libraries: '' });
    await pair.master.restart();
    const client = await session();
    const notices: string[] = [];
    client.on('notice', ({ message }) => notices.push(message ?? ''));
    await client.query(`load 'pg_keeper'`);
    await client.query('insert into t values (33)');
    assert.deepEqual(notices, ['the commit gate of pg_keeper is not active']);
  });
});
