/**
 * docs/go-back-in-time.md on three hosts with Debian's layout, pgBackRest and a pool. The page's commands run in a
 * shell. Only the paths and the names differ, and the test does the work of systemd. The restored cluster keeps the old
 * password, so that the old workers can log in to it.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { chownSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { gateLibrary } from '../../../../src/process/gate-library.js';
import { hasServerProcess } from '../../../../src/process/processes.js';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import { environmentBeside } from '../../../../src/process/start-configuration.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { environment, type Outcome, program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { Hosts, whyNoHosts } from '../../../support/hosts.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { manualBlock } from '../../../support/manual.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { withLogs } from '../../../support/safety.js';
import { installation, keepalive, SetupHost, setupFolder } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

// The manual's commands name no folder for the module, which the pool needs.
const whyNoModule =
  gateLibrary(installation.binDirectory, () => undefined) === 'installed'
    ? null
    : 'this PostgreSQL lacks the module; run the file with --full';
const skip = whyNoHosts() ?? whyMissing('haproxy-13', 'pgbouncer-13') ?? whyNoModule ?? whyNoPgBackRest();

describe('the whole cluster goes back in time', { concurrency: false, skip }, () => {
  const network = new Hosts(['n1', 'n2', 'n3']);
  const folder = setupFolder();
  const { uid, gid } = statSync(folder);
  const hosts = network.names.map((name) => new SetupHost(folder, name, network.placeOf(name).namespace));
  const [n1, n2, n3] = hosts as [SetupHost, SetupHost, SetupHost];
  const [repository, bin] = [freshFolder(folder, 'backups'), freshFolder(folder, 'bin')];
  const [hold, pages] = [join(folder, 'hold'), join(folder, 'pages')];
  const path = { PATH: `${bin}:${process.env['PATH']}` };
  const etc = (host: SetupHost): string => `${host.data}-etc`;
  const addressOf = (host: SetupHost): string => network.placeOf(host.name).host;
  const proxy = ConfiguredProxy.on(network.placeOf('n1'));
  const mistake = { xid: '', laterTime: '' };
  const asOwner = `cd /; setpriv --reuid=${uid} --regid=${gid} --clear-groups`;
  let printed = '';

  function write(file: string, text: string, mode = 0o644): void {
    writeFileSync(file, text, { mode });
    chownSync(file, uid, gid);
  }

  function shell(host: SetupHost, line: string, variables = {}): Promise<Outcome> {
    const local = line
      .replaceAll('/var/lib/postgresql/17/main', host.data)
      .replaceAll('/etc/postgresql/17/main', etc(host))
      .replaceAll(etc(n1), etc(host))
      .replaceAll('10.0.0.1', addressOf(n1))
      .replaceAll('/mnt/backups', repository);
    const child = spawn('ip', ['netns', 'exec', network.placeOf(host.name).namespace, 'sh', '-ec', local], {
      env: environment({ ...path, PGHOST: etc(host), ...variables }),
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const text = { out: '', err: '' };
    child.stdout.on('data', (chunk) => (text.out += chunk));
    child.stderr.on('data', (chunk) => (text.err += chunk));
    return new Promise((resolve) => child.on('close', (code) => resolve({ code, ...text })));
  }

  async function run(host: SetupHost, line: string): Promise<string> {
    const { out, err } = await succeeds(shell(host, line));
    return out + err;
  }

  const page = (text: string): string => manualBlock('go-back-in-time.md', text);
  const place = (passfile: string): string =>
    `--no-service --bin-directory ${installation.binDirectory} --passfile ${join(folder, passfile)}`;
  const printedLines = (start: string): readonly string[] =>
    printed.split('\n').filter((line) => line.trim().startsWith(start));
  const joinLine = ({ name }: SetupHost): string =>
    `${page('pgkeeper join')} --name ${name} --no-service --bin-directory ${installation.binDirectory} --password-file ${folder}/old.pgpass`;
  const initLine = (): string =>
    `${page('--from-backup').replace(' ID ', ` ${mistake.xid} `)} --name n1 ${place('new.pgpass')} --password-file ${folder}/old.pgpass`;
  const isUp = (host: SetupHost): boolean => hasServerProcess(host.data);
  const startWorker = (host: SetupHost): void =>
    host.startWorker(program, { ...environmentBeside(join(etc(host), 'postgresql.conf')), ...path });
  const pgCtl = (host: SetupHost, action: string): Promise<string> =>
    run(
      host,
      `${asOwner} ${installation.binDirectory}/pg_ctl ${action} -D ${etc(host)} -l ${host.data}.server`,
    );
  const pricesOn = async (host: SetupHost): Promise<readonly number[]> =>
    (await host.query('select price from orders order by id')).map(({ price }) => price);

  async function stopWorker(host: SetupHost): Promise<void> {
    process.kill(host.workerPid ?? assert.fail('no worker'), 'SIGTERM');
    await until('the worker has ended', () => !host.workerRuns);
  }

  function untilWhole(old?: SetupHost): Promise<SetupHost> {
    const sql = `select from pg_stat_replication where state = 'streaming' and sync_state <> 'async'`;
    const find = async (): Promise<SetupHost | null> => {
      for (const host of hosts)
        if (host !== old && (await host.query(sql).catch(() => [])).length === 2) return host;
      return null;
    };
    return until('two standbys are synchronous', find, 90_000);
  }

  async function throughPool(sql: string): Promise<readonly unknown[]> {
    const client = await proxy.connect();
    return (await client.query(sql).finally(() => client.end())).rows;
  }

  const step = (title: string, body: () => Promise<void>): void =>
    void test(title, () =>
      body().catch((error: unknown) => {
        throw withLogs(error, hosts.map((host) => host.workerLog).join(''));
      }),
    );

  before(() => {
    network.create();
    write(join(bin, 'pgkeeper'), `#!/bin/sh\nexec ${process.execPath} ${program} "$@"\n`, 0o755);
    // A backup that has begun copies no file while `hold` exists. pgBackRest starts its copiers by its own name.
    const real = execFileSync('sh', ['-c', 'command -v pgbackrest'], { encoding: 'utf8' }).trim();
    // A fetched pgBackRest is a script, which loses that name. The backup then waits before it begins.
    const held = readFileSync(real, 'latin1').startsWith('#!') ? "*' backup'" : '*backup:local*';
    const wait = `case "$*" in ${held}) while [ -e ${hold} ]; do echo held > ${hold}.seen; sleep 0.2; done;; esac`;
    write(join(bin, 'pgbackrest'), `#!/bin/bash\n${wait}\nexec -a "$0" ${real} "$@"\n`, 0o755);
    for (const host of hosts) {
      const own = (name: string): string => join(etc(host), name);
      freshFolder(folder, `${host.name}-etc`);
      write(
        own('postgresql.conf'),
        `data_directory = '${host.data}'\nunix_socket_directories = '${etc(host)}'\nshared_buffers = 16MB\n`,
      );
      write(own('pg_hba.conf'), 'local all all peer\n');
      for (const name of ['pg_ident.conf', 'pgbackrest.conf']) write(own(name), '');
      const variables = { CONFIG: own('pgbackrest.conf'), LOCK_PATH: own('lock'), LOG_LEVEL_FILE: 'off' };
      const lines = Object.entries(variables).map(([name, value]) => `PGBACKREST_${name} = '${value}'\n`);
      write(own('environment'), lines.join(''));
    }
  });

  after(async () => {
    proxy.remove();
    rmSync(hold, { force: true });
    for (const host of hosts) await host.remove();
    network.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  step('a cluster has backups, a pool and an alert', async () => {
    const initdb = `${installation.binDirectory}/initdb -N -k -D ${n1.data}`;
    await run(n1, `${asOwner} ${initdb}`);
    for (const name of ['postgresql', 'pg_hba', 'pg_ident']) rmSync(join(n1.data, `${name}.conf`));
    await pgCtl(n1, 'start');
    const settings = `--set ${keepalive} --set archive_mode=on`;
    await run(n1, `pgkeeper init -D ${etc(n1)} --name n1 --restart ${place('old.pgpass')} ${settings}`);
    startWorker(n1);
    for (const host of [n2, n3]) {
      const from = `--from ${addressOf(n1)} --password-file ${folder}/old.pgpass`;
      await run(
        host,
        `pgkeeper join ${from} -D ${etc(host)} --name ${host.name} --no-service --bin-directory ${installation.binDirectory}`,
      );
      startWorker(host);
    }
    await untilWhole();
    await n1.query(`create role app login password 'app'; create table orders as select 1 as id, 10 as price;
      grant all on orders to app`);
    for (const host of hosts)
      await run(host, `pgkeeper backup setup --repository /mnt/backups -D ${etc(host)}`);
    write(join(folder, 'rules.conf'), `host postgres app ${addressOf(n1)}/32 scram-sha-256\n`);
    const pool = `pgkeeper proxy-config --out ${proxy.folder} --pooler --bind ${addressOf(n1)} --apply`;
    await run(
      n1,
      `pgkeeper set pg_keeper.event_mode=pager pg_keeper.fencing_command=true pg_keeper.event_command='echo "$PGKEEPER_EVENT" >> ${pages}'
      pgkeeper hba --file ${folder}/rules.conf; ${pool}`,
    );
    await Promise.all([proxy.startHaproxy('haproxy-13'), proxy.startPool()]);
    await run(n1, `${pool}; pgkeeper backup now`);
    await throughPool('insert into orders values (2, 20)');
  });

  step('a migration goes wrong, a backup follows, and clients go on', async () => {
    await run(n1, `cp -a /mnt/backups ${folder}/earlier`);
    await n1.query('update orders set price = 0');
    mistake.xid = (await n1.query('select xmin::text from orders'))[0].xmin;
    await run(n1, 'pgkeeper set work_mem=7MB; pgkeeper backup now');
    await throughPool('insert into orders values (3, 30)');
    mistake.laterTime = (await n1.query('select now()::text'))[0].now;
    await throughPool('insert into orders values (4, 40)');
  });

  step('the cluster stops, and the archive has all WAL', async () => {
    const [{ segment }] = await n1.query('select pg_walfile_name(pg_current_wal_lsn()) as segment');
    assert.doesNotMatch(await run(n2, page('pgkeeper stop')), /cannot archive/);
    assert.notEqual(await run(n1, `find /mnt/backups/archive -name '${segment}-*'`), '');
  });

  step('init leaves the stopped node alone without the flag, and while another node runs', async () => {
    const refuses = async (line: string, pattern: RegExp): Promise<void> => {
      const { code, err } = await shell(n1, line);
      assert.deepEqual([code, n1.workerRuns], [4, true], err);
      assert.match(err, pattern);
    };
    await refuses(initLine().replace(' --reuse-repository', ''), /is in use/);
    await stopWorker(n3);
    await pgCtl(n3, 'start');
    await refuses(initLine(), /an old node answers.*n3 at \S+: its server runs/s);
    await pgCtl(n3, 'stop');
    startWorker(n3);
    await run(n1, `${initLine()} --dry-run`);
    assert.ok(n1.workerRuns);
  });

  step('the first node goes back, and archives again', async () => {
    write(hold, '');
    printed = await run(n1, initLine());
    assert.deepEqual(await pricesOn(n1), [10, 20]);
    assert.match(printed, /00000002\w+ has reached /);
    assert.ok(!n1.workerRuns);
    startWorker(n1);
    await until('a backup runs', () => existsSync(`${hold}.seen`), 90_000);
  });

  step('the old nodes stay down beside the new master, after pgkeeper start and after a boot', async () => {
    assert.deepEqual([n2, n3].map(isUp), [false, false]);
    const { code, err } = await shell(n2, `pgkeeper start -D ${etc(n2)}`);
    assert.equal(code, 4, err);
    assert.match(err, /a restored cluster has continued its repository, on timeline 2/);
    await pgCtl(n2, 'start');
    await until('the worker stops it', () => /the server stays down/.test(n2.workerLog) && !isUp(n2), 30_000);
  });

  step('join leaves an old node alone in a dry run, without --force, and while its server runs', async () => {
    const files = (): string =>
      ['postgresql.conf', 'pg_hba.conf'].map((name) => readFileSync(join(etc(n3), name))).join();
    const before = files();
    const refuses = async (line: string, pattern: RegExp): Promise<void> => {
      const { code, err } = await shell(n3, line);
      assert.deepEqual([code, files()], [4, before], err);
      assert.match(err, pattern);
    };
    await run(n3, `${joinLine(n3)} --dry-run`);
    await refuses(joinLine(n3).replace(' --force', ''), /node n3 of another cluster.*add --force/s);
    await stopWorker(n3);
    await pgCtl(n3, 'start');
    await refuses(joinLine(n3), /running server of the node n3 of another cluster/);
    assert.deepEqual(await pricesOn(n3), [0, 0, 30, 40]);
    await pgCtl(n3, 'stop');
  });

  step('the old hosts join while the first new backup runs, and keep their old data', async () => {
    for (const host of [n2, n3]) {
      const said = await run(host, joinLine(host));
      assert.match(said, /would restore .*abandoned timeline; copying the master directly/);
      assert.doesNotMatch(said, /running clone_command|still lacks|not taken over/);
      assert.ok(existsSync(join(/the old data is in (.*);/.exec(said)?.[1] ?? '', 'PG_VERSION')), said);
      assert.ok(!host.workerRuns);
      startWorker(host);
      assert.deepEqual(await pricesOn(host), [10, 20]);
    }
    await untilWhole();
    const settings = `select current_setting('work_mem') as memory, current_setting('pg_keeper.fencing_command') as hook`;
    for (const host of hosts)
      assert.deepEqual(await host.query(settings), [{ memory: '4MB', hook: '' }], host.name);
  });

  step('clone also copies the master if its repository is new, or was left behind', async () => {
    const empty = freshFolder(folder, 'empty');
    const tool = (repository: string): string =>
      `pgbackrest --config=${etc(n1)}/pgbackrest.conf --stanza=main --repo1-path=${repository}`;
    await run(n1, `${asOwner} ${tool(empty)} --lock-path=${empty}/lock --log-level-file=off stanza-create`);
    const from = `host=${addressOf(n1)} dbname=postgres user=pgkeeper passfile=${folder}/new.pgpass`;
    const cases = {
      empty: /has no backup yet/,
      earlier: /neither a backup nor WAL of the present timeline 2/,
    };
    for (const [name, why] of Object.entries(cases)) {
      const copy = freshFolder(folder, `copy-${name}`);
      write(
        join(copy, 'postgresql.conf'),
        `data_directory = '${copy}-data'\nhba_file = '${copy}/pg_hba.conf'\n`,
      );
      write(join(copy, 'pg_hba.conf'), 'local all all peer\n');
      const command = `${tool(join(folder, name))} --pg1-path=%d restore`;
      const line = `pgkeeper clone --from '${from}' -D ${copy} --name c1 --bin-directory ${installation.binDirectory}`;
      const { out, err } = await succeeds(shell(n2, line, { PGKEEPER_CLONE_COMMAND: command }));
      assert.match(err, why);
      assert.match(out + err, /by pg_basebackup/);
      rmSync(`${copy}-data`, { recursive: true });
    }
  });

  step('the pool, the backups and the alert work again', async () => {
    rmSync(hold);
    await throughPool('insert into orders values (5, 50)');
    // This pool is not one of host_setup, so it stays unregistered until its line is run.
    await run(n1, printedLines('pgkeeper set pg_keeper.pgbouncer')[0] ?? assert.fail(printed));
    await run(n1, 'pgkeeper backup now');
    write(pages, '');
    await run(n2, 'pgkeeper check; pgkeeper test-page');
    assert.match(readFileOrEmpty(pages), /^(.+\n){3}/);
  });

  step('a copy has the rows from after the mistake', async () => {
    const open = page('restore open').replace("'TIME'", `'${mistake.laterTime}' --json`);
    const { conninfo } = JSON.parse((await succeeds(shell(n1, open))).out);
    const select = `${installation.binDirectory}/psql -XAt "${conninfo}" -c 'select price from orders order by id'`;
    assert.equal(await run(n1, select), '0\n0\n30\n');
    await run(n1, page('restore close'));
  });

  step('the restored cluster survives a failover, and passes a restore test', async () => {
    await n1.crash();
    const master = await untilWhole(n1);
    await throughPool('insert into orders values (6, 60)');
    assert.deepEqual(await pricesOn(master), [10, 20, 50, 60]);
    await run(master, `pgkeeper restore test -D ${etc(master)}`);
  });

  step('with a new backup, join spares the master again', async () => {
    const master = await untilWhole();
    const host = master === n3 ? n2 : n3;
    await stopWorker(host);
    await pgCtl(host, 'stop');
    const said = await run(host, joinLine(host));
    assert.match(said, /the backup is restored/);
    assert.doesNotMatch(said, /copying the master directly/);
    assert.deepEqual(await pricesOn(host), [10, 20, 50, 60]);
  });
});
