/** A cluster of docs/guide.md gets a database and a fourth node, and loses a host. */
import assert from 'node:assert/strict';
import { testGrowth } from '../support/growth.js';
import { installByGuide, startPager } from '../support/guide-hosts.js';

testGrowth('the guide sets the cluster up', async ({ cluster, load }) => {
  const alerts = startPager();
  assert.doesNotMatch(await installByGuide(cluster.hosts), /^warning/m);
  for (const host of cluster.hosts) load.add(host);
  assert.deepEqual(alerts, []);
});
