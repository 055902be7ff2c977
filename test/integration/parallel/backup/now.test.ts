/** `pgkeeper backup now` when the master is lost during the backup. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { after, describe } from 'node:test';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';

describe('backup now', { skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  after(() => cluster.remove());

  cluster.step('it learns from the next master that the backup was interrupted', async () => {
    await cluster.create(3);
    // The backup waits for its WAL.
    writeFileSync(cluster.holdOf(cluster.n1), '');
    const command = cluster.run(cluster.n2, 'backup', 'now', '--timeout', '2min');
    await cluster.until('the backup runs', "select from pgkeeper.backups where state = 'running'");
    await cluster.loseMaster();
    const { code, err } = await command;
    assert.equal(code, 1, err);
    assert.match(err, /the backup was interrupted on n1.*the master retries/s);
  });
});
