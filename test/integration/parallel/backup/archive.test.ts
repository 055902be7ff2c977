/**
 * Servers share a WAL archive. A replaced master archives its own version of the segment in which the new
 * timeline forks (P40).
 */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { until } from '../../../../src/testbed/until.js';
import { depose } from '../../../support/deposed-master.js';
import { FailoverCluster, registryOf, stepsOn } from '../../../support/failover-cluster.js';

describe('a shared WAL archive', { concurrency: false }, () => {
  const archive = mkdtempSync(join(tmpdir(), 'pgkeeper-archive-'));
  let five: FailoverCluster;

  before(async () => {
    chmodSync(archive, 0o777);
    five = await FailoverCluster.create({
      nodes: 5,
      // The gate would guard restore_command, and keep the standby from reading that segment.
      gate: false,
      syncNames: 'ANY 1 (n1, n2, n3, n4, n5)',
      settings: {
        archive_mode: 'on',
        archive_command: `cp %p ${archive}/%f.part && mv ${archive}/%f.part ${archive}/%f`,
        restore_command: `cp ${archive}/%f %p 2>/dev/null`,
      },
    });
  });

  after(async () => {
    await five?.remove();
    rmSync(archive, { recursive: true, force: true });
  });

  const step = stepsOn(() => five);

  step('a standby that replays past the fork is rejoined', async () => {
    const [old, away] = [five.node('n1'), five.node('n5')];
    await five.untilAllVote(old.name);
    await away.worker.stop();
    await away.server.stop();
    await until(
      'n5 has left the synchronous set',
      async () => !(await registryOf(five.node('n2'))).syncMembers.includes('n5'),
    );
    const next = await depose(five, old, async (client) => {
      const { rows } = await client.query('select pg_walfile_name(pg_switch_wal()) as file');
      await until("the old master's last segment is archived", () => existsSync(join(archive, rows[0].file)));
    });
    assert.equal(
      (await registryOf(next)).syncNeeded,
      1,
      'the other standbys follow the new timeline and are synchronous',
    );

    await away.server.start();
    const reached = async (condition: string) =>
      (await away.server.poll(`select where ${condition}`)).length > 0;
    const [{ at } = assert.fail()] = await next.server.query<{ at: string }>(
      'select pg_current_wal_lsn()::text as at',
    );
    await until('n5 has replayed past the fork', () => reached(`pg_last_wal_replay_lsn() > '${at}'`));
    await next.server.query('select pg_switch_wal()');
    await until('n5 has flushed WAL that it cannot replay', () =>
      reached('pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn()'),
    );
    assert.equal((await registryOf(away)).master, old.name);

    const since = Date.now();
    away.worker.start();
    await away.worker.untilDecision('rejoined', since, 90_000);
    await until(
      'n5 is in the synchronous set again',
      async () => (await registryOf(next)).syncMembers.includes('n5'),
      90_000,
    );
    await five.writer.stop();
    await until('n5 has every row', () =>
      five.assertNothingLost(away).then(
        () => true,
        () => false,
      ),
    );
  });
});
