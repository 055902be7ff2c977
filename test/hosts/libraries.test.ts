/** The commit gate beside each library of a table, in each order of loading. The test gives the gate its orders. */
import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, test } from 'node:test';
import type pg from 'pg';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { gateControls } from '../support/gate-controls.js';
import { gateFolder, gateSettings, whyNoGate } from '../support/gate-module.js';
import {
  applicationSql,
  assertNoCrash,
  commitWith,
  insertWith,
  type Library,
  libraries,
  librarySettings,
  scheduleTicksSql,
  startForeignServer,
} from '../support/libraries.js';
import { installation, ServerPair } from '../support/server-pair.js';

interface Loading {
  readonly title: string;
  readonly preload: string;
  /** What each session does first. */
  readonly steps: readonly ('use' | 'commit')[];
}

/** Opens a session of `app` that has used the library and has committed. */
type Connect = () => Promise<pg.Client>;

const pair = new ServerPair();
const { run, order, session, waiting, waitFor, endSessions } = gateControls(pair);
const closed = { code: '25006', message: /commit gate of pgkeeper is closed/ };
const cancelled = { code: '57014' };
let foreign: TestServer;
let lastId = 0;

const newId = () => ++lastId;
const isVisible = async (id: number) => (await run(`select from uses where id = ${id}`)).length > 0;
const isOnForeign = async (id: number) =>
  (await foreign.query(`select from far_rows where id = ${id}`)).length > 0;
const untilRow = (sql: string) => until(sql, async () => (await pair.master.poll(sql))[0]);

function loadingsOf({ file, loadsOnDemand }: Library): readonly Loading[] {
  const preloaded: Loading[] = [
    { title: 'preloaded before the gate', preload: `${file}, pg_keeper`, steps: ['use', 'commit'] },
    { title: 'preloaded after the gate', preload: `pg_keeper, ${file}`, steps: ['commit', 'use'] },
  ];
  const onDemand: Loading[] = [
    { title: "loaded before the session's first commit", preload: 'pg_keeper', steps: ['use', 'commit'] },
    { title: "loaded after the session's first commit", preload: 'pg_keeper', steps: ['commit', 'use'] },
  ];
  return loadsOnDemand ? [...preloaded, ...onDemand] : preloaded;
}

/** Restarts the master with these settings, and opens its gate. */
async function restartWith(settings: Readonly<Record<string, string>>): Promise<void> {
  await pair.master.changeSettings(settings);
  await pair.master.restart();
  await openGate();
}

/** The waits let the next case run after one that has crashed the server. */
async function openGate(): Promise<void> {
  await untilRow(`select from pg_stat_replication where sync_state = 'sync'`);
  await order('forever');
}

function testCommits(library: Library, isPreloaded: boolean, connect: Connect): void {
  test('commits, and is refused at a closed gate', async () => {
    const [client, id] = [await connect(), newId()];
    await order(0, 20);
    await assert.rejects(client.query(insertWith(library, id)), closed);
    assert.equal(await isVisible(id), false);

    await order(0, 60_000);
    const atGate = await waiting(client, insertWith(library, id), 'Extension');
    await run(`select pg_cancel_backend(${atGate.pid})`);
    assert.equal(await atGate.outcome, cancelled.code);

    await order('forever');
    await commitWith(library, id, client, pair.master);
    assert.equal(await isVisible(id), true);
  });

  test('stops a running statement at a cancel request and at a timeout', async () => {
    const client = await connect();
    const { pid } = (await client.query('select pg_backend_pid() as pid')).rows[0];
    const cancel = async () => {
      await untilRow(`select from pg_stat_activity
        where pid = ${pid} and state = 'active' and query_start < now() - interval '200 ms'`);
      await run(`select pg_cancel_backend(${pid})`);
    };
    const slow = isPreloaded ? library.slow : (library.slowOnDemand ?? library.slow);
    for (const sql of ['select pg_sleep(60)', slow]) {
      await Promise.all([assert.rejects(client.query(sql), cancelled, sql), cancel()]);
      await client.query('set statement_timeout = 200');
      await assert.rejects(client.query(sql), cancelled, sql);
      await client.query('reset statement_timeout');
      await commitWith(library, newId(), client, pair.master);
    }
  });

  test('keeps a commit waiting for the standby through a cancel request and a timeout', async () => {
    const [single, block, ending, retry] = [
      await connect(),
      await connect(),
      await connect(),
      await connect(),
    ];
    const clock = await session();
    const [id, blockId, endingId] = [newId(), newId(), newId()];
    const visibility = () => Promise.all([id, blockId, endingId].map(isVisible));
    for (const client of [single, block, ending, clock]) await client.query(`set statement_timeout = '1s'`);
    pair.standby.freeze();
    const commit = await waiting(single, insertWith(library, id), 'SyncRep');
    // PostgreSQL stops the timer before a statement's last commit. So only these two get the timeout's signal.
    const goesOn = `do $$ begin ${insertWith(library, blockId)}; commit; perform pg_sleep(2); end $$`;
    const inner = await waiting(block, goesOn, 'SyncRep');
    const last = await waiting(
      ending,
      `do $$ begin ${insertWith(library, endingId)}; commit; end $$`,
      'SyncRep',
    );
    await run(`select pg_cancel_backend(${commit.pid})`);
    await assert.rejects(clock.query('select pg_sleep(60)'), cancelled);
    const again = await waiting(retry, insertWith(library, id), 'transactionid');
    for (const wait of [commit, inner, last]) await wait.untilWaiting();
    assert.deepEqual(await visibility(), [false, false, false]);

    pair.standby.thaw();
    for (const { outcome } of [commit, again, last]) assert.equal(await outcome, 'success');
    const innerOutcome = await inner.outcome;
    assert.deepEqual(await visibility(), [true, true, true]);
    // The ignored request must not stop a later statement, also not through a flag of the library.
    for (const client of [single, block, ending]) {
      await client.query('reset statement_timeout');
      await commitWith(library, newId(), client, pair.master);
    }
    assert.equal(innerOutcome, cancelled.code, 'the timeout stops the work after the commit');
  });
}

function testForeignWrites(connect: Connect): void {
  test('commits a local and a foreign row together, and neither at a closed gate', async () => {
    const [client, id] = [await connect(), newId()];
    const writes = [`insert into uses values (${id}, true)`, `insert into far_rows values (${id})`];
    await order(0, 20);
    for (const sql of [writes.join(';'), writes.toReversed().join(';')]) {
      await assert.rejects(client.query(sql), closed, sql);
      assert.deepEqual([await isVisible(id), await isOnForeign(id)], [false, false], sql);
    }
    await order('forever');
    await client.query(writes.join(';'));
    assert.deepEqual([await isVisible(id), await isOnForeign(id)], [true, true]);
  });

  test('commits a foreign row alone at a closed gate', async () => {
    const [client, id] = [await connect(), newId()];
    await order(0, 20);
    await client.query(`insert into far_rows values (${id})`);
    assert.equal(await isOnForeign(id), true);
  });
}

function testPythonCommits(connect: Connect): void {
  test('commits by plpy.commit, except at a closed gate', async () => {
    const [client, id] = [await connect(), newId()];
    await order(0, 20);
    await assert.rejects(client.query(`call python_commit(${id})`), closed);
    assert.equal(await isVisible(id), false);
    await order('forever');
    await client.query(`call python_commit(${id})`);
    assert.equal(await isVisible(id), true);
  });

  test('keeps plpy.commit waiting for the standby through a cancel request', async () => {
    const [client, id] = [await connect(), newId()];
    pair.standby.freeze();
    const commit = await waiting(client, `call python_commit(${id})`, 'SyncRep');
    await run(`select pg_cancel_backend(${commit.pid})`);
    await commit.untilWaiting();
    assert.equal(await isVisible(id), false);
    pair.standby.thaw();
    assert.deepEqual([await commit.outcome, await isVisible(id)], ['success', true]);
  });
}

/** With cron.log_run, the gate refuses the launcher's own record of a run. Without it, it refuses the job. */
function testJobs(): void {
  for (const workers of ['off', 'on'])
    for (const logRun of ['on', 'off'])
      test(`commits no job at a closed gate, with use_background_workers ${workers} and log_run ${logRun}`, async () => {
        const now = async () => (await run('select now()::text'))[0]?.['now'];
        const untilTick = async () => untilRow(`select from public.ticks where at > '${await now()}'`);
        const settings = { 'cron.use_background_workers': workers, 'cron.log_run': logRun };
        await restartWith({ ...settings, 'cron.host': pair.master.host });
        await pair.master.query(scheduleTicksSql, [], 'app');
        try {
          await untilTick();
          await order(0, 20);
          const [closedAt, logStart] = [await now(), pair.master.log().length];
          await until('the gate refuses a run', () => closed.message.test(pair.master.log().slice(logStart)));
          assert.deepEqual(await run(`select from public.ticks where at > '${closedAt}'`), []);
          await order('forever');
          await untilTick();
        } finally {
          await order('forever');
          await run('delete from cron.job');
        }
      });
}

const moreTests: Readonly<Record<string, (connect: Connect) => void>> = {
  postgres_fdw: testForeignWrites,
  'PL/Python': testPythonCommits,
  pg_cron: testJobs,
};

function testLoading(library: Library, { preload, steps }: Loading): void {
  let logStart = 0;

  async function connect(): Promise<pg.Client> {
    const client = await session('app');
    for (const step of steps)
      await client.query(
        step === 'use' ? `select ${library.use}` : `insert into uses values (${newId()}, true)`,
      );
    return client;
  }

  before(() => restartWith({ shared_preload_libraries: preload }));

  beforeEach(async () => {
    logStart = pair.master.log().length;
    await openGate();
  });

  afterEach(async () => {
    pair.standby.thaw();
    await endSessions();
    assertNoCrash(pair.master.log().slice(logStart));
  });

  testCommits(library, preload.includes(library.file), connect);
  moreTests[library.name]?.(connect);
}

describe('the commit gate beside another library', { concurrency: false }, () => {
  before(async () => {
    await pair.create({
      ...gateSettings(gateFolder(installation) ?? assert.fail(whyNoGate)),
      ...librarySettings,
    });
    foreign = await startForeignServer(pair.folder, installation);
    await run(applicationSql);
    await waitFor('n2');
  });

  after(async () => {
    await foreign?.remove();
    await pair.remove();
  });

  for (const library of libraries)
    describe(library.name, () => {
      before(async () => {
        await restartWith({ shared_preload_libraries: `${library.file}, pg_keeper` });
        await run(library.setUp(foreign));
      });

      after(async () => {
        await openGate();
        if (library.tearDown !== undefined) await run(library.tearDown);
      });

      for (const loading of loadingsOf(library)) describe(loading.title, () => testLoading(library, loading));
    });

  test('has crashed no server, also not at a start or a shutdown', () => {
    for (const server of [pair.master, pair.standby, foreign]) assertNoCrash(server.log());
  });
});
