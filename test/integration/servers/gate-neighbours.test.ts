/** The commit gate beside libraries that handle signals, or act at a commit. The test gives the orders. */
import assert from 'node:assert/strict';
import { after, afterEach, before, describe, test } from 'node:test';
import pg from 'pg';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { buildOtherLibraries } from '../../support/other-library.js';
import { names, permitControls } from '../../support/permit-controls.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

describe('the commit gate beside other libraries', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const { run, has, order, session, waiting, waitFor, endSessions } = gateControls(pair);
  const { lapse } = permitControls(pair);
  const closed = { code: '25006' };
  const cancelled = { code: '57014' };
  const cancel = (pid: number) => run(`select pg_cancel_backend(${pid})`);

  before(async () => {
    buildOtherLibraries(installation, pair.folder, ['earlier', 'later', 'on_demand']);
    await pair.create({
      dynamic_library_path: `${folder}:${pair.folder}:$libdir`,
      shared_preload_libraries: 'earlier, pg_keeper, later',
    });
    await order('forever');
    await waitFor(names);
  });

  afterEach(async () => {
    pair.standby.thaw();
    await endSessions();
    assert.doesNotMatch(pair.master.log(), /terminated by signal/);
    await order('forever');
  });

  after(() => pair.remove());

  const load = `load 'on_demand'`;
  const loads = {
    'before the first commit': [load, 'insert into t values (0)'],
    'after a commit': ['insert into t values (0)', load],
    'during a commit': [`insert into t values (0); set local earlier.commit_sql = $$${load}$$`],
  };
  for (const [g, [when, statements]] of Object.entries(loads).entries())
    test(`cancels statements, and no wait for standbys, if a library handles SIGINT from ${when}`, async () => {
      const client = await session();
      for (const sql of statements) await client.query(sql);
      const timeOut = () => client.query('set local statement_timeout = 50; select pg_sleep(60)');
      await assert.rejects(timeOut(), cancelled);
      pair.standby.freeze();
      const commit = await waiting(client, `insert into t values (${g + 1})`, 'SyncRep');
      await cancel(commit.pid);
      await commit.untilWaiting();
      assert.equal(await has(g + 1), false);
      pair.standby.thaw();
      assert.equal(await commit.outcome, 'success');
      await assert.rejects(timeOut(), cancelled);
    });

  for (const [i, library] of ['earlier', 'later'].entries()) {
    const g = 10 * (i + 1);
    const bySql = (row: number) =>
      `select; set local ${library}.commit_sql = 'insert into t values (${row})'`;
    const directly = (row: number) => `select; set local ${library}.commit_row = ${row}`;

    test(`acknowledges nothing at a closed gate that the ${library} library writes at the commit`, async () => {
      await order(0, 20);
      await assert.rejects(run(bySql(g)), closed);
      assert.equal(await has(g), false);
      // No hook follows the earlier library's own write before the commit record.
      await assert.rejects(run(directly(g)), library === 'later' ? closed : /Connection terminated/);
    });

    test(`hides what the ${library} library writes until the standby has it, also on a permit`, async () => {
      await lapse();
      const client = await session();
      const level = async () => (await client.query('show synchronous_commit')).rows[0].synchronous_commit;
      await client.query('set synchronous_commit = off');
      for (const [row, write] of [
        [g + 1, bySql],
        [g + 2, directly],
      ] as const) {
        pair.standby.freeze();
        const commit = await waiting(client, write(row), 'SyncRep');
        await cancel(commit.pid);
        await commit.untilWaiting();
        assert.equal(await has(row), false);
        pair.standby.thaw();
        assert.deepEqual([await commit.outcome, await has(row)], ['success', true]);
      }
      await client.query(
        `insert into t values (0); set local ${library}.commit_sql = 'set local synchronous_commit = local'`,
      );
      assert.equal(await level(), 'off');
    });

    test(`lets a client cancel a commit that waits in the ${library} library`, async () => {
      const client = await session();
      const [{ pid }] = (await client.query('select pg_backend_pid() as pid')).rows;
      const commit =
        client.query(`insert into t values (${g + 3}); set local ${library}.commit_sql = 'select pg_advisory_xact_lock(1)';
        set local ${library}.commit_waits = on`);
      const failure = assert.rejects(commit, cancelled);
      await until(
        'the library waits',
        async () => (await run(`select from pg_locks where locktype = 'advisory'`)).length > 0,
      );
      await cancel(pid);
      await failure;
      assert.equal(await has(g + 3), false);
      await client.query('select pg_sleep(0.15)');
    });
  }

  test('lets a session follow the configuration again after it has reset its settings on a permit', async () => {
    await run(`alter role postgres set synchronous_commit = off`);
    await lapse();
    const client = await session();
    for (const sql of ['set synchronous_commit = on', 'discard all', 'insert into t values (0)'])
      await client.query(sql);
    const { rows } = await client.query(
      `select setting, source from pg_settings where name = 'synchronous_commit'`,
    );
    await run('alter role postgres reset synchronous_commit');
    assert.deepEqual(rows, [{ setting: 'off', source: 'user' }]);
  });

  test('leaves reads, NOTIFY and VACUUM alone, although a library might write at their commit', async () => {
    await run('create table emptied as select generate_series(1, 1000); delete from emptied');
    await order(0, 20);
    for (const sql of ['table t', 'notify a', 'vacuum emptied']) await run(sql);
  });

  test("lets an ordinary role replicate under pgkeeper's name", async () => {
    await run('create role copier login replication');
    const { host, port } = pair.master;
    const options = { host, port, user: 'copier', application_name: 'pgkeeper', replication: 'true' };
    const client = new pg.Client(options);
    await client.connect();
    await client.query('IDENTIFY_SYSTEM').finally(() => client.end());
  });

  test('refuses a commit before postgres_fdw has committed its part', async () => {
    const { host, port } = pair.master;
    // The foreign session passes the gate by its name.
    await run(`create extension postgres_fdw; create table remote (g int);
      create server other foreign data wrapper postgres_fdw
        options (host '${host}', port '${port}', dbname 'postgres', application_name 'pgkeeper');
      create user mapping for postgres server other;
      create foreign table far (g int) server other options (table_name 'remote');
      create table deferred (g int);
      create function forward() returns trigger language plpgsql as $$ begin insert into far values (1); return null; end $$;
      create constraint trigger forward after insert on deferred initially deferred for each row execute function forward()`);
    const [local, foreign] = ['insert into t values (30)', 'insert into far values (1)'];
    await order(0, 20);
    for (const sql of [
      `${local}; ${foreign}`,
      `begin; ${foreign}; ${local}; commit`,
      `with near as (${local}) ${foreign}`,
      `do $$ begin ${local}; ${foreign}; commit; end $$`,
      `do $$ begin for i in 1 .. 2500 loop ${local}; end loop; ${foreign}; commit; end $$`,
      'insert into deferred values (1)',
    ])
      await assert.rejects(run(sql), closed, sql);
    assert.deepEqual([await has(30), await run('table remote')], [false, []]);
    await run(foreign);
    assert.deepEqual(await run('table remote'), [{ g: 1 }]);
  });
});
