/** PostgreSQL's own suites on a master that has its lease. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { untilSpared } from '../support/permit.js';
import { installation } from '../support/setup-host.js';
import { suites } from './suite.js';
import { SuiteCluster } from './suite-cluster.js';

describe(`PostgreSQL ${installation.version} with assertions, with the lease`, () => {
  const cluster = new SuiteCluster('lease');

  before(async () => {
    await cluster.create();
    await untilSpared(cluster.masterServer);
  });

  after(() => cluster.remove());

  for (const suite of suites)
    test(`${suite.name}: every test passes, and no server is harmed`, async (context) => {
      const { passed, differing, folder } = await cluster.runSuite(suite);
      context.diagnostic(`${passed.length} of ${passed.length + differing.length} tests pass`);
      assert.equal(differing.join(', '), '', `${differing.join(', ')}: see ${folder}/regression.diffs`);
    });
});
