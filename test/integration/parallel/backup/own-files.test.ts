/** `backup setup` with the user's own files of pgBackRest: S3 in conf.d, encryption in [main], a verbose log and a second repository. */
import assert from 'node:assert/strict';
import { appendFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { readNodeConfig, secretDigest } from '../../../../src/backup/setup/config-file.js';
import { cloneCommand } from '../../../../src/backup/setup/settings.js';
import { withSession } from '../../../../src/cluster/connection/session.js';
import { runShell } from '../../../../src/process/run-command.js';
import { repositoryObstacle } from '../../../../src/run/backup-repository.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { shellWord } from '../../../../src/text/shell-word.js';
import {
  createServer,
  etc,
  fails,
  fileOf,
  installPackages,
  startWorker,
  textOf,
  write,
} from '../../../support/backup-hosts.js';
import { type Outcome, program } from '../../../support/command-line.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { S3Server, whyNoS3Server } from '../../../support/s3-server.js';
import { SetupHost } from '../../../support/setup-host.js';

describe("backup setup with the user's files", {
  concurrency: false,
  skip: whyNoPgBackRest() || whyNoS3Server(),
}, () => {
  const cluster = new LoopbackCluster();
  const { n1, folder } = cluster;
  const restored = new SetupHost(folder, 'r1');
  const s3 = new S3Server(folder);
  const second = freshFolder(folder, 'second');
  const encryption = 'repo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=my passphrase\n';
  const setUp = (host: SetupHost, ...more: string[]): Promise<Outcome> =>
    host.run(['backup', 'setup', '-D', etc(host), ...more]);
  const untilRestartable = (host: SetupHost, login: string): Promise<unknown> =>
    until(
      'a restart is possible',
      async () => (await host.run(['restart', '--dry-run', '-d', login])).code === 0,
      90_000,
      1000,
    );

  before(() => s3.start());
  after(async () => {
    for (const host of [n1, restored]) await host.killWorker();
    await Promise.all([s3.stop(), restored.remove()]);
    await cluster.remove();
  });

  async function install(host: SetupHost): Promise<void> {
    await installPackages(cluster, host);
    const included = freshFolder(etc(host), 'conf.d');
    write(join(included, 's3.conf'), `[global]\n${s3.options('/by-hand')}`);
    appendFileSync(join(etc(host), 'environment'), `PGBACKREST_CONFIG_INCLUDE_PATH = '${included}'\n`);
    const server = `pg1-path=${host.data}\npg1-port=${cluster.portOf(host)}\npg1-socket-path=${folder}\n`;
    write(
      fileOf(host),
      `[global]\nlog-level-console=detail\nstart-fast=y\nrepo2-path=${second}\n[main]\n${server}${encryption}`,
    );
  }

  cluster.step('it needs no --repository, and keeps the files', async () => {
    await install(n1);
    await createServer(cluster, n1);
    await succeeds(cluster.init('-D', etc(n1), '--restart'));
    startWorker(n1);
    await untilRestartable(n1, cluster.conninfoOf(n1));
    const text = textOf(n1);
    await fails(
      setUp(n1, '--repository', 's3://backups/else'),
      4,
      /own settings.*s3:\/\/backups\/by-hand.*leave out --repository/s,
    );
    const { state, repository } = JSON.parse((await succeeds(setUp(n1, '--restart', '--json'))).out);
    assert.deepEqual([state, repository, textOf(n1)], ['on', 's3://backups/by-hand', text]);
    assert.ok(existsSync(join(second, 'archive/main/archive.info')));
    await succeeds(setUp(n1, '--repository', 's3://backups/by-hand/'));
    await n1.query('create table orders as select 1 as id');
    await succeeds(cluster.run(n1, 'backup', 'now'));
  });

  cluster.step("a node's server sends no secret of its files", async () => {
    const config = await withSession(cluster.conninfoOf(n1), ({ client }) =>
      readNodeConfig(client, join(etc(n1), 'postgresql.conf'), ['s3.conf']),
    );
    assert.equal(config.text, textOf(n1).replace('my passphrase', secretDigest('my passphrase')));
    assert.ok(
      config.added?.includes(
        `repo1-s3-key=${secretDigest(s3.key)}\nrepo1-s3-key-secret=${secretDigest(s3.secret)}\n`,
      ),
    );
  });

  cluster.step('a repository that cannot be decrypted is named', async () => {
    await n1.switchOff();
    await install(restored);
    const text = textOf(restored);
    const info = `pgbackrest --config=${fileOf(restored)} --config-include-path=${etc(restored)}/conf.d --stanza=main --repo=1 --output=json info`;
    for (const wrong of [text.replace('my passphrase', 'another'), text.replace(encryption, '')]) {
      write(fileOf(restored), wrong);
      await fails(setUp(restored), 4, /cannot be decrypted/);
      assert.match((await repositoryObstacle(info, restored.data)) ?? '', /cannot be decrypted/);
    }
    write(fileOf(restored), text);
  });

  cluster.step('after the loss of all hosts, only the line for the old archive writes there', async () => {
    const passfile = join(folder, 'new-pgpass');
    const node = ['-D', etc(restored), '--host', '127.0.0.1', '--passfile', passfile, '--json'];
    const { out } = await succeeds(restored.setUp('init', ...node, '--from-backup', cloneCommand));
    startWorker(restored);
    const login = `host=127.0.0.1 port=${cluster.portOf(restored)} dbname=postgres user=pgkeeper passfile=${passfile}`;
    await untilRestartable(restored, login);
    const [{ command, reuseCommand }] = JSON.parse(out).turnedOff;
    const paste = async (line: string): Promise<string> => {
      const pgkeeper = `pgkeeper() { ${shellWord(process.execPath)} ${shellWord(program)} "$@"; }`;
      return (await runShell(`${pgkeeper}\n${line}`, { timeoutMs: 180_000 })).output;
    };
    assert.match(await paste(command), /has WAL or backups/);
    // A test copy that has changed only the first repository would still write into the second.
    const text = textOf(restored);
    write(fileOf(restored), `${text}repo1-path=/staging\n`);
    assert.match(await paste(command), /has WAL or backups/);
    write(fileOf(restored), text);
    assert.match(await paste(reuseCommand), /Archiving and backups are on/);
    await succeeds(restored.run(['backup', 'now', '-d', login]));
  });
});
