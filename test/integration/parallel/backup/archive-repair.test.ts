/** The master's host is lost while it archives: its successor fills the gap in pgBackRest's archive, or takes a backup. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { closeCopy, now, openCopy, read } from '../../../support/restore-copy.js';

describe('the archive after the loss of a host', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const event = (code: string) => cluster.until(code, `select * from pgkeeper.events where code = '${code}'`);

  after(() => cluster.remove());

  /** Returns the segments that the master has not archived. Both standbys have them. */
  async function backlog(): Promise<readonly string[]> {
    await cluster.untilArchived(await cluster.switchWal());
    writeFileSync(cluster.holdOf(cluster.master), '');
    // The first segment is full, and a record leads from it into the second.
    const [{ name }] = await cluster.master.query(
      'select pg_walfile_name(pg_current_wal_insert_lsn()) as name',
    );
    await cluster.master.query("insert into t select repeat('x', 1000) from generate_series(1, 20000)");
    const pending = [name, await cluster.switchWal()];
    await cluster.master.query("insert into t values ('last')");
    await cluster.until(
      'both standbys have all',
      'select from pg_stat_replication where replay_lsn = pg_current_wal_flush_lsn() offset 1',
    );
    return pending;
  }

  async function rowsInCopy(...args: readonly string[]): Promise<string> {
    const rows = read(await openCopy(cluster.master, ...args), 'select count(*) from t');
    await closeCopy(cluster.master);
    return rows;
  }

  cluster.step('the new master pushes the missing segments, and a later commit can be restored', async () => {
    await cluster.create(3);
    await cluster.n1.query('create table t (text text)');
    const early = await now(cluster.n1);
    const pending = await backlog();
    const old = await cluster.loseMaster();
    assert.equal((await event('wal-archived')).details.segments, pending.join(', '));
    assert.ok(!existsSync(join(cluster.master.data, 'pgsql_tmp/pgkeeper.wal')));
    assert.equal(cluster.filesLike(/-1\/0000000[12]\.pgkeeper$/).length, 2);
    await cluster.master.query("insert into t values ('later')");
    assert.equal(await rowsInCopy(), '20002');
    assert.deepEqual([cluster.labels().length, await cluster.findings()], [1, '']);

    // Since 2.55, pgBackRest refuses a timeline whose history file it lacks.
    const [history = ''] = cluster.filesLike(/00000002\.history$/);
    rmSync(history);
    assert.equal(await rowsInCopy('--target-time', early), '0');
    rmSync(cluster.holdOf(old));
    await old.boot();
    old.startWorker();
    await cluster.untilWhole();
  });

  cluster.step(
    'a damaged segment is not pushed: a backup follows at once, and a finding lasts until then',
    async () => {
      const [segment = ''] = await backlog();
      for (const host of cluster.hosts.filter((one) => one !== cluster.master)) {
        const bytes = readFileSync(join(host.data, 'pg_wal', segment));
        writeFileSync(join(host.data, 'pg_wal', segment), bytes.fill(7, 9_000_000, 9_000_100));
        writeFileSync(cluster.holdOf(host), '');
      }
      await cluster.loseMaster();
      assert.match((await event('archive-gap')).details.segments, new RegExp(segment));
      await cluster.untilFindings(new RegExp(`archive may lack .*${segment}.*until a new backup`));
      await cluster.until(
        'a backup runs',
        "select from pgkeeper.backups where state = 'running' and type = 'incr'",
      );
      rmSync(cluster.holdOf(cluster.master));
      await cluster.untilFindings(/^$/);
      await cluster.master.query("insert into t values ('later')");
      await cluster.until(
        'the catalogue counts the backup',
        "select from pgkeeper.backups having now() > max(ended_at) + interval '2 s'",
      );
      assert.equal(await rowsInCopy(), '40004');
      assert.equal(cluster.filesLike(/00000002\.history$/).length, 1, 'the deleted history file is back');
      const { out } = await succeeds(cluster.run(cluster.master, 'backup', 'list'));
      assert.match(out, new RegExp(`where the archive lacks ${segment}\n.*where the archive ends`));
    },
  );
});
