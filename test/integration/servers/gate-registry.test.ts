/** A transaction that changes the registry waits for no standby, so the commit gate refuses its other changes. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

describe("a transaction with one of pgkeeper's functions", { concurrency: false, skip }, () => {
  const servers = new RegistryServers(gateSettings(folder ?? ''));
  const run = (sql: string) => servers.master.query(sql);
  const change = `select pgkeeper.set_priority('n1', 7)`;
  const refusal = { code: '0A000', message: /^cannot change pgkeeper's tables and/ };

  before(async () => {
    await servers.create(['n1']);
    await servers.add('n1', servers.master.conninfo());
    await run(`create table t (g int); insert into t values (0); create unlogged table cache (g int)`);
    const [row] = await run(`select current_setting('pg_keeper.gate_run') as run`);
    await run(`set pg_keeper.gate_order = '${row?.['run']} 300 forever'`);
  });

  after(() => servers.remove());

  for (const other of [
    'insert into t values (1)',
    'update t set g = 1',
    'truncate t',
    'drop table t',
    'grant select on t to stranger',
    `select lo_from_bytea(0, 'x')`,
  ])
    test(`is refused before and after: ${other}`, async () => {
      await assert.rejects(run(`${other}; ${change}`), refusal);
      await assert.rejects(run(`${change}; ${other}`), refusal);
      assert.deepEqual(await run('table t'), [{ g: 0 }]);
    });

  test('is refused also if the function finds nothing to change', async () => {
    await run(change);
    await assert.rejects(run(`${change}; insert into t values (1)`), refusal);
  });

  test('may read, and write what no standby gets', async () => {
    await run(`table t; insert into cache values (1); select pgkeeper.pause(); select pgkeeper.resume()`);
    await run(`begin; savepoint s; insert into t values (1); rollback to s; ${change}; commit`);
    assert.deepEqual(await run('table cache'), [{ g: 1 }]);
  });

  test('does not affect the transactions around it, nor a client that waits for no standby anyway', async () => {
    await run(`begin; create table u (g int); commit; begin; ${change}; commit; insert into u values (1)`);
    await run(`set synchronous_commit = local; ${change}; insert into u values (2)`);
    assert.equal((await run('table u')).length, 2);
  });
});
