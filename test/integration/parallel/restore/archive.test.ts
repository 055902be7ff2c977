/** A restore and its WAL archive: damage is never taken for the end, and the new timeline reaches the archive. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, describe } from 'node:test';
import { runShell } from '../../../../src/process/run-command.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { type Outcome, program } from '../../../support/command-line.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { installation, SetupHost } from '../../../support/setup-host.js';
import { watchForTakeOver } from '../../../support/take-over-watch.js';

describe('a restore and its archive', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3, folder } = cluster;
  const backups = new PgBackRest(cluster);
  const [r1, r2, r3] = ['r1', 'r2', 'r3'].map((name) => new SetupHost(folder, name)) as [
    SetupHost,
    SetupHost,
    SetupHost,
  ];
  const [plain, copy] = [freshFolder(folder, 'plain'), join(folder, 'copy')];
  const restore = `${backups.tool} --pg1-path=%d restore`;
  const push = `${backups.tool} --pg1-path="$PWD" archive-push %p`;
  /** Each has one row of the table. The last one has the DELETE. */
  const segments: string[] = [];
  let beforeDelete = '';
  let restoredConninfo = '';

  after(async () => {
    await Promise.all([r1, r2, r3].map((host) => host.remove()));
    await cluster.remove();
  });

  const firstValue = async (host: SetupHost, sql: string): Promise<string> =>
    String(Object.values((await host.query(sql))[0] ?? {})[0]);
  const switchWal = (host: SetupHost): Promise<string> =>
    firstValue(host, 'select pg_walfile_name(pg_switch_wal())');
  const inRepository = (name: string): string | undefined =>
    readdirSync(backups.repository, { recursive: true, encoding: 'utf8' })
      .map((path) => join(backups.repository, path))
      .find((path) => path.includes(`/${name}`) && !/\.(backup|tmp)$/.test(path));

  async function place(): Promise<readonly string[]> {
    return ['--host', '127.0.0.1', '--port', String(await freePort('127.0.0.1'))];
  }

  async function init(host: SetupHost, command: string, ...more: readonly string[]): Promise<Outcome> {
    const passfile = join(folder, 'secret', `${host.name}.pgpass`);
    return host.setUp(
      'init',
      ...(await place()),
      '--passfile',
      passfile,
      '--from-backup',
      command,
      '--json',
      ...more,
    );
  }

  const initCopy = (host: SetupHost, fetch: string, ...more: readonly string[]): Promise<Outcome> =>
    init(host, `cp -a ${copy}/. %d`, '--set', `restore_command=${fetch}`, ...more);

  async function fails(outcome: Promise<Outcome>, message: string): Promise<void> {
    const { code, err } = await outcome;
    assert.equal(code, 1, err);
    assert.match(err, new RegExp(message));
    assert.deepEqual(readdirSync(r1.data), []);
  }

  /** `change` returns the damaged contents, or null for a missing file. */
  async function withDamage(
    file = '',
    change: (bytes: Buffer) => Buffer | null,
    work: () => Promise<void>,
  ): Promise<void> {
    const [bytes, away] = [readFileSync(file), join(folder, 'away')];
    const damaged = change(Buffer.from(bytes));
    if (damaged === null) renameSync(file, away);
    else writeFileSync(file, damaged);
    await work().finally(() => (damaged === null ? renameSync(away, file) : writeFileSync(file, bytes)));
  }
  const cutShort = (bytes: Buffer): Buffer => bytes.subarray(0, bytes.length / 2);

  /** Runs a printed command as the owner of the servers. */
  async function follow(command: string, environment: Readonly<Record<string, string>> = {}): Promise<void> {
    const script = `pgkeeper() { ${process.execPath} ${program} "$@"; }; ${command}`;
    const PATH = `${installation.binDirectory}:${dirname(process.execPath)}:${process.env['PATH']}`;
    const options = { timeoutMs: 180_000, asOwnerOf: plain, environment: { PATH, ...environment } };
    const { ok, output } = await runShell(script, options);
    assert.ok(ok, output);
  }

  const archivingCommand = ({ out }: Outcome): string =>
    JSON.parse(out).turnedOff.find(({ what }: { what: string }) => what === 'archiving').command;

  cluster.step('the source has two backups, five rows, a foreign table and a bad DELETE', async () => {
    await succeeds(cluster.init('--set', 'archive_mode=on'));
    await backups.on(n1, 'stanza-create');
    await n1.query(
      `alter system set archive_command = '${push} && cp %p ${plain}/%f && gzip -1 < %p > ${plain}/%f.gz'`,
    );
    await n1.query('select pg_reload_conf()');
    const socket = await firstValue(n1, 'show unix_socket_directories');
    await n1.query(`create table t (g int); create extension postgres_fdw;
      create server "Production's" foreign data wrapper postgres_fdw
        options (host '${socket}', port '${cluster.portOf(n1)}', dbname 'postgres');
      create user mapping for current_user server "Production's";
      create foreign table far (g int) server "Production's" options (table_name 't')`);
    await backups.shell(
      `${installation.binDirectory}/pg_basebackup -d '${cluster.conninfoOf(n1)}' -c fast -N -D ${copy}`,
    );
    await backups.on(n1, 'backup');
    for (const row of [1, 2, 3, 4, 5]) {
      await n1.query('insert into t values ($1)', [row]);
      segments.push(await switchWal(n1));
    }
    await n1.query('create table before_delete ()');
    beforeDelete = await firstValue(n1, 'select clock_timestamp()::text');
    await n1.query('delete from t');
    segments.push(await switchWal(n1));
    const last = 'select last_archived_wal from pg_stat_archiver';
    await until('all is archived', async () => (await firstValue(n1, last)) === segments.at(-1), 60_000);
  });

  cluster.step("pgBackRest's error for a segment fails the restore, and so does a gap", async () => {
    const file = inRepository(segments[2] ?? '');
    await withDamage(file, cutShort, () =>
      fails(init(r1, restore), `failed for ${segments[2]} with exit code \\d+: .*ERROR`),
    );
    await withDamage(
      file,
      () => null,
      async () => {
        await fails(
          init(r1, restore),
          `has a gap, and goes on with ${segments[3]}: .*${segments[2]}[^]*--accept-data-loss`,
        );
        const { out } = await succeeds(init(n2, restore, '--accept-data-loss'));
        assert.match(JSON.parse(out).warnings.join(), /has a gap/);
        assert.equal(await firstValue(n2, 'select count(*) from t'), '2');
        restoredConninfo = JSON.parse(out).conninfo;
      },
    );
  });

  cluster.step("a restored backup at a replica's address is not taken for a take-over", async () => {
    await n1.query(`set pg_keeper.edit_node_info = on;
      insert into pgkeeper.replica_info (name, conninfo) values ('far', $$${restoredConninfo}$$)`);
    await n1.switchOff();
    await n1.boot();
    const epochs = await Promise.all(
      [n1, n2].map((host) => firstValue(host, 'select epoch from pgkeeper.cluster_state')),
    );
    assert.ok(Number(epochs[1]) > Number(epochs[0]));
    await watchForTakeOver({
      nodeName: 'n1',
      ownConninfo: cluster.conninfoOf(n1),
      onTakeOver: () => assert.fail('the source would be fenced'),
    });
    await n2.switchOff();
  });

  cluster.step('damage in an archive of cp or gzip fails the restore', async () => {
    const flip = (bytes: Buffer): Buffer => bytes.fill(0xff, 64, 72);
    const cp = `cp ${plain}/%f %p`;
    const [middle, last] = [join(plain, segments[2] ?? ''), join(plain, segments[5] ?? '')];
    await withDamage(middle, flip, () =>
      fails(initCopy(r1, cp), `stopped inside ${segments[2]} .*goes on with ${segments[3]}`),
    );
    await withDamage(middle, cutShort, () => fails(initCopy(r1, cp), `${segments[2]}" has wrong size`));
    // gunzip exits with 1 both for a damaged file and for a missing one.
    await withDamage(`${last}.gz`, cutShort, () =>
      fails(
        initCopy(r1, `gunzip -c ${plain}/%f.gz > %p`),
        `failed for ${segments[5]} .*unexpected end of file`,
      ),
    );
  });

  cluster.step(
    'a segment that was still being written, and a command that never fails, are no damage',
    async () => {
      // Until the check of the end begins, the third segment has no records yet, as from pg_receivewal.
      const [host, growing] = [new SetupHost(folder, 'g1'), segments[2] ?? ''];
      const bytes = readFileSync(join(plain, growing));
      writeFileSync(join(plain, `${growing}.partial`), bytes.fill(0, 40), { mode: 0o644 });
      const asked = join(plain, 'asked');
      const fetch = `if test -f ${plain}/%f.partial && test ! -e ${asked}; then cp ${plain}/%f.partial %p;
      elif test -f ${plain}/%f; then cp ${plain}/%f %p; fi; case %f in 000000017FFFFFFF*) touch ${asked};; esac`;
      const { out } = await succeeds(initCopy(host, fetch.replace(/\s+/g, ' '))).finally(() => host.remove());
      assert.match(
        JSON.parse(out).warnings.join(),
        new RegExp(`^[^,]*inside ${growing} .*has written more since$`),
      );
    },
  );

  cluster.step(
    'a failed restore keeps the files that its command has moved in, and so does a retry',
    async () => {
      const only = join(folder, 'only-copy');
      await backups.shell(`cp -a ${copy} ${only}`);
      const run = (): Promise<Outcome> => init(n3, `mv ${only}/* %d; false`);
      const kept = /They are in (\S+),/.exec((await run()).err)?.[1] ?? '';
      assert.equal((await run()).code, 4);
      assert.ok(existsSync(join(kept, 'global', 'pg_control')));
      const linked = await init(r1, `cp -al ${copy}/. %d`);
      assert.match(linked.err, /has made hard links/);
      assert.ok(existsSync(join(copy, 'backup_label')));
    },
  );

  cluster.step(
    'a restore disconnects its foreign tables, and a second one follows its timeline',
    async () => {
      const first = await succeeds(
        init(r1, `echo 'WARN: nearly full' >&2; ${restore}`, '--target-time', beforeDelete),
      );
      const { foreignServers, turnedOff, warnings } = JSON.parse(first.out);
      assert.deepEqual(warnings, ['the command of --from-backup: WARN: nearly full']);
      assert.deepEqual(foreignServers, []);
      await assert.rejects(r1.query('insert into far values (1)'), /could not connect/);
      const what = `the foreign server "Production's" in the database postgres`;
      assert.ok(first.err.includes(what), first.err);
      await follow(turnedOff.find((one: { what: string }) => one.what === what).command);
      assert.equal(await firstValue(r1, 'select count(*) from far'), '0');

      await n1.switchOff();
      r1.startWorker();
      const leads = "select from pg_stat_activity where application_name like 'pgk master:%'";
      await until('the worker runs', async () => (await r1.query(leads)).length > 0, 60_000);
      await follow(archivingCommand(first), { NEW_ARCHIVE: push });
      await r1.query('insert into t select generate_series(1, 200)');
      const last = await switchWal(r1);
      await until('all is archived', () => [last, '00000002.history'].every(inRepository), 60_000);
      await r1.switchOff();
      assert.doesNotMatch(r1.workerLog, /may lack/);
      const second = await succeeds(init(r2, restore, '--set', 'wal_keep_size=256MB'));
      const { timeline, warnings: ofSecond } = JSON.parse(second.out);
      assert.deepEqual([timeline, ofSecond.length], [3, 1]);
      assert.match(ofSecond[0], /also has WAL of timeline 1 .* --target-timeline 1$/);
      assert.equal(await firstValue(r2, 'select count(*) from t'), '205');

      // The new master has marked all that it received as archived, so the former one must do the work.
      const { conninfo, passfile } = JSON.parse(second.out);
      r2.startWorker();
      await succeeds(r3.setUp('join', ...(await place()), '--from', conninfo, '--password-file', passfile));
      r3.startWorker();
      const untilPossible = (...args: readonly string[]) =>
        until(
          `${args.join(' ')} is possible`,
          () => succeeds(r2.run([...args, '--dry-run', '-d', conninfo])),
          60_000,
          1000,
        );
      await untilPossible('switchover', 'r3');
      await succeeds(r2.run(['switchover', 'r3', '-d', conninfo]));
      const own = freshFolder(folder, 'own');
      const written = readdirSync(join(r2.data, 'pg_wal')).filter((name) =>
        /^00000003[0-9A-F]{16}$/.test(name),
      );
      await untilPossible('switchover', 'r2');
      await untilPossible('restart');
      await follow(archivingCommand(second), { NEW_ARCHIVE: `test ! -f ${own}/%f && cp %p ${own}/%f` });
      const wanted = ['00000003.history', '00000004.history', written.sort()[0] ?? ''];
      await until(
        `${wanted} are archived`,
        () => wanted.every((name) => existsSync(join(own, name))),
        60_000,
      );
      await Promise.all([r2, r3].map((host) => host.switchOff()));
      assert.doesNotMatch(r2.workerLog + r3.workerLog, /may lack/);
    },
  );

  cluster.step(
    'a restore does not stay on an abandoned timeline if files of the new one are missing',
    async () => {
      const [s1, history] = [new SetupHost(folder, 's1'), inRepository('00000002.history')];
      const refuses = async (message: RegExp): Promise<void> => {
        const { code, err } = await init(s1, restore).finally(() => s1.remove());
        assert.equal(code, 1, err);
        assert.match(err, message);
      };
      await withDamage(
        history,
        () => null,
        () => refuses(/but no 00000002.history/),
      );
      await withDamage(
        inRepository(`00000002${segments[5]?.slice(8)}`),
        () => null,
        () => refuses(/WAL of timeline 1 that the cluster had abandoned/),
      );
    },
  );

  cluster.step('WAL that is gone when archiving is turned on by hand is reported', async () => {
    await n2.boot();
    const fork = await switchWal(n2);
    for (const sql of ['insert into t values (9)', 'checkpoint', 'select pg_switch_wal()', 'checkpoint'])
      await n2.query(sql);
    const late = freshFolder(folder, 'late');
    await n2.query('alter system set archive_mode = on');
    await n2.query(`alter system set archive_command = 'cp %p ${late}/%f'`);
    await n2.switchOff();
    await n2.boot();
    n2.startWorker();
    await until(
      'the gap is reported',
      () => n2.workerLog.includes(`the WAL archive may lack ${fork}`),
      60_000,
    );
    await until('the history file is archived', () => existsSync(join(late, '00000002.history')), 60_000);
  });
});
