/** `restore open` and `restore close` with pgBackRest, beside a cluster with a writing client and a past failover. */

import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { appendFileSync, existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { withSession } from '../../../../src/cluster/connection/session.js';
import { parseHistory } from '../../../../src/core/formats/timeline-history.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import {
  closeCopy,
  failOver,
  failsToOpen,
  now,
  openCopy,
  read,
  rebuild,
  removeCopy,
  restore,
  survivorTakesOver,
  untilSynchronous,
} from '../../../support/restore-copy.js';
import { SetupHost } from '../../../support/setup-host.js';
import { target, whyNoUpgrade } from '../../../support/upgrade-scene.js';

describe('restore open', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const r1 = new SetupHost(folder, 'r1');
  const backups = new PgBackRest(cluster);
  const rows = 'select array_agg(g order by g) from t';
  let beforeFailover = '';

  after(async () => {
    for (const host of [n1, n2]) await removeCopy(host);
    await r1.remove();
    await cluster.remove();
  });

  /** No commit of the client may fail or be lost. */
  async function besideClient(work: () => Promise<void>): Promise<void> {
    await n2.query('truncate written');
    let [count, isDone] = [0, false];
    const write = (): Promise<void> =>
      withSession(cluster.conninfoOf(n2), async ({ client }) => {
        for (; !isDone; count++, await delay(100))
          await client.query('insert into public.written default values');
      });
    await Promise.all([write(), work().finally(() => (isDone = true))]);
    assert.equal((await n2.query('select from written')).length, count);
  }

  cluster.step('a missing backup is an error', async () => {
    const push = `archive_command=${backups.tool} --pg1-path="$PWD" archive-push %p`;
    const settings = ['archive_mode=on', push, 'max_prepared_transactions=2'];
    await succeeds(cluster.init(...settings.flatMap((one) => ['--set', one]), ...survivorTakesOver));
    n1.startWorker();
    await backups.on(n1, 'stanza-create');
    await succeeds(cluster.join(n2));
    n2.startWorker();
    await untilSynchronous(n1);
    await failsToOpen(n1, [], 1, /repository has no backup set/);
  });

  cluster.step('a copy outlasts the failover, fence and rewind of its node', async () => {
    await n1.query(
      'create table t as select 1 as g; create table written (); grant insert on written to pgkeeper',
    );
    await n1.query(
      `create subscription feed connection 'host=${folder}/none' publication p with (connect = false)`,
    );
    await n1.query('alter subscription feed enable');
    await n1.query(`create extension postgres_fdw;
      create server production foreign data wrapper postgres_fdw options (hostaddr '127.0.0.1', port '${cluster.portOf(n1)}');
      create user mapping for current_user server production;
      create foreign table far (g int) server production options (table_name 't')`);
    await n1.query("alter role current_user password 'old'");
    await backups.on(n1, 'backup');
    // pgBackRest compares whole seconds.
    await delay(1100);
    await n1.query('insert into t values (2)');
    await n1.query("select pgkeeper.set_priority('n2', 7)");
    beforeFailover = await now(n1);
    const copy = await openCopy(n1);
    assert.throws(() => read(copy, 'table far'), /cut-off-after-restore/);
    await failOver(cluster, n1, n2);
    await n2.query("insert into t values (3); alter role current_user password 'new'");
    await n1.boot();
    n1.startWorker();
    await untilSynchronous(n2);
    assert.match(n1.workerLog, /rejoined as a standby.*(rewound|pg_rewind)/);
    assert.equal(read(copy, rows), '{1,2}');
    await closeCopy(n1);
  });

  cluster.step('a table whose DROP is not archived comes back by the printed line', () =>
    besideClient(async () => {
      await n2.query("begin; drop table t; prepare transaction 'it''s gone'");
      const time = await now(n2);
      await n2.query("commit prepared 'it''s gone'");
      const { out } = await succeeds(restore(n2, 'open', '--target-time', time));
      assert.match(out, /copy of .*\+00 is open\. Its last commit is of .*\+00/);
      assert.match(
        out,
        /in postgres: ALTER SERVER production OPTIONS \(DROP host, ADD hostaddr '127.0.0.1'\);/,
      );
      const line = /.*pg_dump.*/.exec(out)?.[0] ?? '';
      execSync(line.replace('TABLE', 't').replaceAll('DATABASE', 'postgres'), { cwd: '/', timeout: 60_000 });
      assert.deepEqual(await n2.query(rows), [{ array_agg: [1, 2, 3] }]);
      const again = await restore(n2, 'open');
      assert.equal(again.code, 4, again.err);
      const { findings } = JSON.parse((await n2.run(['check', '-D', n2.data, '--json'])).out);
      const found = findings.find(({ topic }: { topic: string }) => topic === 'restore');
      assert.match(`${found.level} ${found.text}`, /^warning a restored copy of .* is open in /);
      await backups.on(n2, 'backup');
      await closeCopy(n2);
      assert.match((await succeeds(restore(n2, 'close'))).out, /No copy is open/);
    }),
  );

  cluster.step(
    'a standby opens a time before the last backup and the failover, and is rebuilt meanwhile',
    () =>
      besideClient(async () => {
        const disk = freshFolder(folder, 'disk');
        const copy = await openCopy(n1, '--target-time', beforeFailover, '--copy-directory', disk);
        assert.deepEqual([copy.timeline, copy.warnings], [2, []]);
        assert.ok(Date.parse(copy.lastCommit) <= Date.parse(beforeFailover));
        const { mode, uid } = statSync(copy.directory);
        assert.deepEqual([mode & 0o777, uid], [0o700, statSync(n1.data).uid]);
        const shown = ['archive_mode', 'listen_addresses', 'shared_buffers', 'max_worker_processes'];
        assert.equal(
          read(copy, `select ${shown.map((name) => `current_setting('${name}')`)}`),
          'off||64MB|0',
        );
        assert.equal(read(copy, "select count(*) from pg_stat_activity where backend_type ~ 'logical'"), '0');
        assert.equal(read(copy, "select pg_read_file('/proc/self/oom_score_adj')::int"), '1000');
        assert.throws(() => read(copy, 'delete from t'), /read-only/);
        await rebuild(n1);
        await untilSynchronous(n2);
        assert.equal(read(copy, rows), '{1,2}');
        appendFileSync(join(copy.directory, 'dump.sql'), '');
        await closeCopy(n1);
        assert.deepEqual(readdirSync(copy.directory), ['dump.sql']);
        assert.doesNotMatch(readdirSync(backups.repository, { recursive: true }).join(), /\/00000003/);
      }),
  );

  cluster.step('a bad request leaves nothing behind', async () => {
    await failsToOpen(n2, ['--target-time', 'noon'], 2, /is not a time/);
    await failsToOpen(n2, ['--target-time', '2999-01-01 00:00Z'], 2, /in the future/);
    await failsToOpen(n2, ['--target-time', '2020-01-01 00:00Z'], 1, /backup set|before the backup/);
    await failsToOpen(n2, ['--from-backup', 'true'], 4, /has no %d/);
    await failsToOpen(
      n2,
      ['--from-backup', 'pgbackrest --delta --pg1-path=%d restore'],
      4,
      /could overwrite/,
    );
    await failsToOpen(n2, ['--set', 'archive_mode=on'], 2, /cannot be given/);
    await failsToOpen(n2, ['--copy-directory', join(n2.data, 'base')], 4, /lies in the node's/);
    await failsToOpen(n2, ['--copy-directory', join(folder, 'none')], 4, /not a directory/);
  });

  cluster.step(
    'init --from-backup before a failover ends its history there, and names what is lost',
    async () => {
      const command = `${backups.tool} --pg1-path=%d --type=time --target=%t restore`;
      const place = [
        '--host',
        '127.0.0.1',
        '--port',
        String(await freePort('127.0.0.1')),
        '--passfile',
        join(folder, 'r1.pgpass'),
      ];
      const { err } = await succeeds(
        r1.setUp('init', ...place, '--from-backup', command, '--target-time', beforeFailover),
      );
      assert.deepEqual(
        parseHistory(r1.text('pg_wal/00000003.history')).map(({ timeline }) => timeline),
        [1],
      );
      assert.match(err, /not carried over: .*priority 7 of n2/);
      assert.match(err, /not carried over: .*pgkeeper set/);
      await r1.remove();
    },
  );

  cluster.step(
    "tablespaces stay in the copy, whatever the WAL and pgBackRest's configuration say",
    async () => {
      // Two nodes on one host cannot have the same tablespace.
      await n1.switchOff();
      await succeeds(cluster.run(n2, 'del-node', 'n1'));
      const create = async (name: string): Promise<void> => {
        await n2.query(`create tablespace ${name} location '${freshFolder(folder, name)}'`);
        await n2.query(`create table ${name} tablespace ${name} as select 1 as g`);
      };
      await create('early');
      await backups.on(n2, 'backup');
      await delay(1100);
      await create('late');
      const time = await now(n2);
      await n2.query('update early set g = 2; update late set g = 2; checkpoint');
      const files = await n2.query("select pg_relation_filepath(unnest('{early,late}'::regclass[])) as path");
      const contents = (): Buffer[] => files.map(({ path }) => readFileSync(join(n2.data, path)));
      const before = contents();
      const spool = join(backups.repository, 'spool/archive/main/out');
      // An archive that was begun after the failover has no history file.
      await backups.shell(`mkdir -p ${spool} && rm ${backups.repository}/archive/main/*/*.history`);
      appendFileSync(
        join(folder, 'pgbackrest.conf'),
        `delta=y\nlink-all=y\ntablespace-map=early=${folder}/early\nlink-map=pg_wal=${n2.data}/pg_wal\n`,
      );
      const copy = await openCopy(n2, '--target-time', time);
      assert.equal(read(copy, 'select * from early, late'), '1|1');
      if (!whyNoUpgrade) {
        const check = await cluster.run(n2, 'upgrade', '--check', '--new-bin', target.binDirectory);
        assert.notEqual(check.code, 0);
        assert.match(check.out + check.err, /a\s+restored\s+copy/);
      }
      const { err } = await succeeds(n2.run(['uninstall', '-D', n2.data, '--yes']));
      assert.match(err, /pgkeeper restore close/);
      await closeCopy(n2);
      assert.deepEqual(contents(), before);
      assert.ok(existsSync(spool));
    },
  );
});
