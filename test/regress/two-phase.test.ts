/** PostgreSQL asserts that no two backends wait for the standbys at the same WAL position. The gate adds such waits. */
import { after, before, describe, test } from 'node:test';
import { installation } from '../support/setup-host.js';
import { SuiteCluster } from './suite-cluster.js';

const insert = 'insert into t default values';

describe(`PostgreSQL ${installation.version} with assertions`, () => {
  const cluster = new SuiteCluster('two-phase');

  before(() => cluster.create());
  after(() => cluster.remove());

  async function repeat(statements: readonly string[]): Promise<void> {
    const session = await cluster.masterServer.connect();
    try {
      for (let round = 0; round < 500; round++) for (const sql of statements) await session.query(sql);
    } finally {
      await session.end();
    }
  }

  test('PREPARE TRANSACTION beside other commits harms no server', async () => {
    await cluster.masterServer.query('create table t ()');
    const preparing = ['a', 'b'].map((name) =>
      repeat([`begin; ${insert}; prepare transaction '${name}'`, `commit prepared '${name}'`]),
    );
    const committing = Array.from({ length: 4 }, () => repeat([insert, insert]));
    const outcomes = await Promise.allSettled([...preparing, ...committing]);
    // The log says more about a crash than a lost connection does.
    await cluster.assertUnharmed();
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  });
});
