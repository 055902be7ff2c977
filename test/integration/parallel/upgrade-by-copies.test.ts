/** `pgkeeper upgrade` when pg_upgrade fails, when standbys are copied, and when the archive is kept. */
import assert from 'node:assert/strict';
import { existsSync, lstatSync, readdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { makeFolder } from '../../../src/process/copy/kept-files.js';
import { until } from '../../../src/testbed/until.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { assertSafe } from '../../support/safety.js';
import { installation, SetupHost } from '../../support/setup-host.js';
import { psql } from '../../support/upgrade-advice.js';
import { target, UpgradeScene, whyNoUpgrade } from '../../support/upgrade-scene.js';

describe('a major upgrade by copies', { concurrency: false, skip: whyNoUpgrade }, () => {
  const scene = new UpgradeScene();
  const { n1, n2, n3, hosts } = scene;
  const replica = new SetupHost(scene.folder, 'r1');
  const [archive, cloned, wal] = ['archive', 'cloned', 'wal'].map((name) => join(scene.folder, name)) as [
    string,
    string,
    string,
  ];
  // As stanza-upgrade does, this gives the new version a place of its own in the archive.
  const prepare = `mv ${archive} ${archive}.old && mkdir ${archive} && echo 'WARN: no backup yet'`;
  const backups = async (): Promise<string> =>
    (await n1.query('select * from pgkeeper.backups order by 1')).map((r) => `${r.type} ${r.state}`).join();

  after(async () => {
    await replica.remove();
    await scene.remove();
  });

  scene.step(
    'the cluster has strict sync, an archive, a delayed replica, and WAL in another place',
    async () => {
      makeFolder(archive);
      await scene.begin(
        // Its worker must not run beside pg_upgrade.
        ...['--set', 'shared_preload_libraries=pg_prewarm'],
        ...['--set', 'pg_keeper.backup_command=true', '--set', 'pg_keeper.backup_every=366d'],
        '--set',
        'archive_mode=on',
        '--set',
        `archive_command=test ! -f ${archive}/%f && cp %p ${archive}/%f`,
      );
      await scene.complete();
      await succeeds(scene.join(replica, '--replica', '--delay', '1h'));
      replica.startWorker();
      await succeeds(
        scene.run(n1, 'set', 'pg_keeper.sync_mode=strict', `pg_keeper.clone_command=touch ${cloned}; false`),
      );
      await succeeds(scene.run(n1, 'stop', '--yes'));
      await until('n1 is gone', () => !existsSync(join(n1.data, 'postmaster.pid')));
      renameSync(join(n1.data, 'pg_wal'), wal);
      symlinkSync(wal, join(n1.data, 'pg_wal'));
      await succeeds(scene.run(n1, 'start', '-D', n1.data));
      await scene.untilSettled();
    },
  );

  scene.step('the old cluster returns when pg_upgrade fails after its checks', async () => {
    // No version can restore this option. The check cannot log in to its database, but pg_upgrade can.
    await n1.query('create database hidden template template0');
    await psql(
      n1,
      'hidden',
      `create table odd (); update pg_class set reloptions = '{no_such_option=1}' where relname = 'odd'`,
    );
    const [rules, before] = [join(n1.data, 'pg_hba.conf'), n1.text('pg_hba.conf')];
    writeFileSync(rules, `local hidden all reject\n${before}`);
    await n1.query('select pg_reload_conf()');
    await scene.forgetColumnVersions(n1);
    const { code, err } = await scene.upgrade(n2, '--yes', '--keep-archive', prepare);
    assert.equal(code, 1, err);
    assert.match(
      err,
      new RegExp(`runs PostgreSQL ${installation.major} again: pg_upgrade failed: .*no_such_option`),
    );
    assert.equal(await scene.untilSettled(), n1);
    writeFileSync(rules, before);
    await n1.query('select pg_reload_conf()');
    await n1.query('drop database hidden');
    await scene.assertNothingLost(n1);
  });

  scene.step(
    'every standby is copied, strict sync holds, and nothing is archived while its preparation fails',
    async () => {
      const command = scene.startUpgrade(n3, '--copy', '--keep-archive', 'echo not today; false');
      await scene.untilPhase(n1, 'committed', 'adopted', 'swapped');
      for (const host of [n2, n3]) await host.killWorker();
      const [segments, since] = [readdirSync(archive), performance.now()];
      await until('n1 leads alone', () => /starting PostgreSQL \d+.*\[commits-wait\]/s.test(n1.workerLog));
      assert.deepEqual(
        await n1.query('select jsonb_path_query_array(voters, $1) as names from pgkeeper.cluster_state', [
          '$[*] ? (@.kind == "node").name',
        ]),
        [{ names: ['n1'] }],
      );
      assertSafe(scene.writer.firstSince(since) === null, 'a commit was acknowledged without a standby');
      for (const host of [n2, n3]) host.startWorker();
      assert.equal(await command.ended, 1, command.out());
      assert.match(command.out(), /commits are on one server only/);
      assert.match(command.out(), /the replica r1 is delayed, so it is copied/);
      assert.match(
        command.out(),
        new RegExp(`runs PostgreSQL ${target.major}, but nothing is archived until.*not today`),
      );
      assert.deepEqual(readdirSync(archive), segments);
      assert.equal(await backups(), 'full done');
      assert.match(
        (await scene.run(n1, 'status')).out.replace(/\s+/g, ' '),
        /n1 has archive_mode on and no archive_command/,
      );
      await scene.untilSettled();
      await scene.assertNothingLost(n1);
    },
  );

  scene.step('a second run prepares the archive, and finishes', async () => {
    const result = JSON.parse((await succeeds(scene.upgrade(n2, '--json', '--keep-archive', prepare))).out);
    assert.deepEqual([result.state, result.linked, result.copied], ['upgraded', [], ['n2', 'n3', 'r1']]);
    assert.match(result.warnings.join('\n'), /on n1: the command of --keep-archive: WARN: no backup yet/);
    assert.match(readdirSync(archive).join(), /^00000001/);
    await until('the new version has a full backup', async () => (await backups()) === 'full done,full done');
    assert.deepEqual(
      await scene.majors(),
      hosts.map(() => target.major),
    );
    for (const host of [...hosts, replica])
      await until(`${host.name} archives again`, async () =>
        /cp %p/.test((await host.query('show archive_command'))[0].archive_command),
      );
    assert.deepEqual(await replica.query('show recovery_min_apply_delay'), [
      { recovery_min_apply_delay: '1h' },
    ]);
    assert.ok(lstatSync(join(n1.data, 'pg_wal')).isSymbolicLink());
    assert.ok(!existsSync(cloned), 'clone_command has run');
    await succeeds(scene.run(n1, 'switchover', 'n2'));
    await scene.assertNothingLost(await scene.untilSettled(n1));
    // The replica must replay the installation of amcheck.
    await replica.query('alter system set recovery_min_apply_delay = 0');
    await replica.query('select pg_reload_conf()');
    await scene.assertAmcheckPasses(replica);
  });
});
