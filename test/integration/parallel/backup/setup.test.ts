/**
 * `pgkeeper backup setup` with real pgBackRest, from the first host to a replaced one, and after the loss of all.
 * Each host has a configuration folder as on Debian. Its file `environment` gives pgBackRest a file in that folder.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  appendFileSync,
  chownSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { archiveCommand, cloneCommand } from '../../../../src/backup/setup/settings.js';
import { since } from '../../../../src/core/formats/postgres-versions.js';
import { runProgram } from '../../../../src/process/run-command.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import {
  etc,
  fails,
  fileOf,
  installPackages,
  packageFile,
  startWorker,
  textOf,
  write,
} from '../../../support/backup-hosts.js';
import { environment, type Outcome, program } from '../../../support/command-line.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { installation, SetupHost } from '../../../support/setup-host.js';

describe('backup setup', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3, folder } = cluster;
  const restored = new SetupHost(folder, 'r1');
  const { uid } = statSync(folder);
  const isRoot = process.getuid?.() === 0;
  const repository = join(folder, "it's 100%d backups");
  const argsOf = (host: SetupHost): string[] => [
    'backup',
    'setup',
    '--repository',
    repository,
    '-D',
    etc(host),
  ];
  const setUp = (host: SetupHost, ...more: string[]): Promise<Outcome> =>
    host.run([...argsOf(host), ...more]);
  const reportOf = async (outcome: Promise<Outcome>) => JSON.parse((await succeeds(outcome)).out);
  const show = async (host: SetupHost, name: string) => (await host.query(`show ${name}`))[0][name];
  let master = n1;

  after(async () => {
    for (const host of [...cluster.hosts, restored]) await host.killWorker();
    await restored.remove();
    await cluster.remove();
  });

  async function postgres(name: string, ...args: string[]): Promise<void> {
    const options = { timeoutMs: 60_000, asOwnerOf: folder };
    const { ok, output } = await runProgram(join(installation.binDirectory, name), args, options);
    assert.ok(ok, output);
  }

  const install = (host: SetupHost): Promise<void> => installPackages(cluster, host);

  /** Runs the program in a mount namespace of its own, where `source` stands in for `target`. */
  async function withMount(source: string, target: string, args: readonly string[]): Promise<Outcome> {
    const script = 'mount --bind "$1" "$2" && shift 2 && exec "$@"';
    const all = ['-m', 'sh', '-c', script, 'sh', source, target, process.execPath, program, ...args];
    const { status, stdout, stderr } = spawnSync('unshare', all, { env: environment(), encoding: 'utf8' });
    return { code: status, out: stdout, err: stderr };
  }

  async function joinMaster(host: SetupHost): Promise<Outcome> {
    const from = ['--from', `127.0.0.1:${cluster.portOf(master)}`];
    const outcome = await succeeds(cluster.join(host, '-D', etc(host), ...from));
    startWorker(host);
    return outcome;
  }

  async function replace(host: SetupHost): Promise<void> {
    await host.switchOff();
    for (const path of [host.data, etc(host)]) rmSync(path, { recursive: true });
    await install(host);
    await until('it has gone', async () => (await master.query('table pg_stat_replication')).length === 1);
  }

  const untilRestartable = (): Promise<unknown> =>
    until(
      'a restart is possible',
      async () => (await cluster.run(master, 'restart', '--dry-run')).code === 0,
      90_000,
      1000,
    );

  test("without -D, it finds Debian's server, and the file that pgBackRest reads", {
    skip: !isRoot,
  }, async () => {
    const [fake, mount] = [join(folder, 'etc'), freshFolder(folder, 'mount')];
    mkdirSync(join(fake, 'postgresql/17/main'), { recursive: true });
    for (const name of ['passwd', 'group', 'ld.so.cache']) cpSync(`/etc/${name}`, join(fake, name));
    writeFileSync(join(fake, 'postgresql/17/main/postgresql.conf'), `data_directory = '${folder}/main'\n`);
    const [packaged, preferred] = [join(fake, 'pgbackrest.conf'), join(fake, 'pgbackrest/pgbackrest.conf')];
    write(packaged, packageFile);
    chownSync(packaged, uid, 0);
    const run = (): Promise<Outcome> => withMount(fake, '/etc', ['backup', 'setup', '--repository', mount]);
    writeFileSync(join(fake, 'fstab'), `nas:/backups ${mount} nfs defaults\n`);
    await fails(run(), 4, /nothing is mounted on/);
    rmSync(join(fake, 'fstab'));
    await succeeds(run());
    const written = readFileSync(packaged, 'utf8');
    assert.ok(written.endsWith(`[main]\npg1-path=${folder}/main\n`), written);
    assert.equal(statSync(packaged).uid, uid);
    mkdirSync(join(fake, 'pgbackrest'));
    writeFileSync(preferred, '');
    await succeeds(run());
    assert.equal(readFileSync(preferred, 'utf8'), written);
    // The server's user may have written this path.
    const ofRoot = join(fake, 'empty.d');
    mkdirSync(ofRoot);
    writeFileSync(preferred, written.replace(mount, ofRoot));
    await fails(withMount(fake, '/etc', ['backup', 'setup']), 4, /add --repository/);
    assert.equal(statSync(ofRoot).uid, 0);
  });

  cluster.step('init turns checksums on in an unused server, and in no other', async () => {
    for (const host of cluster.hosts) await install(host);
    const off = installation.major >= since.checksumsByDefault ? ['--no-data-checksums'] : [];
    await postgres('initdb', '-D', n1.data, '-N', ...off);
    await postgres('pg_ctl', 'start', '-D', etc(n1), '-l', `${n1.data}.server`);
    const plan = async (...more: string[]): Promise<string> =>
      (await reportOf(cluster.init('-D', etc(n1), '--dry-run', '--json', ...more))).plan.join('\n');
    assert.doesNotMatch(await plan(), /restart the server/);
    await n1.query('create schema used');
    assert.doesNotMatch(await plan('--restart'), /data_checksums/);
    await n1.query('drop schema used');
    await succeeds(cluster.init('-D', etc(n1), '--restart'));
    startWorker(n1);
    for (const host of [n2, n3]) assert.doesNotMatch((await joinMaster(host)).err, /still lacks|not known/);
    for (const host of cluster.hosts) assert.equal(await show(host, 'data_checksums'), 'on');
    await cluster.untilWhole();
  });

  cluster.step('the first hosts get the file, and name the others', async () => {
    await fails(setUp(n1), 4, /is not a directory/);
    mkdirSync(repository);
    const variables = join(etc(n1), 'environment');
    const usual = readFileSync(variables, 'utf8');
    // Only the last check reads that option.
    write(variables, `${usual}PGBACKREST_SORT = 'wrong'\n`);
    await fails(setUp(n1), 1, /rolling back the changes on this host.*'wrong' is not allowed/s);
    write(variables, usual);
    const planned = await reportOf(setUp(n1, '--dry-run', '--json'));
    assert.deepEqual([textOf(n1), statSync(repository).uid], [packageFile, process.getuid?.()]);
    const report = await reportOf(setUp(n1, '--restart', '--json'));
    assert.deepEqual([report.state, report.waitingFor], ['waiting', ['n2', 'n3']]);
    assert.deepEqual(report.changes, planned.changes);
    assert.deepEqual(report.changes.at(-1), { kind: 'file', path: fileOf(n1) });
    assert.match(textOf(n1), /^# Written by pgkeeper.*type=time\nrepo1-retention-full=14\n/s);
    assert.deepEqual([statSync(repository).uid, readdirSync(repository)], [uid, []]);

    appendFileSync(fileOf(n2), 'process-max=2\n');
    await fails(setUp(n2), 4, /has your own settings.*repo1-path=/s);
    write(fileOf(n2), packageFile);
    if (isRoot) {
      const local = freshFolder(folder, 'local');
      await fails(
        withMount(local, repository, argsOf(n2)),
        4,
        /do not share the repository: n1 does not see/,
      );
      assert.deepEqual([textOf(n2), readdirSync(local)], [packageFile, []]);
      mkdirSync(join(etc(n2), 'lock'));
      await fails(setUp(n2), 4, /may not write to .*, where pgBackRest keeps its locks/);
      rmSync(join(etc(n2), 'lock'), { recursive: true });
    }
    assert.match((await succeeds(setUp(n2))).out, /archiving is still off\. Still to run on n3: /);
  });

  cluster.step('the last host needs consent, and rolls back an archive that fails', async () => {
    await untilRestartable();
    await fails(setUp(n3), 4, /n1, n2, n3 must be restarted.*--restart/s);
    assert.deepEqual([textOf(n3), readdirSync(repository)], [packageFile, []]);
    const good = [n1, n2].map(textOf);
    // Only archive-push reads that section. With priority 0, n3 does not become the master.
    for (const host of [n1, n2]) appendFileSync(fileOf(host), '[global:archive-push]\ncompress-type=wrong\n');
    await succeeds(cluster.run(n1, 'priority', 'n3', '0'));
    const err = await fails(
      setUp(n3, '--restart'),
      1,
      /rolling back the archive settings.*archive_command fails/s,
    );
    assert.doesNotMatch(err, /the rollback has failed/);
    for (const host of cluster.hosts) assert.equal(await show(host, 'archive_mode'), 'off');
    for (const [i, host] of [n1, n2].entries()) write(fileOf(host), good[i] ?? '');
  });

  cluster.step('the next run turns archiving and backups on, and a further one changes nothing', async () => {
    await untilRestartable();
    // As a run leaves it that is interrupted before the restart.
    await succeeds(cluster.run(n3, 'set', 'archive_mode=on', `archive_command=${archiveCommand}`));
    const { state, segment } = await reportOf(setUp(n3, '--restart', '--json'));
    assert.equal(state, 'on');
    assert.ok(readdirSync(repository, { recursive: true }).join().includes(`${segment}-`));
    for (const host of cluster.hosts) assert.equal(await show(host, 'archive_mode'), 'on');
    master = await cluster.untilWhole();
    await master.query('create table orders as select 1 as id');
    await succeeds(cluster.run(n3, 'backup', 'now'));
    assert.deepEqual((await reportOf(setUp(n1, '--json'))).changes, []);
    const other = freshFolder(folder, 'other');
    await fails(setUp(n1, '--repository', other), 4, /the cluster archives into/);
    await succeeds(cluster.run(master, 'set', 'pg_keeper.restore_test_every=off'));
  });

  cluster.step("a replaced host joins, is told what it lacks, and gets the others' retention", async () => {
    // As the guide of 0.7.0 has them.
    for (const host of [n1, n2])
      write(
        fileOf(host),
        textOf(host)
          .replaceAll(/^(#|compress|repo1-b|process).*\n/gm, '')
          .replace(/(repo1-retention.*\n)+/, 'repo1-retention-full=2\n'),
      );
    await replace(n3);
    await succeeds(
      cluster.run(master, 'set', 'pg_keeper.pgbouncer=host=127.0.0.1 port=1 user=pgkeeper_pool'),
    );
    await master.query(
      "create extension tcn; update pg_extension set extname = 'vector' where extname = 'tcn'",
    );
    const { err } = await joinMaster(n3);
    assert.doesNotMatch(err, /with clone_command/);
    assert.match(
      err,
      /still lacks:\n.*extension vector.*proxy-config --pooler --install\n.*\n +pgkeeper backup setup --repository '.*backups'\n/s,
    );
    await master.query('drop extension vector');
    await cluster.untilWhole();
    const { state, retention } = await reportOf(setUp(n3, '--json'));
    assert.deepEqual([state, retention], ['on', ['repo1-retention-full=2']]);
    await succeeds(setUp(n1));
    assert.match(textOf(n1), /^# Written by pgkeeper.*backups\nrepo1-retention-full=2\nstart/s);
  });

  cluster.step('a host that is set up before its join is filled from the backup', async () => {
    await replace(n3);
    const { state, retention } = await reportOf(setUp(n3, '--json'));
    assert.deepEqual([state, retention], ['no-node', ['repo1-retention-full=2']]);
    const { err } = await joinMaster(n3);
    assert.match(err, /with clone_command/);
    // The server has a port of its own, which the file could not have before.
    assert.match(err, /the cluster's values in pgBackRest's file\n +pgkeeper backup setup /);
  });

  cluster.step('after the loss of all hosts, the old repository needs the flag', async () => {
    for (const host of cluster.hosts) await host.switchOff();
    await install(restored);
    assert.equal((await reportOf(setUp(restored, '--json'))).state, 'no-node');
    const place = ['-D', etc(restored), '--host', '127.0.0.1', '--passfile', join(folder, 'new-pgpass')];
    const { err } = await succeeds(
      restored.setUp('init', ...place, '--set', 'shared_buffers=128MB', '--from-backup', cloneCommand),
    );
    assert.match(err, /pgkeeper backup setup --repository "\$\{NEW_REPOSITORY:\?\}" -D /);
    assert.match(err, /gone for good.*: pgkeeper backup setup --repository '.*backups' --reuse-repository /);
    assert.deepEqual(await restored.query('table orders'), [{ id: 1 }]);
    startWorker(restored);
    await fails(setUp(restored, '--restart'), 4, /has WAL or backups.*--reuse-repository/s);
    const login = `host=127.0.0.1 port=${cluster.portOf(restored)} dbname=postgres user=pgkeeper passfile=${place.at(-1)}`;
    const isReady = async (): Promise<boolean> =>
      (await restored.run(['restart', '--dry-run', '-d', login])).code === 0;
    await until('r1 is master', isReady, 90_000, 1000);
    const { state, retention } = await reportOf(setUp(restored, '--restart', '--reuse-repository', '--json'));
    assert.deepEqual([state, retention], ['on', ['repo1-retention-full=2']]);
    await succeeds(restored.run(['backup', 'now', '-d', login]));
    const { out } = await restored.run(['check', '-d', login]);
    if (totalmem() >= 2 ** 31) assert.match(out, /^ADVICE +r1: shared_buffers has the default/m);
  });
});
