/** The commit gate beside libraries that handle signals, or act at a commit. The test gives the orders. */
import assert from 'node:assert/strict';
import { after, afterEach, before, describe, test } from 'node:test';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { buildOtherLibraries } from '../../support/other-library.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

describe('the commit gate beside other libraries', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const { run, has, order, session, waiting, waitFor, endSessions } = gateControls(pair);
  const cancelled = { code: '57014' };
  const cancel = (pid: number) => run(`select pg_cancel_backend(${pid})`);

  before(async () => {
    buildOtherLibraries(installation, pair.folder, ['earlier', 'later', 'on_demand']);
    await pair.create({
      dynamic_library_path: `${folder}:${pair.folder}:$libdir`,
      shared_preload_libraries: 'earlier, pg_keeper, later',
    });
    await order('forever');
    await waitFor('n2');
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
});
