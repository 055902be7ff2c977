/** A bucket that the last release has set up and written, with a passphrase that has quotes and a comment. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { archiveCommand } from '../../../../src/backup/setup/settings.js';
import { ownerFor } from '../../../../src/host/machine/owner.js';
import { until } from '../../../../src/testbed/until.js';
import {
  createServer,
  etc,
  fails,
  installPackages,
  startWorker,
  textOf,
} from '../../../support/backup-hosts.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { pgBackRestRelease, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { ReleasedProgram } from '../../../support/released-program.js';
import { S3Server, whyNoS3Server } from '../../../support/s3-server.js';
import { installation, SetupHost } from '../../../support/setup-host.js';

const whyNot =
  whyNoPgBackRest() || whyNoS3Server() || (pgBackRestRelease() >= 60 && '0.9.0 cannot set up S3 with it');
const released = whyNot ? null : ReleasedProgram.build('0.9.0');

describe('a repository of 0.9.0', {
  concurrency: false,
  skip: whyNot || (!released && 'no git history'),
}, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const restored = new SetupHost(folder, 'r1');
  const s3 = new S3Server(folder);
  const passphrase = '"abc"  # in the safe';
  const passfile = join(folder, 'secret', 'pgpass');
  const logins = (host: SetupHost): string[] => [
    '-d',
    `host=127.0.0.1 port=${cluster.portOf(host)} dbname=postgres user=pgkeeper passfile=${passfile}`,
  ];

  before(() => s3.start());
  after(async () => {
    for (const host of [...cluster.hosts, restored]) await host.killWorker();
    await s3.stop();
    await restored.remove();
    await cluster.remove();
    released?.end();
  });

  function secrets(value = passphrase): string[] {
    const path = join(folder, 'secrets');
    writeFileSync(
      path,
      `repo1-s3-key=${s3.key}\nrepo1-s3-key-secret=${s3.secret}\nrepo1-cipher-pass=${value}\n`,
    );
    return ['--secrets-file', path, '--s3-ca-file', s3.caFile];
  }

  const argsOf = (host: SetupHost): string[] => [
    ...['-D', etc(host), '--name', host.name, '--host', '127.0.0.1', '--passfile', passfile, '--no-service'],
    ...['--bin-directory', installation.binDirectory],
    ...['--repository', `s3://${s3.bucket}/shop`, '--s3-endpoint', s3.endpoint, '--s3-region', s3.region],
  ];

  const untilMaster = (host: SetupHost): Promise<unknown> =>
    until(
      `${host.name} is master`,
      async () => (await host.run(['role', '--is', 'master', ...logins(host)])).code === 0,
      60_000,
      500,
    );

  const untilBackups = (host: SetupHost, count: number): Promise<unknown> =>
    until(
      `backup ${count} has ended`,
      async () => (await host.query("select from pgkeeper.backups where state = 'done'")).length >= count,
      120_000,
      300,
    );

  cluster.step('0.9.0 sets it up, and takes a backup', async () => {
    for (const host of [n1, n2, restored]) await installPackages(cluster, host);
    await createServer(cluster, n1);
    await n1.query('create table orders as select 1 as id');
    const set = ['--set', 'pg_keeper.restore_test_every=off'];
    await succeeds(n1.run(['init', ...argsOf(n1), ...secrets(), ...set, '--restart'], {}, released?.path));
    startWorker(n1, released?.path);
    await untilBackups(n1, 1);
  });

  cluster.step('this release keeps the file, adds a backup, and says what the passphrase is', async () => {
    const text = textOf(n1);
    await n1.killWorker();
    const rules = readFileSync(join(etc(n1), 'pg_hba.conf'), 'utf8');
    const useRules = async (text: string): Promise<void> => {
      writeFileSync(join(etc(n1), 'pg_hba.conf'), text);
      await n1.query('select pg_reload_conf(), pg_sleep(0.5)');
    };
    await useRules(`local all all trust\n${rules}`);
    const superuser = `host=${folder} port=${cluster.portOf(n1)} user=${ownerFor(n1.data).name} dbname=postgres`;
    await succeeds(n1.run(['migrate', '-d', superuser]));
    await useRules(rules);
    startWorker(n1);
    await untilMaster(n1);
    await succeeds(n1.run(['backup', 'setup', '-D', etc(n1)]));
    assert.equal(textOf(n1), text);
    await n1.query('insert into orders values (2)');
    await succeeds(n1.run(['backup', 'now', ...logins(n1)]));
    const { out } = await n1.run(['check', ...logins(n1)]);
    assert.match(out.replaceAll(/\s+/g, ' '), /ADVICE n1: repo1-cipher-pass in \S+ has a comment/);
    assert.doesNotMatch(out, /in the safe/);
  });

  cluster.step('check and backup list say what a script in archive_command turns off', async () => {
    const set = (...args: string[]) => succeeds(n1.run(['set', ...args, ...logins(n1)]));
    const says = async (...args: string[]) =>
      (await n1.run([...args, ...logins(n1)])).out.replaceAll(/\s+/g, ' ');
    await set(`archive_command=sh -c '${archiveCommand}'`);
    assert.match(await says('check'), /WARNING n1: pgkeeper finds no call of pgBackRest .* filling gaps/);
    assert.match(await says('backup', 'list'), /These protections are off: .* filling gaps/);
    const script = join(folder, 'push.sh');
    writeFileSync(script, `exec ${archiveCommand.replace('%p', '"$1"')}`);
    await set(`archive_command=sh ${script} %p`);
    assert.match(await says('check'), /WARNING n1: pgBackRest refuses to take a backup/);
    await set('--reset', 'archive_command');
  });

  cluster.step('a host joins from the backup, and archives as the master does', async () => {
    const { err } = await succeeds(cluster.join(n2, '-D', etc(n2), ...secrets()));
    assert.match(err, /with clone_command/);
    const shared = (host: SetupHost) => textOf(host).split(/\[\w+\]/)[1];
    assert.equal(shared(n2), shared(n1));
  });

  cluster.step(
    'after the loss of all hosts, it restores, and takes backups with the new options',
    async () => {
      for (const host of [n1, n2]) await host.switchOff();
      const recover = (value?: string) =>
        restored.run(['init', '--from-backup', '--reuse-repository', ...argsOf(restored), ...secrets(value)]);
      await fails(recover('abc'), 4, /cannot be decrypted.*quotes/s);
      await succeeds(recover());
      assert.deepEqual(await restored.query('table orders order by id'), [{ id: 1 }, { id: 2 }]);
      assert.match(textOf(restored), /retention-full=14\n.*compress-type=zst/s);
      startWorker(restored);
      await untilMaster(restored);
      await succeeds(restored.run(['backup', 'now', '--full', ...logins(restored)]));
      await restored.query('insert into orders values (3)');
      await succeeds(restored.run(['restore', 'test', '-D', etc(restored)]));
    },
  );
});
