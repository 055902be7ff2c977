/** `init --from-backup --repository` on a new host: as a staging copy, and in the old cluster's place. */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { archiveCommand, backupSettings } from '../../../../src/backup/setup/settings.js';
import { nodesName } from '../../../../src/process/archive/records.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import {
  createServer,
  etc,
  fails,
  installPackages,
  packageFile,
  startWorker,
  textOf,
} from '../../../support/backup-hosts.js';
import type { Outcome } from '../../../support/command-line.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { installation, SetupHost } from '../../../support/setup-host.js';

describe('a restore on a new host', { concurrency: false, skip: whyNoPgBackRest() ?? false }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const [staging, heir] = [new SetupHost(folder, 's1'), new SetupHost(folder, 'r1')];
  const repository = freshFolder(folder, 'backups');
  const alert = `echo "$PGKEEPER_EVENT" >> ${folder}/pages`;
  const ownOptions = (host: SetupHost): readonly string[] => [
    ...['-D', etc(host), '--name', host.name, '--host', '127.0.0.1', '--no-service'],
    ...['--bin-directory', installation.binDirectory],
  ];
  const passfileOf = ({ name }: SetupHost): string => join(folder, 'secret', `${name}.pgpass`);
  const restore = (host: SetupHost, ...more: readonly string[]): Promise<Outcome> =>
    host.run([
      ...['init', ...ownOptions(host), '--passfile', passfileOf(host), '--from-backup', '--force'],
      ...['--repository', repository, ...more],
    ]);
  const takeOver = (...more: readonly string[]): Promise<Outcome> =>
    restore(heir, '--reuse-repository', ...more);
  const settingOf = async (host: SetupHost, name: string): Promise<string> =>
    (await host.query('select current_setting($1, true) as value', [name]))[0].value;
  /** A folder's time also shows a file that came and went. */
  const repositoryTimes = (): readonly string[] =>
    ['', ...readdirSync(repository, { recursive: true, encoding: 'utf8' })].map(
      (path) => `${path} ${statSync(join(repository, path)).mtimeMs}`,
    );
  let untouched: readonly string[] = [];

  after(async () => {
    await Promise.all([staging.remove(), heir.remove()]);
    await cluster.remove();
  });

  cluster.step('a cluster has a backup', async () => {
    for (const host of [n1, n2, staging, heir]) await installPackages(cluster, host);
    await createServer(cluster, n1);
    const settings = [`event_command=${alert}`, 'event_mode=pager'].flatMap((one) => [
      '--set',
      `pg_keeper.${one}`,
    ]);
    const first = ['--passfile', passfileOf(n1), '--restart', '--async', '--repository', repository];
    await succeeds(n1.run(['init', ...ownOptions(n1), ...first, ...settings]));
    startWorker(n1);
    const isDone = `select from pgkeeper.backups where state = 'done'`;
    await until('the backup is done', async () => (await n1.query(isDone))[0], 90_000, 500);
  });

  cluster.step('stop warns while the master cannot archive', async () => {
    const login = `host=127.0.0.1 port=${cluster.portOf(n1)} dbname=postgres user=pgkeeper passfile=${passfileOf(n1)}`;
    const warnsAfter = async (mode: number, order: string): Promise<boolean> => {
      chmodSync(join(repository, 'archive'), mode);
      await n1.query(`select pg_create_restore_point('test'), pg_switch_wal()`);
      const sql = `select from pg_stat_archiver where last_failed_time ${order} last_archived_time`;
      await until('the archiver has tried', async () => (await n1.query(sql))[0], 30_000);
      return /cannot archive/.test((await succeeds(n1.run(['stop', '--dry-run', '-d', login]))).err);
    };
    assert.deepEqual([await warnsAfter(0, '>'), await warnsAfter(0o750, '<')], [true, false]);
  });

  cluster.step('a node joins after the backup', async () => {
    const from = ['--from', `127.0.0.1:${cluster.portOf(n1)}`, '--password-file', passfileOf(n1)];
    await succeeds(n2.run(['join', ...ownOptions(n2), ...from, '--clone-command', '']));
    await n1.query(`insert into pgkeeper.settings (name, value, set_at, set_by)
      values ('pg_keeper.fencing_command', 'true', now(), 'test')`);
    await n1.query('create table t as select 1 as v');
  });

  cluster.step(
    'a running node is found before the restore, also one that joined after the backup',
    async () => {
      const listed = (): string =>
        readdirSync(join(repository, 'archive'), { recursive: true, encoding: 'utf8' })
          .flatMap((path) =>
            path.endsWith(nodesName) ? readFileSync(join(repository, 'archive', path), 'utf8') : [],
          )
          .join();
      await until('the archive lists n2', () => listed().includes('"n2"'), 60_000);
      await fails(takeOver(), 4, /an old node answers.*n1 at 127.0.0.1:\d+: its server runs/s);
      assert.ok(!existsSync(join(heir.data, 'PG_VERSION')));
      await n1.killWorker();
      await n1.pgCtl('stop');
      await fails(takeOver(), 4, /^(?!.*restoring the backup).*an old node answers.*n2 at/s);
      // A master of 0.9.0 kept no such list in the archive.
      const all = readdirSync(join(repository, 'archive'), { recursive: true, encoding: 'utf8' });
      rmSync(join(repository, 'archive', all.find((path) => path.endsWith(nodesName)) ?? assert.fail()));
      untouched = repositoryTimes();
    },
  );

  cluster.step('bad input changes nothing', async () => {
    const empty = freshFolder(folder, 'empty');
    await fails(restore(staging, '--repository', empty), 4, /has no backup in the stanza main/);
    await fails(restore(staging, '--set', `archive_command=${archiveCommand}`), 2, /would write to/);
    await fails(restore(staging, '--pooler'), 2, /--no-service/);
    await succeeds(restore(staging, '--dry-run'));
    assert.deepEqual(
      [textOf(staging), readdirSync(empty), existsSync(staging.data)],
      [packageFile, [], false],
    );
  });

  cluster.step('a staging copy only reads, and has neither host_setup nor alerts', async () => {
    await succeeds(restore(staging));
    assert.deepEqual(await staging.query('table t'), [{ v: 1 }]);
    for (const name of ['host_setup', 'event_command', 'backup_command'])
      assert.equal(await settingOf(staging, `pg_keeper.${name}`), '', name);
    assert.deepEqual(await staging.query(`select from pgkeeper.settings where name ~ 'host_setup'`), []);
    await staging.pgCtl('stop');
    assert.deepEqual(repositoryTimes(), untouched);
  });

  cluster.step('the later node is found after the restore, also without the old password', async () => {
    await fails(takeOver(), 4, /restoring the backup.*an old node answers.*n2 at \S+: its server runs/s);
    rmSync(passfileOf(n1));
    const said = await fails(takeOver(), 4, /n2 at \S+: a server runs there, and may be that node/);
    assert.doesNotMatch(said, /restoring the backup/);
    assert.deepEqual(repositoryTimes(), untouched);
  });

  cluster.step('an unused server at that address is no old node, and the run continues', async () => {
    await n2.remove();
    rmSync(n2.data, { recursive: true });
    rmSync(etc(n2), { recursive: true });
    await installPackages(cluster, n2);
    await createServer(cluster, n2);
    const { out, err } = await succeeds(takeOver('--json'));
    assert.doesNotMatch(err, /restoring the backup|warning/);
    const { turnedOff, timeline } = JSON.parse(out);
    assert.deepEqual(
      turnedOff.flatMap(({ settings }: { settings: string[] }) => settings),
      ['pg_keeper.fencing_command'],
    );
    startWorker(heir);
    const isDone = `select from pgkeeper.backups where state = 'done'`;
    await until('a new backup is done', async () => (await heir.query(isDone))[0], 90_000, 500);
    const expected = {
      ...backupSettings,
      archive_mode: 'on',
      'pg_keeper.event_command': alert,
      'pg_keeper.event_mode': 'pager',
      'pg_keeper.host_setup': 'backups',
      'pg_keeper.fencing_command': '',
    };
    for (const [name, value] of Object.entries(expected))
      assert.equal(await settingOf(heir, name), value, name);
    assert.ok(repositoryTimes().some((line) => line.includes(`0000000${timeline}.history`)));
    assert.match(textOf(heir), /repo1-retention-full=14/);
  });
});
