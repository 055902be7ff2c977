/** `pgkeeper upgrade` of a cluster that pgBackRest backs up: nobody is paged, and clone_command needs no manual step. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { retentionName } from '../../../src/process/archive/records.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { shortUpkeep } from '../../support/command-line.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { PgBackRest } from '../../support/pgbackrest.js';
import { SetupHost } from '../../support/setup-host.js';
import { target, UpgradeScene, whyNoUpgrade } from '../../support/upgrade-scene.js';

describe('the backups across a major upgrade', { concurrency: false, skip: whyNoUpgrade }, () => {
  const scene = new UpgradeScene();
  const { n1 } = scene;
  const replica = new SetupHost(scene.folder, 'r1');
  // It has the newer version, and takes the master's path of the module.
  replica.findsGate = false;
  const backups = new PgBackRest(scene);
  const files = freshFolder(scene.folder, 'files');
  const [pages, hold] = [join(files, 'pages'), join(files, 'hold')];
  // This release supports both versions.
  const tool = `${files}/${backups.tool}`;
  const nodeAt = (data: string): string =>
    `--pg1-path=${data} --pg1-port="$(sed -n 4p ${data}/postmaster.pid)" --pg1-socket-path="$(sed -n 5p ${data}/postmaster.pid)"`;
  const cloneCommand = `${tool} --pg1-path=%d restore`;
  const untilRow = (sql: string) => until(sql, async () => (await n1.query(sql))[0], 120_000, 500);

  const archiveOf = (id: number): string =>
    readdirSync(join(backups.repository, 'archive/main')).find((name) => name.endsWith(`-${id}`)) ?? '';

  after(async () => {
    await replica.remove();
    await scene.remove();
  });

  scene.step('the cluster has a backup and a pager', async () => {
    symlinkSync(
      execFileSync('which', ['pgbackrest-13'], { encoding: 'utf8' }).trim(),
      join(files, 'pgbackrest'),
    );
    for (const host of scene.hosts)
      host.workerEnvironment = {
        PGKEEPER_TEST_PERIODS: `${shortUpkeep.PGKEEPER_TEST_PERIODS},archive-comparison=5000`,
      };
    await scene.begin(
      '--set',
      'archive_mode=on',
      '--set',
      `archive_command=${tool} --pg1-path="$PWD" archive-push %p`,
    );
    await backups.shell(`${tool} ${nodeAt(n1.data)} stanza-create`);
    await scene.complete();
    const settings = [
      `backup_command=while [ -e ${hold} ]; do sleep 0.1; done; ${tool} ${nodeAt('%d')} --type=%v backup`,
      `clone_command=${cloneCommand}`,
      'backup_every=366d',
      'event_mode=pager',
      `event_command=echo "$PGKEEPER_EVENT: $PGKEEPER_SENTENCE" >> ${pages}`,
    ];
    await succeeds(scene.run(n1, 'set', ...settings.map((one) => `pg_keeper.${one}`)));
    await untilRow("select from pgkeeper.backups where state = 'done'");
    writeFileSync(
      join(backups.repository, 'archive/main', archiveOf(1), retentionName),
      'repo1-retention-full=9\n',
    );
  });

  scene.step('clone_command stays, and is left out until the new version has a backup', async () => {
    writeFileSync(hold, '');
    await scene.forgetColumnVersions(n1);
    const prepare = `${tool} ${nodeAt(n1.data)} stanza-upgrade`;
    const { out, err } = await succeeds(scene.upgrade(n1, '--yes', '--keep-archive', prepare));
    assert.doesNotMatch(out + err, /switched off/);
    await scene.untilSettled();
    for (const host of scene.hosts)
      assert.deepEqual(await host.query("select current_setting('pg_keeper.clone_command') as command"), [
        { command: cloneCommand },
      ]);
    const joined = await succeeds(scene.join(replica, '--replica', '--bin-directory', target.binDirectory));
    assert.match((joined.out + joined.err).replace(/\s+/g, ' '), /no backup of this version/);
    replica.startWorker();
  });

  scene.step('the backup and a restore test follow, and nobody is paged', async () => {
    rmSync(hold);
    await untilRow("select from pgkeeper.backups where state = 'done' offset 1");
    await succeeds(scene.run(n1, 'set', 'pg_keeper.restore_test_every=7d'));
    await untilRow("select from pgkeeper.restore_tests where state = 'passed'");
    assert.ok(
      readdirSync(join(backups.repository, `archive/main/${target.major}-2`)).includes('00000001.pgkeeper'),
    );
    await until(
      'the retention is carried over',
      () =>
        /full=9/.test(readFileOrEmpty(join(backups.repository, 'archive/main', archiveOf(2), retentionName))),
      60_000,
    );
    assert.equal(readFileOrEmpty(pages), '');
    assert.deepEqual(
      await n1.query("select sentence from pgkeeper.events where code in ('cluster-whole', 'archive-gap')"),
      [],
    );
  });
});
