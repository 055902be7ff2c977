/** A restore without options refuses where it could silently give other data than the user wants. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, describe } from 'node:test';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { failsToOpen } from '../../../support/restore-copy.js';

describe('the refusals of a restore', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const { n1 } = cluster;

  after(() => cluster.remove());

  cluster.step('a time needs its zone', async () => {
    await cluster.create(1, 'timezone=Asia/Tokyo');
    const [{ time }] = await n1.query('select localtimestamp::text as time');
    await failsToOpen(n1, ['--target-time', time], 2, /has no time zone.* UTC'/s);
  });

  cluster.step('a long gap just before the end of the archive is found', async () => {
    await n1.query('create table t (id int)');
    const segments: string[] = [];
    for (let id = 0; id < 12; id++) {
      await n1.query('insert into t values ($1)', [id]);
      segments.push(await cluster.switchWal());
    }
    await cluster.untilArchived(segments[11] ?? assert.fail());
    for (const segment of segments.slice(1, 11)) rmSync(await cluster.untilArchived(segment));
    await failsToOpen(n1, [], 1, new RegExp(`has a gap, .* ${segments[1]}[^]*--accept-data-loss`));
  });
});
