/** `restore open` with pg_basebackup and a plain archive: on unusual layouts, on a small disk, and when it is interrupted. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { innerFolderOf } from '../../../../src/process/copy/restore-copy.js';
import { runShell } from '../../../../src/process/run-command.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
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
import { installation, SetupHost, setupFolder } from '../../../support/setup-host.js';
import { skipLoudly } from '../../../support/skip.js';

const bin = installation.binDirectory;

async function shell(folder: string, command: string): Promise<void> {
  const { ok, output } = await runShell(`set -e; ${command}`, {
    timeoutMs: 90_000,
    asOwnerOf: folder,
    cwd: folder,
  });
  assert.ok(ok, output);
}

const plainBackup = (folder: string, command = `cp -aL ${folder}/backup/. %d`): string[] => [
  ...['--from-backup', command],
  ...['--set', `restore_command=cp ${folder}/archive/%f %p`],
];

describe("a server with Debian's layout and a linked pg_wal", { concurrency: false }, () => {
  const folder = setupFolder();
  const host = new SetupHost(folder, 'data');
  const plain = plainBackup(folder);
  const changed = (change: string): string[] =>
    plainBackup(folder, `cd %d && cp -a ${folder}/backup/. . && ${change}`);
  let time = '';

  before(async () => {
    await shell(
      folder,
      `mkdir etc archive; ${bin}/initdb -N -A trust --wal-segsize=1 -X "$PWD/wal" data
      mv data/postgresql.conf data/pg_*.conf etc; echo "ARCHIVE = '$PWD/archive'" > etc/environment
      echo "data_directory = '$PWD/data'\n listen_addresses = ''\n unix_socket_directories = '$PWD'\n autovacuum = off" >> etc/postgresql.conf
      echo "archive_mode = on\n archive_command = 'cp %p $PWD/archive/%f'" >> data/postgresql.auto.conf
      ${bin}/pg_ctl -D "$PWD/etc" -l log start; ${bin}/pg_basebackup -h "$PWD" -N -c fast -D backup`,
    );
    await host.query('create table t as select 1');
    time = await now(host);
    await host.query('drop table t');
  });

  after(async () => {
    await removeCopy(host);
    await host.remove();
    rmSync(folder, { recursive: true });
  });

  test('a backup from before the SQL objects opens, whatever its configuration says', async () => {
    await succeeds(
      host.run(['migrate', '-h', folder, '-d', 'postgres', '-U', (await host.query('select user'))[0].user]),
    );
    const lines = `data_directory='${host.data}'\nexternal_pid_file='${folder}/pid'\nshared_buffers=900GB\nrecovery_target_name=x`;
    const more = [
      '-D',
      join(folder, 'etc'),
      '--target-time',
      time,
      '--set',
      'restore_command=cp $ARCHIVE/%f %p',
    ];
    const copy = await openCopy(host, ...changed(`echo "${lines}" >> postgresql.auto.conf`), ...more);
    assert.equal(read(copy, 'table t'), '1');
    assert.ok(!existsSync(join(folder, 'pid')));
    await closeCopy(host);
    for (const name of ['archive', 'wal']) assert.ok(!existsSync(join(folder, name, '00000002.history')));
  });

  test('an unfit backup is refused', async () => {
    await failsToOpen(host, [], 4, /does not call pgBackRest/);
    await failsToOpen(host, changed(`rm -r pg_wal && ln -s ${folder}/wal pg_wal`), 4, /pg_wal leads out/);
    assert.ok(readdirSync(join(folder, 'wal/archive_status')).length > 0);
    await failsToOpen(
      host,
      changed(`echo 17000 ${folder}/etc > tablespace_map`),
      4,
      /tablespace_map leads out/,
    );
    await failsToOpen(host, changed('echo 13 > PG_VERSION'), 4, /major upgrade/);
    await failsToOpen(host, plainBackup(folder, `cp -al ${folder}/backup/. %d`), 4, /hard links/);
    await failsToOpen(host, [...plain, '--target-time', '2020-01-01 00:00Z'], 1, /before the backup/);
  });

  test('a backup that the command has moved is not deleted', async (context) => {
    if (statSync(folder).birthtimeMs === 0) return skipLoudly(context, 'the file system has no birth times');
    const { err } = await restore(host, 'open', ...plainBackup(folder, `mv ${folder}/backup/* %d`));
    assert.match(err, /has moved the backup/);
    await shell(folder, 'mv data.pgkeeper-restore/data-moved-in/* backup; rm -r data.pgkeeper-restore');
  });

  test('Ctrl-C leaves nothing, and close cleans up after a kill', async () => {
    await failsToOpen(host, changed('kill -INT $PPID; sleep 60'), 1, /interrupted/);
    await restore(host, 'open', ...changed('kill -KILL $PPID; sleep 60'));
    assert.match((await restore(host, 'open', ...plain)).err, /unfinished or stopped/);
    await closeCopy(host);
  });

  /** Creates a tablespace whose WAL record crosses a multiple of `bytes`, and drops it again. Returns its directory. */
  async function tablespaceAcross(bytes: number): Promise<string> {
    const place = join(folder, String(bytes), ...Array.from({ length: 3 }, () => 'x'.repeat(250)));
    const create = `create tablespace s location '${place}'`;
    await shell(folder, `mkdir -p ${place}`);
    // This writes the full pages of the catalog.
    for (const sql of [create, 'drop tablespace s']) await host.query(sql);
    await host.query(`do $$ begin while ${bytes} - (pg_current_wal_insert_lsn() - '0/0') % ${bytes} not between 750 and 850
      loop perform pg_logical_emit_message(false, '', ''); end loop; end $$`);
    await host.query(create);
    await host.query('create table t tablespace s as select 2');
    time = await now(host);
    for (const sql of ['drop table t', 'drop tablespace s']) await host.query(sql);
    return place;
  }

  test("the WAL creates no tablespace in the node's directory", async () => {
    const first = await tablespaceAcross(8192);
    assert.equal(read(await openCopy(host, ...plain, '--target-time', time), 'table t'), '2');
    await closeCopy(host);
    const unarchived = [...changed(`cp ${folder}/archive/* pg_wal`), '--set', 'restore_command=false'];
    await failsToOpen(host, [...unarchived, '--target-time', time], 1, /is not in the archive/);
    const reachable = time;
    const second = await tablespaceAcross(2 ** 20);
    await failsToOpen(host, [...plain, '--target-time', time], 1, /spans two segments/);
    assert.deepEqual(
      [first, second].flatMap((place) => readdirSync(place)),
      [],
    );
    time = reachable;
  });

  test('without a master, the archive is used as it is', async () => {
    await shell(folder, `${bin}/pg_ctl -D data -m immediate stop`);
    const copy = await openCopy(host, ...plain, '--target-time', time);
    assert.match(copy.warnings.join(), /no master/);
    await closeCopy(host);
  });
});

test('a copy inside a small mount point gives way to its node', async (context) => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const { uid, gid } = statSync(freshFolder(folder, 'n1'));
  const isMounted =
    spawnSync('mount', ['-t', 'tmpfs', '-o', `size=700m,mode=700,uid=${uid},gid=${gid}`, 'none', n1.data])
      .status === 0;
  context.after(async () => {
    await removeCopy(n1);
    await n1.remove();
    if (isMounted) execFileSync('umount', ['--lazy', n1.data]);
    await cluster.remove();
  });
  if (!isMounted) return skipLoudly(context, 'only root can mount');
  const settings = {
    archive_mode: 'on',
    archive_command: `cp %p ${freshFolder(folder, 'archive')}/%f`,
  };
  const given = Object.entries(settings).flatMap((one) => ['--set', one.join('=')]);
  await succeeds(cluster.init(...given, ...survivorTakesOver));
  n1.startWorker();
  const backUp = (): Promise<void> =>
    shell(
      folder,
      `rm -rf backup; ${bin}/pg_basebackup -d '${cluster.conninfoOf(n1)}' -N -X none -c fast -D backup`,
    );
  await backUp();
  await n1.query('create table t as select 1');
  const filling = 'while head -c 8000000 /dev/zero >> %d/large; do sleep 0.02; done';
  await failsToOpen(n1, ['--from-backup', filling], 4, /was given up/);
  await shell(folder, 'fallocate -l 400M n1/large');
  await failsToOpen(n1, plainBackup(folder), 4, /must stay free/);
  rmSync(join(n1.data, 'large'));

  const copy = await openCopy(n1, ...plainBackup(folder));
  assert.equal(copy.directory, join(n1.data, 'pg_logical/pgsql_tmp_restore'));
  await succeeds(cluster.join(n2));
  n2.startWorker();
  await untilSynchronous(n1);
  assert.ok(!existsSync(join(n2.data, 'pg_logical/pgsql_tmp_restore')));
  assert.equal(read(copy, 'table t'), '1');
  await failOver(cluster, n1, n2);
  // pg_rewind must not bring a copy of its source along.
  await shell(folder, `mkdir ${innerFolderOf(n2.data)}; touch ${innerFolderOf(n2.data)}/file`);
  await n1.boot();
  n1.startWorker();
  await untilSynchronous(n2);
  assert.match(n1.workerLog, /rejoined as a standby.*(rewound|pg_rewind)/);
  assert.ok(!existsSync(copy.directory));
  rmSync(innerFolderOf(n2.data), { recursive: true });
  await closeCopy(n1);

  await openCopy(n1, ...plainBackup(folder));
  await rebuild(n1);
  await untilSynchronous(n2);
  await closeCopy(n1);

  await succeeds(cluster.run(n2, 'set', 'archive_command=false'));
  const stalled = [...plainBackup(folder), '--timeout', '1s'];
  await failsToOpen(
    n2,
    [...stalled, '--target-time', await now(n2)],
    1,
    /not archived.*past the end of the archive/s,
  );
  assert.match((await openCopy(n2, ...stalled)).warnings.join(), /newest WAL is not archived/);
  await closeCopy(n2);
});
