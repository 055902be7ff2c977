/** `init --repository` and `join` with real pgBackRest: one command for each host. The pool needs systemd, so only its refusals are here. */

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { archiveCommand } from '../../../src/backup/setup/settings.js';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { directoryAt } from '../../../src/host/node/local-server.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { runProgram } from '../../../src/process/run-command.js';
import { hasNoClients } from '../../../src/setup/host-setup/client-networks.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import {
  createServer,
  etc,
  fails,
  fileOf,
  installPackages,
  packageFile,
  startWorker,
  textOf,
  write,
} from '../../support/backup-hosts.js';
import { environment, type Outcome, program } from '../../support/command-line.js';
import { gateOptions } from '../../support/default-gate.js';
import { linkLibrariesWithoutGate } from '../../support/gate-module.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../support/pgbackrest.js';
import { installation, SetupHost } from '../../support/setup-host.js';

describe('one command for each host', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3, folder } = cluster;
  const n4 = new SetupHost(folder, 'n4');
  const repository = join(folder, 'backups');
  const pages = join(folder, 'pages');
  const pager = [
    'pg_keeper.event_mode=pager',
    `pg_keeper.event_command=env | grep ^PGKEEPER_ >> ${pages}`,
  ].flatMap((one) => ['--set', one]);
  const init = (...more: string[]): Promise<Outcome> =>
    cluster.init('-D', etc(n1), '--repository', repository, ...more);
  const withoutModule = [
    '--set',
    `dynamic_library_path=${linkLibrariesWithoutGate(installation, join(folder, 'without-module'))}`,
  ];
  const joins = (host: SetupHost, ...more: string[]): Promise<Outcome> =>
    cluster.join(host, '-D', etc(host), ...more);
  const reportOf = async (outcome: Promise<Outcome>) => JSON.parse((await succeeds(outcome)).out);
  const show = async (host: SetupHost, name: string) => (await host.query(`show ${name}`))[0][name];
  const startOf = async (host: SetupHost) =>
    (await host.query('select pg_postmaster_start_time()::text as at'))[0].at;
  const isUntouched = (host: SetupHost): boolean => !existsSync(host.data) && textOf(host) === packageFile;

  /** Kills `join` as it announces that step, and returns what it has printed. */
  async function killedAt(host: SetupHost, step: RegExp): Promise<string> {
    const args = [
      ...[
        'join',
        '-D',
        etc(host),
        '--name',
        host.name,
        '--no-service',
        '--host',
        '127.0.0.1',
        ...gateOptions(installation, []),
      ],
      ...['--from', cluster.conninfoOf(n1), '--bin-directory', installation.binDirectory],
    ];
    const child = spawn(process.execPath, [program, ...args], {
      env: environment(),
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    let err = '';
    child.stderr.on('data', (chunk) => {
      err += chunk;
      if (step.test(err)) child.kill('SIGKILL');
    });
    assert.equal((await once(child, 'exit'))[1], 'SIGKILL', err);
    return err;
  }

  after(async () => {
    for (const host of [...cluster.hosts, n4]) await host.killWorker();
    await n4.remove();
    await cluster.remove();
  });

  test('init creates a new server that archives from its first start', {
    skip: process.getuid?.() !== 0,
  }, async () => {
    const fresh = new SetupHost(folder, 'fresh');
    const [fake, store] = [join(folder, 'etc'), freshFolder(folder, 'store')];
    mkdirSync(fake);
    for (const name of ['passwd', 'group', 'ld.so.cache']) cpSync(`/etc/${name}`, join(fake, name));
    const options = `repo1-path=${store}\nlock-path=${folder}/lock\nlog-level-file=off`;
    write(join(fake, 'pgbackrest.conf'), `[global]\n${options}\n[main]\npg1-path=${fresh.data}\n`);
    const args = [
      ...[
        'init',
        '-D',
        fresh.data,
        '--name',
        fresh.name,
        '--no-service',
        '--repository',
        store,
        '--host',
        '127.0.0.1',
      ],
      ...['--port', String(await cluster.choosePort(fresh)), '--passfile', join(folder, 'fresh-pgpass')],
      ...['--bin-directory', installation.binDirectory, '--set', 'shared_buffers=16MB'],
    ];
    // A server without a configuration folder takes pgBackRest's file from /etc, so it gets an /etc of its own.
    const script = 'mount --bind "$0" /etc && exec "$@"';
    try {
      const { status, stderr } = spawnSync(
        'unshare',
        ['-m', 'sh', '-c', script, fake, process.execPath, program, ...args],
        { env: environment(), encoding: 'utf8' },
      );
      assert.equal(status, 0, stderr);
      const sql = 'select archived_count > 0 as archives, failed_count::int as failed from pg_stat_archiver';
      assert.deepEqual(await fresh.query(sql), [{ archives: true, failed: 0 }]);
    } finally {
      await fresh.remove();
    }
  });

  cluster.step('init refuses before any change', async () => {
    for (const host of [...cluster.hosts, n4]) await installPackages(cluster, host);
    await createServer(cluster, n1);
    const before = readFileSync(join(etc(n1), 'postgresql.conf'), 'utf8');
    await fails(init('--restart'), 4, /is not a directory/);
    mkdirSync(repository);
    await fails(init(), 4, /must be restarted, for .*archive_mode/);
    await fails(init('--restart', '--pooler'), 4, /the pool needs a running worker/);
    await fails(
      init('--restart', '--pooler', ...withoutModule),
      4,
      /not installed on this host.*install-lib/s,
    );
    await fails(init('--from-patroni', 'patroni.yml'), 2, /--repository cannot be used with --from-patroni/);
    await fails(cluster.init('-D', etc(n1), '--s3-region', 'here'), 2, /--s3-region needs --repository/);
    const planned = await reportOf(init('--dry-run', '--json'));
    assert.deepEqual([planned.hostSetup, planned.repository], [['backups'], repository]);
    assert.match(
      planned.plan.join('\n'),
      /write .*create the stanza.*restart the server.*verify that.*register n1/s,
    );
    assert.deepEqual(
      [
        readFileSync(join(etc(n1), 'postgresql.conf'), 'utf8'),
        textOf(n1),
        readdirSync(repository),
        statSync(repository).uid,
      ],
      [before, packageFile, [], process.getuid?.()],
    );
  });

  cluster.step(
    'init takes back an archive that fails, and a repeated one finishes with one restart',
    async () => {
      const variables = join(etc(n1), 'environment');
      const usual = readFileSync(variables, 'utf8');
      // Only archive-push reads that option.
      write(variables, `${usual}PGBACKREST_ARCHIVE_PUSH_QUEUE_MAX = 'wrong'\n`);
      await fails(init('--restart'), 1, /rolling back the archive settings.*archive_command fails/s);
      assert.equal(await show(n1, 'archive_mode'), 'off');
      write(variables, usual);
      const { err } = await succeeds(init('--restart', ...pager));
      assert.equal(err.match(/restart the server/g)?.length, 1, err);
      assert.doesNotMatch(err, /warning/);
      assert.deepEqual(
        [await show(n1, 'archive_command'), await show(n1, 'pg_keeper.host_setup')],
        [archiveCommand, 'backups'],
      );
      const startedAt = await startOf(n1);
      await succeeds(init());
      assert.equal(await startOf(n1), startedAt);
    },
  );

  cluster.step("the objects of init do not count as a server's clients", async () => {
    const login = { owner: ownerFor(n1.data), username: undefined, dbname: 'postgres' };
    const isUnused = (): Promise<boolean> => hasNoClients(directoryAt(etc(n1)), login);
    assert.equal(await isUnused(), true);
    for (const [object, definition] of [
      ['table t', '(i int)'],
      ['role app', ''],
    ]) {
      await n1.query(`create ${object} ${definition}`);
      assert.equal(await isUnused(), false, object);
      await n1.query(`drop ${object}`);
    }
  });

  cluster.step('a second cluster does not get that repository', async () => {
    await createServer(cluster, n4);
    const second = n4.setUp(
      'init',
      '-D',
      etc(n4),
      '--host',
      '127.0.0.1',
      '--port',
      String(cluster.portOf(n4)),
      '--repository',
      repository,
      '--passfile',
      join(folder, 'other'),
    );
    await fails(second, 4, /is in use by another cluster/);
    assert.equal(textOf(n4), packageFile);
  });

  cluster.step("join takes nothing but a valid place from the master's file", async () => {
    const usual = textOf(n1);
    const ofRoot = join(folder, 'sbin');
    mkdirSync(ofRoot);
    const cases: readonly (readonly [string, RegExp])[] = [
      [usual.replace(repository, ofRoot), /has none of its files.*--node-only/s],
      [usual.replace(repository, 'relative'), /names no valid repository/],
      [usual.replace('start-fast=y', 'cmd=/bin/false'), /in your own way.*Copy /s],
      [packageFile, /n1 has no file of pgkeeper backup setup/],
    ];
    for (const [text, pattern] of cases) {
      write(fileOf(n1), text);
      await fails(joins(n2), 4, pattern);
    }
    write(fileOf(n1), usual.replace('full=14', 'full=30'));
    await fails(joins(n2, '--secrets-file', '/dev/null'), 2, /are for S3/);
    await fails(joins(n2, '--replica', '--secrets-file', '/dev/null'), 2, /this join sets up none/);
    renameSync(repository, `${repository}.away`);
    await fails(joins(n2), 4, /is not a directory.*--node-only/s);
    renameSync(`${repository}.away`, repository);
    assert.deepEqual([isUntouched(n2), statSync(ofRoot).uid], [true, process.getuid?.()]);
  });

  cluster.step('without a backup, join copies the master, and continues after a kill', async () => {
    const first = await killedAt(n2, /check that pgBackRest finds/);
    const second = await killedAt(n2, /could archive/);
    const { out, err } = await succeeds(joins(n2));
    assert.match(
      first + second + err,
      /shares .* with n1.*write .*full=30.*copy n1.*could archive.*register n2/s,
    );
    assert.doesNotMatch(second + err, /clone_command|still lacks/);
    assert.equal(out, '');
    assert.equal(await show(n2, 'archive_mode'), 'on');
    assert.match(
      textOf(n2),
      new RegExp(`pg1-path=${n2.data}\npg1-port=${cluster.portOf(n2)}\npg1-socket-path=${folder}\n`),
    );
    for (const host of [n1, n2]) startWorker(host);
    await until(
      'the first backup has ended',
      async () => (await n1.query("select from pgkeeper.backups where state = 'done'")).length > 0,
      90_000,
    );
    const again = (await succeeds(joins(n2))).err;
    assert.match(again, /n1 .*master.*pgkeeper check finds no problem.*Next: join the third host/s);
    assert.doesNotMatch(again, /two masters|warning:/);
    await succeeds(cluster.run(n1, 'test-page'));
    assert.notEqual(readFileOrEmpty(pages), '');
  });

  cluster.step('two hosts join at once, one from the backup and one with --node-only', async () => {
    const [third, fourth] = await Promise.all([
      reportOf(joins(n3, '--json')),
      succeeds(joins(n4, '--node-only', '--force')),
    ]);
    for (const host of [n3, n4]) startWorker(host);
    assert.match(third.plan.join('\n'), /with clone_command/);
    assert.deepEqual(
      [third.hostSetup, third.missing, Array.isArray(third.problems)],
      [['backups'], [], true],
    );
    assert.match(fourth.err, /still lacks.*again without --node-only/s);
    assert.equal(textOf(n4), packageFile);
    assert.doesNotMatch(readFileOrEmpty(pages), /archiv|backup|restore/i);
  });

  cluster.step('a repeated join finishes a node that is master by now', async () => {
    const mayMove = async (): Promise<boolean> =>
      (await cluster.run(n1, 'switchover', 'n4', '--dry-run')).code === 0;
    await until('a switchover is possible', mayMove, 30_000, 1000);
    await succeeds(cluster.run(n1, 'switchover', 'n4'));
    assert.match(
      (await succeeds(joins(n4, '--from', `127.0.0.1:${cluster.portOf(n4)}`))).err,
      /is the master/,
    );
    assert.match(textOf(n4), /full=30/);
    await succeeds(cluster.run(n4, 'backup', 'now'));
  });

  cluster.step('a pool that this host cannot get stops join before any change', async () => {
    await succeeds(cluster.run(n4, 'set', 'pg_keeper.host_setup=pool'));
    await n3.switchOff();
    for (const path of [n3.data, etc(n3)]) rmSync(path, { recursive: true });
    await installPackages(cluster, n3);
    await until(
      'n3 has gone',
      async () =>
        (await n4.query("select from pg_stat_replication where application_name = 'n3'")).length === 0,
    );
    await fails(joins(n3, '--from', `127.0.0.1:${cluster.portOf(n4)}`), 4, /the pool needs.*--node-only/s);
    await fails(
      joins(n3, '--from', `127.0.0.1:${cluster.portOf(n4)}`, ...withoutModule),
      4,
      /a pool needs the module.*--node-only/s,
    );
    // The backups count although the setting has lost that word: without them, this flag would be refused first.
    await fails(
      joins(n3, '--from', `127.0.0.1:${cluster.portOf(n4)}`, '--s3-ca-file', pages),
      4,
      /the pool needs/,
    );
    assert.ok(isUntouched(n3));
  });

  cluster.step('an adopted standby gets the archive settings, with a restart', async () => {
    await succeeds(cluster.run(n4, 'del-node', 'n3'));
    await succeeds(cluster.run(n4, 'set', 'pg_keeper.host_setup=backups'));
    const commands = {
      pg_basebackup: ['-D', n3.data, '-R', '-N', '-c', 'fast', '-d', cluster.conninfoOf(n4)],
      pg_ctl: ['start', '-D', etc(n3), '-l', `${n3.data}.server`],
    };
    for (const [name, args] of Object.entries(commands)) {
      if (name === 'pg_ctl')
        write(join(n3.data, 'postgresql.auto.conf'), `primary_conninfo = '${cluster.conninfoOf(n4)}'\n`);
      const { ok, output } = await runProgram(join(installation.binDirectory, name), args, {
        timeoutMs: 60_000,
        asOwnerOf: folder,
      });
      assert.ok(ok, output);
    }
    const from = ['--from', `127.0.0.1:${cluster.portOf(n4)}`];
    await fails(joins(n3, ...from), 4, /must be restarted, for archive_mode/);
    await succeeds(joins(n3, ...from, '--restart'));
    assert.deepEqual(
      [await show(n3, 'archive_mode'), await show(n3, 'archive_command')],
      ['on', archiveCommand],
    );
  });
});
