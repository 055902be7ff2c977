/** PostgreSQL's own suites on a master that has its lease. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { untilSpared } from '../support/permit.js';
import { installation } from '../support/setup-host.js';
import { runSuite, suites } from './suite.js';
import { SuiteCluster } from './suite-cluster.js';

describe(`PostgreSQL ${installation.version} with assertions, with the lease`, () => {
  const cluster = new SuiteCluster();

  before(async () => {
    await cluster.create();
    await untilSpared(cluster.masterServer);
  });

  after(async () => {
    cluster.saveLogs('lease');
    await cluster.remove();
  });

  for (const suite of suites)
    test(`${suite.name}: every test passes`, async (context) => {
      const { passed, differing, folder } = await runSuite(suite, cluster.masterServer, 'lease');
      context.diagnostic(`${passed.length} of ${passed.length + differing.length} tests pass`);
      assert.equal(differing.join(', '), '', `${differing.join(', ')}: see ${folder}/regression.diffs`);
    });

  cluster.step('no server has crashed or restarted, and the standbys have replayed everything', () =>
    cluster.assertUnharmed(),
  );
});
