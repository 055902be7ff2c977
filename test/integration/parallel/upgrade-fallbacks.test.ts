/** `pgkeeper upgrade` when the links are unsafe, and when the copy that must replace them is in trouble. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { withClient } from '../../../src/postgres/client/connect.js';
import { makeFolder } from '../../../src/process/copy/kept-files.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { until } from '../../../src/testbed/until.js';
import { workFolderOf } from '../../../src/upgrade/host/folders.js';
import { privatePort } from '../../../src/upgrade/host/private-server.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { installation, type SetupHost } from '../../support/setup-host.js';
import { target, UpgradeScene, whyNoUpgrade } from '../../support/upgrade-scene.js';

describe('a major upgrade that falls back to copies', { concurrency: false, skip: whyNoUpgrade }, () => {
  const scene = new UpgradeScene();
  const { n1, n2, n3, hosts } = scene;
  const spaceOf = ({ name }: SetupHost): string => join(scene.folder, `space-${name}`);
  const walOf = ({ name }: SetupHost): string => join(scene.folder, `wal-${name}`);
  const lostOnMaster = join(walOf(n1), 'lost+found');
  const unreadable = join(n1.data, 'unreadable');
  const versionsIn = (host: SetupHost) =>
    readdirSync(spaceOf(host)).map((name) => Number(name.split('_')[1]));

  after(async () => {
    if (existsSync(lostOnMaster)) chmodSync(lostOnMaster, 0o700);
    await scene.remove();
  });

  /** Does what a library of a role or a database could do when pg_upgrade logs in to the old server. */
  async function writeDuringPgUpgrade(): Promise<void> {
    const sql = `insert into public.spaced select max(id) + 1 from public.spaced
      having current_setting('server_version_num')::int / 10000 = ${installation.major}`;
    const write = async () => {
      const host = readFileOrEmpty(join(workFolderOf(n1.data), 'socket-folder'));
      if (host === '') return null;
      const conninfo = `host=${host} port=${privatePort} user=${ownerFor(n1.data).name} dbname=postgres`;
      const options = { applicationName: 'test', connectTimeoutMs: 10_000 };
      return withClient(conninfo, options, (client) => client.query(sql)).catch(() => null);
    };
    const { rowCount } = await until("pg_upgrade's first server runs", write, 180_000, 10);
    assert.equal(rowCount, 1, 'the old server had stopped already');
  }

  scene.step('the cluster has group access, a tablespace, and WAL on disks with lost+found', async () => {
    makeFolder(spaceOf(n1));
    await scene.begin();
    await n1.query(`create tablespace far location '${spaceOf(n1)}'`);
    await n1.query('create table spaced (id int primary key) tablespace far');
    await n1.query('insert into spaced select generate_series(1, 5000)');
    await scene.complete((host) => ['--tablespace-mapping', `${spaceOf(n1)}=${spaceOf(host)}`]);
    await scene.forgetColumnVersions(n1);
    await succeeds(scene.run(n1, 'stop', '--yes'));
    for (const host of hosts)
      await until(`${host.name} is gone`, () => !existsSync(join(host.data, 'postmaster.pid')));
    for (const host of [n1, n2]) {
      renameSync(join(host.data, 'pg_wal'), walOf(host));
      symlinkSync(walOf(host), join(host.data, 'pg_wal'));
    }
    execFileSync('chmod', ['-R', 'g+rX', n1.data, walOf(n1), spaceOf(n1)]);
    for (const host of [n1, n2]) mkdirSync(join(walOf(host), 'lost+found'));
    // This stops a walk through the folder also when the worker is root.
    symlinkSync('nowhere', join(lostOnMaster, '#12'));
    for (const host of [n1, n2]) chmodSync(join(walOf(host), 'lost+found'), 0);
    await succeeds(scene.run(n1, 'start', '-D', n1.data));
    await scene.untilSettled();
  });

  scene.step('--check refuses what would break a copy, also with links, and its advice helps', async () => {
    const [lost, leftover] = [join(n1.data, 'lost+found'), join(spaceOf(n3), 'PG_9.6_201608131')];
    mkdirSync(lost, { mode: 0 });
    makeFolder(leftover);
    const refusal = await scene.upgrade(n2, '--check', '--json');
    assert.equal(refusal.code, 4, refusal.out + refusal.err);
    const problems = JSON.parse(refusal.out).problems.join('\n');
    assert.match(problems, /on n1: the server's user may not read \S+n1\/lost\+found.*can be removed/);
    assert.match(problems, /on n3: .*holds PG_9.6_201608131 too.*move it away/);
    for (const folder of [lost, leftover]) rmdirSync(folder);
    const { warnings } = JSON.parse((await succeeds(scene.upgrade(n2, '--check', '--copy', '--json'))).out);
    // There is room for both, so the old data stay during the copy.
    assert.doesNotMatch(warnings.join('\n'), /is emptied before its copy begins/);
    assert.ok(existsSync(join(walOf(n2), 'lost+found')), 'the check has removed a folder');
  });

  scene.step('the old cluster returns if a copy is needed, and the master cannot be read', async () => {
    const upgrading = scene.upgrade(n2, '--yes');
    await writeDuringPgUpgrade();
    writeFileSync(unreadable, 'x', { mode: 0 });
    const { code, err } = await upgrading;
    assert.equal(code, 1, err);
    assert.match(err, /again: n[23] must be copied, but on the master the server's user may not read/);
    rmSync(unreadable);
    await scene.assertNothingLost(await scene.untilSettled());
  });

  scene.step(
    'a write during pg_upgrade has the standbys copied, and they wait with their old data',
    async () => {
      const command = scene.startUpgrade(n2);
      await writeDuringPgUpgrade();
      await scene.untilPhase(n1, 'committed', 'adopted', 'swapped');
      writeFileSync(unreadable, 'x', { mode: 0 });
      for (const host of [n2, n3]) {
        const failure = new RegExp(`on ${host.name}: a step of the upgrade failed.*unreadable`);
        await until(
          `the command shows the error of ${host.name}`,
          () => failure.test(command.out()),
          120_000,
        );
        assert.deepEqual(versionsIn(host), [installation.major]);
        assert.ok(existsSync(join(workFolderOf(host.data), 'old', 'global', 'pg_control')));
      }
      rmSync(unreadable);
      assert.equal(await command.ended, 0, command.out());
      assert.match(
        command.out(),
        /warning: on n1: n2 is copied, and not linked: something has written to the master's file/,
      );
      await scene.assertNothingLost(await scene.untilSettled());
      for (const host of hosts)
        assert.deepEqual(await host.query('select max(id) from spaced'), [{ max: 5002 }]);
    },
  );

  scene.step('the old files go after the lease, and the group can read the new ones', async () => {
    for (const host of hosts)
      await until(`${host.name} has no old files`, () => !readdirSync(host.data).join().includes('upgrade'));
    assert.deepEqual(hosts.map(versionsIn), [[target.major], [target.major], [target.major]]);
    const log = n1.workerLog.slice(n1.workerLog.lastIndexOf('upgrade: starting PostgreSQL'));
    assert.match(log, /\[(lease-kept|master-ready)\].*removing the files of PostgreSQL/s);
    const paths = readdirSync(join(n1.data, 'pg_wal'))
      .filter((name) => name !== 'lost+found')
      .map((name) => join('pg_wal', name));
    const isClosed = (path: string) => (statSync(join(n1.data, path)).mode & 0o040) === 0;
    assert.deepEqual(
      [...paths, 'base', 'global/pg_control', 'PG_VERSION', 'postmaster.opts'].filter(isClosed),
      [],
    );
    await scene.assertAmcheckPasses();
  });
});
