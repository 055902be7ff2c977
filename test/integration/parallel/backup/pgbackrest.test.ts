/** The set-up of docs/guide.md with pgBackRest: new nodes, a failover and a fresh copy. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { markUnfinished } from '../../../../src/process/copy/unfinished-data.js';
import { until } from '../../../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import type { SetupHost } from '../../../support/setup-host.js';

describe('pgBackRest', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3 } = cluster;
  const backups = new PgBackRest(cluster);
  const { tool } = backups;
  let master = n1;

  after(() => cluster.remove());

  const onMaster = (command: string): Promise<void> => backups.on(master, command);
  const rowsOf = async (host: SetupHost): Promise<readonly number[]> =>
    (await host.query('select g from t order by g')).map(({ g }) => Number(g));

  cluster.step('join --clone-command fails cleanly while the repository has no backup', async () => {
    const settings = [
      'archive_mode=on',
      `archive_command=${tool} --pg1-path="$PWD" archive-push %p`,
      `pg_keeper.clone_command=${tool} --pg1-path=%d restore`,
    ];
    await succeeds(cluster.init(...settings.flatMap((one) => ['--set', one])));
    n1.startWorker();
    await onMaster('stanza-create');
    const { code, err } = await cluster.join(n2, '--clone-command', `${tool} --pg1-path=%d restore`);
    assert.equal(code, 1, err);
    assert.match(err.replaceAll(/\s+/g, ' '), /clone_command: exit code .*no backup set.*--clone-command ''/);
    assert.ok(!existsSync(join(n2.data, 'PG_VERSION')));
  });

  cluster.step('new nodes come from the repository, and check accepts them', async () => {
    await n1.query('create table t as select 1 as g');
    await onMaster('backup');
    await n1.query('insert into t values (2)');
    await onMaster('check');
    await n1.query('insert into t values (3)');
    for (const host of [n2, n3]) {
      assert.match((await succeeds(cluster.join(host))).err, /the backup is restored/);
      assert.deepEqual(await rowsOf(host), [1, 2, 3]);
      assert.deepEqual(await host.query('show restore_command'), [{ restore_command: '' }]);
      host.startWorker();
    }
    await cluster.untilWhole();
    await until(
      'check has no problem, and nothing to say about the archive',
      async () => {
        const { code, out } = await cluster.run(n1, 'check');
        assert.equal(code, 0, out);
        assert.doesNotMatch(out, /restore_command|recovery_target/);
        return true;
      },
      30_000,
      1000,
    );
  });

  cluster.step(
    'archiving goes on after a failover, and the former master returns from the backup',
    async () => {
      await n1.query('insert into t values (4)');
      // With this marker the worker must make a fresh copy, as after an interrupted rewind.
      markUnfinished(n1.data, { what: 'rewind', source: 'test', since: 'now' });
      await n1.crash();
      master = await cluster.untilWhole(n1);
      assert.match(n1.text('backup_label.old'), /LABEL: pgBackRest/);
      await master.query('insert into t values (5)');
      await master.query('insert into t values (6)');
      await onMaster('check');
      await until('n1 has every row', async () => (await rowsOf(n1)).length === 6);
    },
  );

  cluster.step('a copy from the backup crosses two failovers within one segment', async () => {
    // The vote of a server that has just restarted is taken and released again, and shows as held for a moment.
    const allVote = async () => {
      for (let i = 0; i < 3; i++)
        if (!/votes held 3 of 3/.test((await cluster.run(master, 'status')).out)) return false;
      return true;
    };
    for (let failovers = 0; failovers < 2; failovers++) {
      await until('all nodes vote', allVote, 60_000, 1000);
      // A fork at the very start of a segment leaves no .partial file.
      await master.query('update t set g = g');
      await master.crash();
      master = await cluster.untilWhole(master);
    }
    await until('all nodes vote', allVote, 60_000, 1000);
    const standby = master === n2 ? n3 : n2;
    await succeeds(cluster.run(master, 'rebuild', standby.name, '--yes'));
    assert.match(standby.text('backup_label.old'), /LABEL: pgBackRest/);
    assert.equal((await rowsOf(standby)).length, 6);
  });
});
