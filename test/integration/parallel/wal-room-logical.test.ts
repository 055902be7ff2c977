/** On PostgreSQL 16 the workers copy logical slots. Neither a copy nor its draft may fill a standby's disk. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { installation, stepsOn } from '../../support/failover-cluster.js';
import { givenUpBy, holdingSlots, SmallWalDisks, whyNoSmallDisks } from '../../support/small-wal-disks.js';

const skip =
  installation.major === 16 ? whyNoSmallDisks : 'only the workers of PostgreSQL 16 copy logical slots';

describe('logical slots with 384 MB for WAL', { concurrency: false, skip }, () => {
  const disks = new SmallWalDisks();
  before(() => disks.create({ wal_level: 'logical', hot_standby_feedback: 'on' }));
  after(() => disks.remove());

  stepsOn(() => disks.three)('a copy and a draft are given up, and return with their consumers', async () => {
    const [n1, n2] = [disks.three.node('n1'), disks.three.node('n2')];
    const copies = async () => (await holdingSlots(n2)).filter((name) => !name.startsWith('pgkeeper_node_'));
    const consumeUntilCopied = (slot: string) =>
      until(
        `${slot} is copied`,
        async () => {
          await n1.server.query('select pg_log_standby_snapshot()');
          await n1.server.query('select pg_replication_slot_advance($1, pg_current_wal_flush_lsn())', [slot]);
          return (await copies()).includes(slot);
        },
        90_000,
        300,
      );
    await n1.server.query(`select pg_create_logical_replication_slot('feed', 'pgoutput')`);
    await consumeUntilCopied('feed');
    await n1.server.query(`select pg_create_logical_replication_slot('idle', 'pgoutput')`);
    await until('the draft exists', async () => (await copies()).some((name) => name.includes('draft_idle')));
    for (let i = 0; i < 15; i++) await disks.writeSegment(n1, [n2]);
    await until('both are given up', async () => (await copies()).length === 0, 60_000, 200);
    await consumeUntilCopied('feed');
    assert.deepEqual(givenUpBy(n2, 0).toSorted(), ['feed', 'idle']);
    assert.deepEqual(
      (await copies()).filter((name) => name.includes('idle')),
      [],
    );
    assert.deepEqual(givenUpBy(n1, 0), []);
  });
});
