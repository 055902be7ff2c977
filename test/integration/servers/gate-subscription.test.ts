/** The commit gate on a subscriber. The publisher is the pair's other server, promoted. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { installation, ServerPair } from '../../support/server-pair.js';
import { startKilled } from '../../support/start-killed.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);
const { major } = installation;
const since = (first: number) => ({ skip: major < first && `this needs PostgreSQL ${first}` });

describe('the commit gate on a subscriber', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const { run, has, order, session, waitFor, switchGate, killPostmaster } = gateControls(pair);
  const publish = (sql: string) => pair.standby.query(sql);
  const subscribe = (name: string, options: string, publication = 'p') =>
    run(
      `create subscription ${name} connection '${pair.standby.conninfo()}' publication ${publication} with (${options})`,
    );
  const untilApplied = (g: number) => until(`row ${g} is applied`, () => has(g));
  const isEnabled = async () => (await run('select from pg_subscription where subenabled')).length > 0;
  const slots = async (where = 'true') =>
    (await pair.standby.poll(`select from pg_replication_slots where ${where}`)).length;
  const isConfirmed = async (lsn: string) =>
    (await slots(`slot_name = 's' and confirmed_flush_lsn > '${lsn}'`)) > 0;

  function untilWorkerWaits(event: string): Promise<unknown> {
    const sql = `select from pg_stat_activity where backend_type ~ '^logical .*worker' and wait_event = $1`;
    return until(
      `a worker waits for ${event}`,
      async () => (await pair.master.poll(sql, [event])).length > 0,
    );
  }

  /** Returns a position before the commit record. */
  async function insert(g: number): Promise<string> {
    const [row] = await publish(`insert into t values (${g}) returning pg_current_wal_insert_lsn() as lsn`);
    return String(row?.['lsn']);
  }

  /** The publisher ends the subscription's connection, as it does after wal_sender_timeout. */
  async function outlastPublisher(g: number): Promise<void> {
    await untilWorkerWaits('Extension');
    await publish(`select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = 's'`);
    await until('the slot is free', async () => (await slots(`slot_name = 's' and active`)) === 0);
    await order('forever');
    await insert(g);
    await untilApplied(g);
    assert.ok(await isEnabled());
  }

  before(async () => {
    await pair.create({
      ...gateSettings(folder ?? ''),
      wal_level: 'logical',
      max_prepared_transactions: '5',
      logical_decoding_work_mem: '64kB',
    });
    await pair.untilReplayed();
    await publish('select pg_promote()');
    await publish('create publication p for table t');
    await order('forever');
    const options = ['copy_data = false', 'synchronous_commit = on'];
    if (major >= 15) options.push('disable_on_error', 'two_phase');
    if (major >= 16) options.push('streaming = parallel');
    if (major >= 19) options.push('retain_dead_tuples');
    await subscribe('s', options.join());
    await insert(1);
    await untilApplied(1);
  });

  after(() => pair.remove());

  test('refuses to make or drop a slot on the publisher', async () => {
    await order(0, 20);
    await assert.rejects(subscribe('other', 'copy_data = false'), { code: '25006' });
    await assert.rejects(run('alter subscription s refresh publication'), { code: '25006' });
    await assert.rejects(run('drop subscription s'), { code: '25006' });
    assert.deepEqual([await slots(), await slots(`slot_name = 's'`)], [1, 1]);
  });

  test('frees a waiting worker when it is switched off', async () => {
    await insert(2);
    await untilWorkerWaits('Extension');
    assert.equal(await has(2), false);
    await switchGate(false);
    await untilApplied(2);
    await order('forever');
    await switchGate(true);
  });

  test('does not confirm COMMIT PREPARED while it is closed', since(15), async () => {
    const [row] = await publish(`select pg_current_wal_insert_lsn() as lsn`);
    await publish(`begin; insert into t values (3); prepare transaction 'one'`);
    await until('the transaction is prepared', async () => (await run('table pg_prepared_xacts')).length > 0);
    await until('that is confirmed', () => isConfirmed(String(row?.['lsn'])));
    await order(0);
    const [end] = await publish(`select pg_current_wal_insert_lsn() as lsn`);
    await publish(`commit prepared 'one'`);
    const applied = `select from pg_stat_replication where replay_lsn > '${end?.['lsn']}'`;
    await until('the worker has reported the commit', async () => (await publish(applied)).length > 0);
    assert.equal(await isConfirmed(String(end?.['lsn'])), false);
    await order('forever');
    await until('the commit is confirmed', () => isConfirmed(String(end?.['lsn'])));
  });

  test('confirms no row that the standbys lack if the postmaster dies, nor after the next start', async () => {
    await waitFor('absent');
    const lsn = await insert(4);
    await untilWorkerWaits('SyncRep');
    killPostmaster();
    await until('the worker has exited', async () => (await slots('active')) === 0);
    assert.equal(await isConfirmed(lsn), false);
    await startKilled(pair.master);
    await untilWorkerWaits('Extension');
    await order('forever');
    await untilWorkerWaits('SyncRep');
    assert.deepEqual([await has(4), await isConfirmed(lsn)], [true, false]);
    await waitFor('');
    await until('the row is confirmed', () => isConfirmed(lsn));
  });

  /** Each test needs a worker that has not yet waited. */
  async function restartWorker(g: number): Promise<void> {
    await run('select pg_terminate_backend(pid, 20000) from pg_stat_subscription');
    await insert(g);
    await untilApplied(g);
  }

  test('keeps the subscription enabled if the wait outlasts its connection', async () => {
    await restartWorker(5);
    await order(0);
    await insert(6);
    await outlastPublisher(7);
    assert.equal((await run('select from t where g = 6')).length, 1);
  });

  test('does so too if a parallel apply worker waits', since(16), async () => {
    await restartWorker(8);
    // A worker that starts at a closed gate would wait before its first row.
    await publish('insert into t select -9 from generate_series(1, 5000)');
    await untilApplied(-9);
    await order(0);
    await publish('insert into t select 9 from generate_series(1, 5000)');
    await untilWorkerWaits('applytransaction');
    await outlastPublisher(10);
    assert.equal((await run('select from t where g = 9')).length, 5000);
  });

  test('lets a conflict disable the subscription, also after a wait', since(15), async () => {
    await run('alter table t add check (g <> 12)');
    await order(0);
    await insert(11);
    await untilWorkerWaits('Extension');
    await order('forever');
    await insert(12);
    await until('the subscription is disabled', async () => !(await isEnabled()));
    assert.equal(await has(11), true);
  });

  test('lets the first copy of a table wait, and finish', async () => {
    await publish('create table u as select 1 as g; create publication q for table u');
    await run(`create table u (g int);
      create function stall() returns trigger language plpgsql
        as $$ begin perform pg_advisory_xact_lock(1); return new; end $$;
      create trigger stall before insert on u for each row execute function stall();
      alter table u enable always trigger stall`);
    const holder = await session();
    await holder.query('select pg_advisory_lock(1)');
    await subscribe('copier', 'copy_data', 'q');
    await untilWorkerWaits('advisory');
    await order(0);
    await holder.end();
    await untilWorkerWaits('Extension');
    await order('forever');
    await publish('insert into u values (2)');
    const ready = `select from u, pg_subscription_rel where srrelid = 'u'::regclass and srsubstate = 'r'`;
    await until('the table is ready, with both rows', async () => (await run(ready)).length === 2);
  });

  test('lets the synchronization of a sequence wait, and finish', since(19), async () => {
    await publish(
      `create sequence counter; select setval('counter', 7); create publication r for all sequences`,
    );
    await run('create sequence counter');
    await subscribe('numbers', 'enabled = false', 'r');
    const holder = await pair.standby.connect();
    try {
      // The worker then waits for the publisher, after its start and before its commit.
      await holder.query('begin; alter sequence counter rename to locked');
      await run('alter subscription numbers enable');
      const blocked = `select from pg_locks where relation = 'counter'::regclass and not granted`;
      await until('the worker reads the sequence', async () => (await publish(blocked)).length > 0);
      await order(0);
    } finally {
      await holder.end();
    }
    const waits = `select from pg_stat_activity where backend_type ~ 'sequencesync' and wait_event = 'Extension'`;
    await until('the worker waits for the gate', async () => (await run(waits)).length > 0);
    const ready = `select last_value::int from counter, pg_subscription_rel
      where srrelid = 'counter'::regclass and srsubstate = 'r'`;
    assert.deepEqual(await run(ready), []);
    await order('forever');
    await until('the sequence is ready', async () => (await run(ready))[0]?.['last_value'] === 7);
  });
});
