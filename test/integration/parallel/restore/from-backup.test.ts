/** `init --from-backup` with pgBackRest, beside the running cluster from which the backup came. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { endCloneCommand } from '../../../../src/process/copy/clone-command.js';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { shellWord } from '../../../../src/text/shell-word.js';
import type { Outcome } from '../../../support/command-line.js';
import { hardeningSql } from '../../../support/hardening.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { installation, SetupHost } from '../../../support/setup-host.js';

describe('init --from-backup', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const backups = new PgBackRest(cluster);
  const [r1, r2, s1] = ['r1', 'r2', 's1'].map((name) => new SetupHost(folder, name)) as [
    SetupHost,
    SetupHost,
    SetupHost,
  ];
  const restore = `${backups.tool} --pg1-path=%d restore`;
  const hookLog = join(folder, 'hooks.log');
  const times = { beforeBackup: '', wanted: '', afterArchive: '' };
  let oldPassword = '';

  after(async () => {
    await endCloneCommand(join(r1.data, 'pgkeeper-restore'));
    await Promise.all([r1, r2, s1].map((host) => host.remove()));
    await cluster.remove();
  });

  const firstValue = async (host: SetupHost, sql: string): Promise<unknown> =>
    Object.values((await host.query(sql))[0] ?? {})[0];
  const rowsOf = (host: SetupHost): Promise<unknown> =>
    firstValue(host, 'select array(select g from t order by g)');
  const now = async (host: SetupHost): Promise<string> =>
    String(await firstValue(host, 'select clock_timestamp()::text'));
  const archive = (): readonly string[] =>
    readdirSync(backups.repository, { recursive: true, encoding: 'utf8' }).sort();

  async function init(host: SetupHost, command: string, ...more: readonly string[]): Promise<Outcome> {
    const place = ['--host', '127.0.0.1', '--port', String(await freePort('127.0.0.1'))];
    const passfile = join(folder, 'secret', `${host.name}.pgpass`);
    return host.setUp('init', ...place, '--passfile', passfile, '--from-backup', command, ...more);
  }

  async function fails(outcome: Promise<Outcome>, code: number, message: RegExp): Promise<void> {
    const found = await outcome;
    assert.equal(found.code, code, found.err);
    assert.match(found.err, message);
  }

  const untilSynchronous = (master: SetupHost): Promise<unknown> =>
    until(
      `${master.name} has a synchronous standby`,
      async () =>
        (await master.query("select from pg_stat_replication where sync_state <> 'async'")).length > 0,
      30_000,
    );

  cluster.step('the source has a backup, then new settings and a failover', async () => {
    await succeeds(cluster.init('--set', 'archive_mode=on', '--set', 'work_mem=5MB'));
    n1.startWorker();
    await backups.on(n1, 'stanza-create');
    const push = `archive_command=${backups.tool} --pg1-path="$PWD" archive-push %p`;
    await succeeds(cluster.join(n2));
    n2.startWorker();
    await untilSynchronous(n1);
    await succeeds(cluster.run(n1, 'set', push, `pg_keeper.clone_command=${restore}`));
    oldPassword =
      readFileOrEmpty(join(folder, 'secret', 'pgpass'))
        .trim()
        .split(':')
        .at(-1) ?? '';
    times.beforeBackup = String(await firstValue(n1, "select (now() - interval '1 min')::text"));
    await n1.query('create table t as select 1 as g');
    await n1.query("alter system set work_mem = '6MB'");
    const nowhere = `host=${folder}/no-server`;
    await n1.query(`create subscription feed connection '${nowhere}' publication p with (connect = false)`);
    await n1.query('alter subscription feed enable');
    await n1.query('create schema if not exists pgkeeper_tls');
    await n1.query(hardeningSql);
    await backups.on(n1, 'backup');

    // Only the WAL has what follows.
    const hook = `pg_keeper.role_command=echo %n >> ${hookLog}`;
    await succeeds(cluster.run(n1, 'set', hook, 'temp_buffers=9MB', 'pg_keeper.backup_command=true'));
    await until('a backup is recorded', async () => (await n1.query('table pgkeeper.backups')).length > 0);
    const rules = join(folder, 'rules');
    writeFileSync(rules, 'host all reporter 127.0.0.1/32 reject\n');
    await succeeds(cluster.run(n1, 'hba', '--file', rules));
    for (const host of [n1, n2])
      for (const limit of ['max_connections = 150', 'max_prepared_transactions = 3'])
        await host.query(`alter system set ${limit}`);
    await succeeds(cluster.run(n1, 'restart', 'n2'));
    await untilSynchronous(n1);
    await n1.query('insert into t values (2)');
    await n1.crash();
    await until(
      'n2 takes writes',
      () =>
        n2.query('insert into t values (3)').then(
          () => true,
          () => false,
        ),
      30_000,
    );
    await untilSynchronous(n2);
    for (const { name } of [n1, n2]) await succeeds(cluster.run(n2, 'zone', name, `dc-${name}`));
    await succeeds(cluster.run(n2, 'set', 'pg_keeper.zone_mode=strict'));
    await n2.query("begin; insert into t values (4); prepare transaction 'four'");
    await n2.query("commit prepared 'four'");
    await succeeds(cluster.run(n2, 'pause'));
    // These two need no server, because nothing may ever connect to them from the copy.
    await n2.query(`set pg_keeper.edit_node_info = on;
      insert into pgkeeper.replica_info (name, conninfo) values ('old_replica', '${nowhere}');
      insert into pgkeeper.witness_info (name, conninfo, database, system_identifier, timeline, address)
        values ('old_witness', '${nowhere}', 'postgres', '1', 1, '')`);
    times.wanted = await now(n2);
    await n2.query('insert into t values (5)');
    await backups.on(n2, 'check');
    times.afterArchive = await now(n2);
  });

  cluster.step('a bad request restores nothing', async () => {
    const command = `touch ${folder}/ran`;
    await fails(init(r1, command, '--target-time', 'yesterday'), 2, /is not a time/);
    await fails(init(n2, command, '--force'), 4, /is in use/);
    const { out } = await succeeds(init(r1, command, '--dry-run', '--json'));
    assert.equal(JSON.parse(out).dryRun, true);
    assert.ok(!existsSync(join(folder, 'ran')) && !existsSync(r1.data));
  });

  cluster.step('a target outside the archive is named, and leaves the directory empty', async () => {
    await fails(init(r1, restore, '--target-time', times.beforeBackup), 1, /is before the backup/);
    assert.deepEqual(readdirSync(r1.data), []);
    await fails(
      init(r1, restore, '--target-time', times.afterArchive),
      1,
      /past the end of the archive: its last commit is at 2/,
    );
    await fails(
      init(r1, `${restore} --type=name --target=never`),
      1,
      /recovery_target_name = never is past the end/,
    );
    assert.deepEqual(readdirSync(r1.data), []);
  });

  cluster.step('a run that is killed during recovery leaves no server to start', async () => {
    const pidFile = join(folder, 'init.pid');
    const hangs = `restore_command=touch ${folder}/hangs; sleep 600`;
    const running = init(r1, `echo $PPID > ${pidFile}; ${restore}`, '--set', hangs);
    await until('recovery has begun', async () => existsSync(join(folder, 'hangs')), 30_000);
    process.kill(Number(readFileOrEmpty(pidFile)), 'SIGKILL');
    await running;
    assert.ok(!existsSync(join(r1.data, 'PG_VERSION')));
  });

  cluster.step(
    'the copy has the rows and settings of the target time, takes a node, and leaves the source alone',
    async () => {
      const sourceState = `select (select to_jsonb(s) from pgkeeper.cluster_state s) as state,
      array(select pid from pg_stat_replication) as senders, array(select slot_name::text from pg_replication_slots) as slots`;
      const before = [archive(), readFileOrEmpty(hookLog), await n2.query(sourceState)];
      const wanted = ['--target-time', times.wanted, '--zone', 'dc-r1', '--json'];
      const { out, err } = await succeeds(init(r1, restore, ...wanted));
      const result = JSON.parse(out);
      assert.match(err, /recovering for .*at segment/);
      assert.match(err.replace(/\s+/g, ' '), /zone_mode is strict.*pgkeeper set pg_keeper.zone_mode=auto/);
      assert.equal(result.timeline, 3);
      assert.deepEqual(await rowsOf(r1), [1, 2, 3, 4]);
      const off = new Map<string, string>(
        result.turnedOff.map(({ what, command }: Record<string, string>) => [what, command]),
      );
      assert.deepEqual(
        [...off.keys()],
        [
          'archiving',
          'hooks',
          'clone_command',
          'scheduled backups',
          'the subscription feed in the database postgres',
        ],
      );
      assert.deepEqual(await r1.query('table pgkeeper.backups'), []);
      assert.equal(await firstValue(r1, "select to_regnamespace('pgkeeper_tls')"), null);
      assert.deepEqual(await r1.query('select subenabled, subslotname from pg_subscription'), [
        { subenabled: false, subslotname: null },
      ]);
      assert.match(r1.text('pg_hba.conf'), /reporter 127.0.0.1\/32 reject/);
      for (const entry of readdirSync(r1.data, { withFileTypes: true }).filter((one) => one.isFile())) {
        const text = readFileSync(join(r1.data, entry.name), 'utf8');
        for (const trace of [oldPassword, ...[n1, n2].map((host) => `port=${cluster.portOf(host)}`)])
          assert.ok(!text.includes(trace), `${entry.name} has ${trace}`);
      }

      const members = `select jsonb_path_query_array(nodes || voters, '$.**.name') from pgkeeper.cluster_state`;
      assert.deepEqual(new Set((await firstValue(r1, members)) as string[]), new Set(['r1']));

      r1.startWorker();
      const place = ['--host', '127.0.0.1', '--port', String(await freePort('127.0.0.1'))];
      const source = ['--from', result.conninfo, '--password-file', result.passfile];
      await r1.query('create table alone ()');
      await fails(r2.setUp('join', ...place, ...source, '--zone', 'dc-r1'), 4, /every commit would wait/);
      await succeeds(r2.setUp('join', ...place, ...source, '--zone', 'dc-r2'));
      r2.startWorker();
      await untilSynchronous(r1);
      await r1.query('insert into t values (100)');
      await r1.query('select pg_switch_wal()');
      await until('r2 has the new row', async () => String(await rowsOf(r2)) === '1,2,3,4,100');
      assert.deepEqual(await firstValue(r1, 'select array(select name from pgkeeper.node_info order by 1)'), [
        'r1',
        'r2',
      ]);
      assert.equal(await firstValue(r1, 'select pause from pgkeeper.cluster_plan'), 'off');
      const expected = {
        archive_mode: 'off',
        'pg_keeper.role_command': '',
        max_connections: '150',
        work_mem: '6MB',
        temp_buffers: '9MB',
      };
      for (const host of [r1, r2])
        for (const [name, value] of Object.entries(expected))
          assert.equal(await firstValue(host, `select current_setting('${name}')`), value, name);
      assert.deepEqual([archive(), readFileOrEmpty(hookLog), await n2.query(sourceState)], before);
      assert.deepEqual(await rowsOf(n2), [1, 2, 3, 4, 5]);

      assert.equal(
        off.get('hooks'),
        `pgkeeper set pg_keeper.role_command='echo %n >> ${hookLog}' -d ${shellWord(result.conninfo)}`,
      );
      await succeeds(r1.run(['set', 'pg_keeper.role_command=true', '-d', result.conninfo]));
      assert.equal(await firstValue(r2, 'show pg_keeper.role_command'), 'true');
      await Promise.all([r1, r2].map((host) => host.switchOff()));
      await fails(init(r1, restore, '--target-time', times.wanted), 4, /is not empty/);
    },
  );

  cluster.step(
    "a standby's backup becomes a master with its configuration outside, and spares a tablespace",
    async () => {
      const backup = join(folder, 'standby-backup');
      await backups.shell(
        `${installation.binDirectory}/pg_basebackup -d '${cluster.conninfoOf(n1)}' -c fast -D ${backup}`,
      );
      // A standby on this host would share the folder of the tablespace.
      await n1.switchOff();
      await n2.query('alter system set synchronous_commit = local');
      await n2.query('select pg_reload_conf()');
      const space = freshFolder(folder, 'space');
      await n2.query(`create tablespace space location '${space}'`);
      await n2.query('create table u tablespace space as select 1 as g');
      await backups.on(n2, 'check');
      const copy = `cp -a ${backup}/. %d`;
      const fetch = `restore_command=${backups.tool} --pg1-path="$PWD" archive-get %f "%p"`;
      await fails(
        init(s1, copy, '--set', fetch),
        1,
        /the WAL creates a tablespace in .*space, which holds the files of another server/,
      );
      await n2.query('checkpoint');
      assert.equal(await firstValue(n2, 'select g from u'), 1);

      const etc = freshFolder(folder, 'etc');
      const own = [
        `data_directory = '${s1.data}'`,
        'archive_mode = on',
        "archive_command = 'false'",
        "synchronous_standby_names = 'gone'",
      ];
      await backups.shell(
        `printf '%s\\n' ${own.map((line) => `"${line}"`).join(' ')} > ${etc}/postgresql.conf`,
      );
      // The first run fails after the restore. The second one must not need the backup.
      const first = init(
        s1,
        copy,
        '-D',
        etc,
        '--set',
        'shared_buffers=16MB',
        '--set',
        'session_preload_libraries=missing',
      );
      await fails(first, 4, /step 2 failed: the server would not start/);
      await backups.shell(`rm -r ${backup}`);
      const { err } = await succeeds(init(s1, copy, '-D', etc, '--set', 'session_preload_libraries='));
      assert.match(err, /- primary_conninfo/);
      await s1.query('insert into t values (200)');
      assert.deepEqual(await rowsOf(s1), [1, 2, 3, 4, 5, 200]);
      const shown = `select array[current_setting('config_file'), current_setting('archive_mode'),
      current_setting('primary_conninfo'), current_setting('temp_buffers')]`;
      assert.deepEqual(await firstValue(s1, shown), [join(etc, 'postgresql.conf'), 'off', '', '9MB']);
    },
  );
});
