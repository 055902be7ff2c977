/** The WAL archive across failovers: the workers close a gap where they can, and report it where they cannot. */

import assert from 'node:assert/strict';
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { copyFrom } from '../../../../src/process/copy/base-copy.js';
import { replaceFile } from '../../../../src/process/files/durable.js';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { TestServer } from '../../../../src/testbed/server.js';
import { until } from '../../../../src/testbed/until.js';
import { depose } from '../../../support/deposed-master.js';
import { FailoverCluster, failoverTimeMs, installation, stepsOn } from '../../../support/failover-cluster.js';

describe('the WAL archive across failovers', { concurrency: false }, () => {
  const archive = mkdtempSync(join(tmpdir(), 'pgkeeper-archive-'));
  const down = join(archive, 'down');
  let three: FailoverCluster;
  let backup: TestServer;

  before(async () => {
    chmodSync(archive, 0o777);
    const command = `test ! -e ${down} && test ! -e ${archive}/%f && cp %p ${archive}/%f.part && mv ${archive}/%f.part ${archive}/%f`;
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: { archive_mode: 'on', archive_command: command },
    });
    const host = '127.0.0.1';
    const place = {
      name: 'backup',
      folder: three.cluster.folder,
      host,
      port: await freePort(host),
      installation,
    };
    const settings = { restore_command: `cp ${archive}/%f %p`, recovery_target_action: 'pause' };
    backup = new TestServer({ ...place, settings });
    const { dataDirectory } = backup;
    await copyFrom({ source: three.node('n1').server.conninfo(), dataDirectory, ...installation });
  });

  after(async () => {
    await backup?.remove();
    await three?.remove();
    rmSync(archive, { recursive: true, force: true });
  });

  const step = stepsOn(() => three);
  const isArchived = (name: string) => existsSync(join(archive, name));

  /** Completes a segment, and returns its name. */
  async function switchWal({ server }: TestNode): Promise<string> {
    await three.untilWriting();
    return (
      (await server.query<{ name: string }>('select pg_walfile_name(pg_switch_wal() - 1) as name'))[0]
        ?.name ?? ''
    );
  }

  async function eventsOf(code: string): Promise<readonly string[]> {
    const sql = 'select sentence from pgkeeper.events where code = $1 order by id';
    return (await (await three.master()).server.query<{ sentence: string }>(sql, [code])).map(
      (row) => row.sentence,
    );
  }

  /** Leaves the master with three segments that the standbys have received but that failed to archive. */
  async function masterWithBacklog(): Promise<{
    readonly old: TestNode;
    readonly pending: readonly string[];
  }> {
    const old = await three.master();
    await three.untilAllVote(old.name);
    const done = await switchWal(old);
    await until('the archive works', () => isArchived(done));
    writeFileSync(down, '');
    const pending = [await switchWal(old), await switchWal(old), await switchWal(old)];
    await three.untilWriting();
    return { old, pending };
  }

  async function kill(old: TestNode): Promise<TestNode> {
    const since = performance.now();
    old.worker.killNow();
    old.server.kill();
    return three.untilTakenOver(old, since);
  }

  /** Recovers the backup from the archive alone, up to a point after all writes so far. */
  async function assertRecoverable(master: TestNode): Promise<void> {
    await three.writer.stop();
    await master.server.query(`select pg_create_restore_point('the end')`);
    const [last] = await master.server.query<{ name: string }>(
      'select pg_walfile_name(pg_switch_wal()) as name',
    );
    await until('the last segment is archived', () => isArchived(last?.name ?? '-'));
    await backup.changeSettings({ recovery_target_name: 'the end' });
    rmSync(join(backup.dataDirectory, 'standby.signal'));
    for (const name of ['recovery.signal', 'postgresql.auto.conf'])
      replaceFile(join(backup.dataDirectory, name), '');
    await backup.start();
    await until('recovery has reached its target', async () => {
      return (await backup.poll('select where pg_is_wal_replay_paused()')).length > 0;
    });
    await three.assertNothingLost({ ...master, server: backup });
    assert.deepEqual(await backup.query(`select to_regclass('only_here') as found`), [{ found: null }]);
  }

  step('the former master archives WAL only up to the fork, and keeps logging to the same file', async () => {
    const { old, pending } = await masterWithBacklog();
    let forked = '';
    const next = await depose(three, old, async (client) => {
      await client.query('create table only_here (); checkpoint');
      forked = (await client.query('select pg_walfile_name(pg_switch_wal()) as name')).rows[0].name;
    });
    rmSync(down);
    const since = Date.now();
    old.worker.start();
    const { fields } = await old.worker.untilDecision('wal-archived', since, 60_000);
    assert.equal(fields['segments'], pending.join(', '));
    await three.cluster.untilSettled(next.name);
    assert.deepEqual([...pending, forked].filter(isArchived), pending);
    await until('the event is stored', async () => (await eventsOf('wal-archived')).length === 1);
    const [pid] = readFileSync(join(old.server.dataDirectory, 'postmaster.pid'), 'utf8').split('\n');
    assert.ok(old.server.log().includes(`[${pid}]`));
  });

  step('a failover with a healthy archive reports no gap, even if the former master stays down', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    const done = await switchWal(old);
    await until('the segment is archived', () => isArchived(done));
    await delay(failoverTimeMs);
    const since = Date.now();
    const next = await kill(old);
    await delay(Math.max(10_000, 4 * failoverTimeMs) + 5000);
    assert.deepEqual(
      next.worker.decisions(since).filter(({ reason }) => reason === 'archive-gap'),
      [],
    );
    old.worker.start();
  });

  step(
    'the new master reports the unarchived segments, and the former master archives them later',
    async () => {
      const { old, pending } = await masterWithBacklog();
      // The standbys know the archive from their last poll, and would name a segment that was archived since.
      await delay(failoverTimeMs);
      const since = Date.now();
      const next = await kill(old);
      const gap = await next.worker.untilDecision('archive-gap', since, 90_000);
      assert.equal(gap.fields['segments'], pending.join(', '));
      assert.match(gap.msg, new RegExp(`former master ${old.name} .* a new backup is needed`));
      // The former master returns while the archive is still down.
      old.worker.start();
      const own = await old.worker.untilDecision('archive-gap', since, 60_000);
      assert.match(own.msg, /archive_command failed: .*3 of 3 are kept in/);
      await three.cluster.untilSettled(next.name);
      rmSync(down);
      await old.worker.untilDecision('wal-archived', since, 90_000);
      assert.deepEqual(pending.filter(isArchived), pending);
      // Wake the new master's archiver, which would otherwise sleep for a minute after its failures.
      await switchWal(next);
    },
  );

  step('point-in-time recovery crosses all these failovers', async () =>
    assertRecoverable(await three.master()),
  );
});
