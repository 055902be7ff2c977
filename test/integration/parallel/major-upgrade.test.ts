/** `pgkeeper upgrade` by links, on a cluster that has had a failover and a `set`, with kills before and after its commit. */
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { makeFolder } from '../../../src/process/copy/kept-files.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { runProgram } from '../../../src/process/run-command.js';
import { type Phase, readJournal } from '../../../src/process/upgrade-journal.js';
import { until } from '../../../src/testbed/until.js';
import { hardeningSql } from '../../support/hardening.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { assertSafe } from '../../support/safety.js';
import { installation, type SetupHost } from '../../support/setup-host.js';
import { target, UpgradeScene, whyNoUpgrade } from '../../support/upgrade-scene.js';

const tables = ['plain', 'spaced', 'parted', 'summary', 'locked'];

const schema = `create extension amcheck; create extension pg_visibility;
  create table plain (id int primary key, text text);
  insert into plain select g, repeat(md5(g::text), case when g % 500 = 0 then 4000 else 1 end) from generate_series(1, 20000) g;
  create table spaced (id int primary key using index tablespace far) tablespace far;
  insert into spaced select generate_series(1, 5000);
  create table parted (id int) partition by hash (id);
  create table parted_0 partition of parted for values with (modulus 2, remainder 0);
  create table parted_1 partition of parted for values with (modulus 2, remainder 1);
  insert into parted select generate_series(1, 1000);
  create unlogged table scratch (id int primary key); insert into scratch values (1);
  create materialized view summary as select count(*) from plain;
  select lo_from_bytea(4711, 'a large object'); comment on large object 4711 is 'kept';
  grant select on large object 4711 to pg_monitor;
  create table locked (id int primary key, version int default 0) with (autovacuum_enabled = off);
  insert into locked select generate_series(1, 3000)`;

/**
 * A subtransaction that changes a row which its parent has locked makes a multixact. Only the multixact's members
 * then tell which version of the row is visible. These fill several pages of offsets.
 */
const multixacts = `do $$ begin for i in 1..3000 loop
    perform from locked where id = i for key share;
    begin
      update locked set version = 1 where id = i;
      if i % 3 = 0 then raise exception 'undone'; end if;
    exception when raise_exception then null;
    end;
  end loop; end $$`;

/** pg_upgrade logs in too. The index is large enough for a lost entry to stay lost on a standby. */
const loginAudit = `create table logins (id uuid primary key default gen_random_uuid());
  insert into logins select gen_random_uuid() from generate_series(1, 50000);
  create function note_login() returns event_trigger language plpgsql security definer as $$ begin
    if session_user <> 'pgkeeper' and not pg_is_in_recovery() and inet_client_addr() is null then
      insert into public.logins default values;
    end if;
  end $$;
  create event trigger note_login on login execute function note_login();
  alter event trigger note_login enable always;
  alter database postgres set event_triggers = on`;

describe('a major upgrade by links', { concurrency: false, skip: whyNoUpgrade }, () => {
  const scene = new UpgradeScene();
  const { n1, hosts } = scene;
  const spaceOf = ({ name }: SetupHost): string => join(scene.folder, `space-${name}`);
  const archive = (name: string): string => join(scene.folder, name);
  const copyTo = (name: string): string => `test ! -f ${archive(name)}/%f && cp %p ${archive(name)}/%f`;
  const newArchive = ['--archive-command', copyTo('new'), '--accept-data-loss'];
  let master = n1;
  const standbys = () => hosts.filter((host) => host !== master) as [SetupHost, SetupHost];

  after(() => scene.remove());

  const leftovers = (): readonly string[] =>
    hosts.flatMap((host) => [...readdirSync(host.data).filter((name) => /upgrade/.test(name))]);

  async function assertOldClusterRuns(formerMaster?: SetupHost): Promise<void> {
    master = await scene.untilSettled(formerMaster);
    assert.deepEqual(
      await scene.majors(),
      hosts.map(() => installation.major),
    );
    await until('no file of the upgrade is left', () => leftovers().length === 0);
    for (const host of hosts) assert.equal(readdirSync(spaceOf(host)).length, 1);
    await scene.assertNothingLost(master);
  }

  async function restartWorker(host: SetupHost): Promise<void> {
    await host.killWorker();
    host.startWorker();
  }

  /** One standby links its files, and the other has no worker. That worker is killed late, because the master aborts 20 s after it. */
  async function stallUpgrade(prepared: SetupHost, slow: SetupHost): Promise<void> {
    const logged = master.workerLog.length;
    const command = scene.startUpgrade(master, ...newArchive);
    await scene.untilPhase(master, 'upgrading');
    command.child.kill('SIGKILL');
    await until(
      'pg_upgrade restores the schema',
      () => master.workerLog.includes('Restoring', logged),
      120_000,
    );
    await slow.killWorker();
    await scene.untilPhase(prepared, 'prepared');
  }

  scene.step('the cluster has had a failover and a set', async () => {
    for (const folder of [archive('old'), archive('new'), spaceOf(n1)]) makeFolder(folder);
    await scene.begin('--set', 'archive_mode=on', '--set', 'archive_command=true');
    await n1.query(`create tablespace far location '${spaceOf(n1)}'`);
    await scene.complete((host) => ['--tablespace-mapping', `${spaceOf(n1)}=${spaceOf(host)}`]);
    await n1.crash();
    master = await scene.untilSettled(n1);
    await master.query(schema);
    await master.query(hardeningSql);
    await master.query('vacuum plain');
    await master.query('delete from plain where id % 7 = 0');
    await master.query('vacuum full spaced');
    await master.query(`select pg_create_physical_replication_slot('of_a_user')`);
    const settings = [`archive_command=${copyTo('old')}`, 'work_mem=5MB', 'pg_keeper.clone_command=false'];
    await succeeds(scene.run(master, 'set', ...settings));
    await succeeds(scene.run(master, 'priority', n1.name, '7'));
  });

  scene.step('--check names what stands in the way and what is lost, and changes nothing', async () => {
    const [standby] = standbys();
    const file = join(standby.data, 'postgresql.conf');
    const [before, removed] = [
      readFileOrEmpty(file),
      installation.major < 17 ? 'old_snapshot_threshold' : 'no_such_setting',
    ];
    appendFileSync(file, `${removed} = -1\n`);
    const startTimes = () =>
      Promise.all(hosts.map((host) => host.query('select pg_postmaster_start_time()')));
    const started = await startTimes();
    const { code, out, err } = await scene.upgrade(standby, '--check', '--json', '--accept-data-loss');
    writeFileSync(file, before);
    assert.equal(code, 4, out + err);
    const { problems, warnings } = JSON.parse(out);
    assert.match(problems.join('\n'), /archives its WAL.*--archive-command.*--keep-archive/);
    assert.match(
      problems.join('\n'),
      new RegExp(`on ${standby.name}: PostgreSQL \\d+ has no setting ${removed}; remove line \\d+ of`),
    );
    assert.match(warnings.join('\n'), /physical slot "of_a_user" will be lost/);
    assert.match(warnings.join('\n'), /clone_command is switched off/);
    const hadOption = await scene.forgetColumnVersions(master);
    assert.equal(problems.length, 2 + Number(hadOption && /column option pg_attver/.test(out)), out);
    assert.deepEqual(await startTimes(), started);
    await until('no file of the check is left', () => leftovers().length === 0);
    const missing = await scene.upgrade(master, '--yes', '--new-bin', '/nonexistent', ...newArchive);
    assert.equal(missing.code, 4);
    assert.match(missing.err, /on n1, n2, n3: \/nonexistent holds no postgres/);
  });

  scene.step("the old cluster returns when the master's worker is killed during pg_upgrade", async () => {
    const command = scene.startUpgrade(master, ...newArchive);
    await until(
      'pg_upgrade restores the schema',
      () => /Restoring/.test(master.workerLog) || command.child.exitCode !== null,
      120_000,
    );
    assert.equal((await standbys()[0].query('select from summary')).length, 1, command.out());
    await restartWorker(master);
    assert.equal(await command.ended, 1);
    assert.match(
      command.out(),
      /aborted, and the cluster runs PostgreSQL \d+ again: the worker of the master was interrupted/,
    );
    await assertOldClusterRuns();
  });

  scene.step('--abort goes back, also when a standby has linked its files', async () => {
    const [prepared, slow] = standbys();
    await stallUpgrade(prepared, slow);
    assertSafe(!existsSync(join(prepared.data, 'global')), 'a prepared standby could start its old server');
    const aborting = scene.upgrade(prepared, '--abort');
    await until('the master goes back', () => readJournal(master.data)?.phase !== 'upgrading');
    slow.startWorker();
    assert.match((await succeeds(aborting)).out, /aborted, and the cluster runs PostgreSQL \d+ again/);
    await assertOldClusterRuns();
  });

  scene.step(
    "the old cluster fails over when the master's host is lost, and takes that host back",
    async () => {
      const [lost, [prepared, slow]] = [master, standbys()];
      await stallUpgrade(prepared, slow);
      await lost.switchOff();
      slow.startWorker();
      await succeeds(scene.upgrade(prepared, '--abort', '--master-is-down'));
      await succeeds(scene.run(slow, 'resume'));
      await assert.rejects(lost.boot());
      lost.startWorker();
      await assertOldClusterRuns(lost);
    },
  );

  const inodes = new Map<SetupHost, number>();
  const inodeOf = async (host: SetupHost): Promise<number> =>
    statSync(join(host.data, (await host.query(`select pg_relation_filepath('spaced') as path`))[0].path))
      .ino;
  let oldSegments: readonly string[] = [];

  scene.step(
    'the upgrade is finished after a kill of the command, and of the workers in each later phase',
    async () => {
      if (installation.major >= 17) await master.query(loginAudit);
      await master.query(multixacts);
      for (const { name } of hosts) await succeeds(scene.run(master, 'zone', name, `dc-${name}`));
      await succeeds(scene.run(master, 'set', 'pg_keeper.zone_mode=strict'));
      for (const host of hosts) inodes.set(host, await inodeOf(host));
      await master.query('truncate scratch; insert into scratch values (2)');
      const [first, second] = standbys();
      // This is the old default. The master's new default may be higher.
      await second.query('alter system set max_locks_per_transaction = 64');
      const killIn = async (host: SetupHost, phases: readonly Phase[]): Promise<void> => {
        for (const i of phases.keys()) {
          await scene.untilPhase(host, ...phases.slice(i));
          await restartWorker(host);
        }
      };
      const identifiers = await master.query('select system_identifier::text as id from pg_control_system()');
      const command = scene.startUpgrade(first, ...newArchive);
      await scene.untilPhase(master, 'upgrading');
      command.child.kill('SIGKILL');
      const again = scene.upgrade(second, '--json');
      await Promise.all([
        killIn(master, ['committed', 'adopted', 'swapped', 'finishing']),
        killIn(first, ['following', 'preparing', 'prepared', 'committed', 'swapped', 'finishing']),
        scene.untilPhase(second, 'committed', 'swapped', 'finishing').then(async () => {
          oldSegments = readdirSync(archive('old'));
          await second.switchOff();
          second.startWorker();
        }),
      ]);
      const result = JSON.parse((await succeeds(again)).out);
      assert.match(result.warnings.join('\n'), /clone_command is switched off.*"of_a_user" will be lost/s);
      assert.deepEqual(
        { ...result, linked: result.linked.sort(), warnings: [] },
        {
          ...{ state: 'upgraded', from: installation.major, to: target.major, master: master.name },
          ...{ linked: [first.name, second.name], copied: [], paused: false, warnings: [] },
        },
      );
      assert.equal(await scene.untilSettled(), master);
      assert.deepEqual(
        await scene.majors(),
        hosts.map(() => target.major),
      );
      await scene.assertNothingLost(master);
      await until('no file of the upgrade is left', () => leftovers().length === 0);
      assert.equal(
        JSON.parse((await succeeds(scene.upgrade(first, '--yes', '--json'))).out).state,
        'current',
      );
      assert.match((await scene.upgrade(first, '--abort')).err, /too late to abort/);
      // By this, `pgkeeper connect` knows its cluster again.
      const former = `select details ->> 'formerIdentifier' as id from pgkeeper.events where code = 'upgraded'`;
      assert.deepEqual(await master.query(former), identifiers);
    },
  );

  scene.step(
    'settings, rules, priorities, zones and history are kept, and only the new archive grows',
    async () => {
      const kept = `select current_setting('work_mem') as memory, current_setting('archive_command') as archive,
      current_setting('pg_keeper.clone_command') as clone, (select priority from pgkeeper.node_plan) as priority,
      (select count(*) > 0 from pg_stats where tablename = 'parted') as "isAnalyzed"`;
      const expected = { memory: '5MB', archive: copyTo('new'), clone: '', priority: 7, isAnalyzed: true };
      for (const host of hosts) assert.deepEqual(await host.query(kept), [expected]);
      const locks = await master.query('show max_locks_per_transaction');
      for (const host of hosts) assert.deepEqual(await host.query('show max_locks_per_transaction'), locks);
      assert.deepEqual(await master.query('table scratch'), [{ id: 2 }]);
      assert.match(readdirSync(archive('new')).join(), /^00000001/);
      assert.deepEqual(readdirSync(archive('old')), oldSegments);
      assert.equal((await scene.witness?.kept())?.length, 1);
      const status = JSON.parse((await succeeds(scene.run(master, 'status', '--json'))).out);
      assert.deepEqual([status.zone_mode, status.commits_in_two_zones], ['strict', true]);
      assert.match(
        (await succeeds(scene.run(master, 'history'))).out,
        /n1 +n[23] +crash.*(n\d) +\1 +major upgrade +\d/s,
      );
      await succeeds(scene.run(master, 'check'));
    },
  );

  scene.step(
    'each standby has the rows in its own old files, passes amcheck, and can take over',
    async () => {
      const tool = async (host: SetupHost, name: string, ...args: readonly string[]): Promise<void> => {
        const options = { timeoutMs: 60_000, asOwnerOf: host.data, readsAll: true };
        const { ok, output } = await runProgram(join(target.binDirectory, name), args, options);
        assert.ok(ok, `${name} on ${host.name}: ${output}`);
      };
      const digests = tables.map(
        (name) => `(select md5(string_agg(t::text, '' order by t::text)) from ${name} t) as ${name}`,
      );
      const rowsOf = (host: SetupHost) => host.query(`select ${digests.join(', ')}, lo_get(4711)`);
      const badMaps = `select oid::regclass from pg_class where relkind in ('r', 'm', 't') and relpersistence = 'p'
      and (exists (select from pg_check_visible(oid)) or exists (select from pg_check_frozen(oid)))`;
      await master.query(`update plain set text = 'after' where id % 11 = 0`);
      const rows = await rowsOf(master);
      // pg_upgrade may drop the members that only held a lock.
      const lockedSql = `select count(*)::int as count, sum(version)::int as changed, sum(case version when 0 then
        (select count(*) from pg_get_multixact_members(xmax) where mode = 'nokeyupd') end)::int as undone from locked`;
      for (const host of hosts)
        assert.deepEqual(await host.query(lockedSql), [{ count: 3000, changed: 2000, undone: 1000 }]);
      for (const host of standbys()) {
        assert.equal(await inodeOf(host), inodes.get(host));
        assert.deepEqual(
          readdirSync(spaceOf(host)).map((name) => name.split('_')[1]),
          [String(target.major)],
        );
        await until(
          `${host.name} has the master's rows`,
          async () => assert.deepEqual(await rowsOf(host), rows) ?? true,
        );
        assert.deepEqual(await host.query(badMaps), []);
      }
      await scene.assertAmcheckPasses();
      const former = master;
      await former.crash();
      master = await scene.untilSettled(former);
      assert.deepEqual(await rowsOf(master), rows);
      assert.deepEqual(await master.query('insert into scratch values (2) returning id'), [{ id: 2 }]);
      await master.query(multixacts);
      await scene.assertNothingLost(master);
      await scene.assertAmcheckPasses();
      await succeeds(scene.run(master, 'stop', '--yes'));
      for (const host of hosts) {
        await until('the server is gone', () => !existsSync(join(host.data, 'postmaster.pid')));
        await tool(host, 'pg_checksums', '--check', '-D', host.data);
      }
    },
  );
});
