/**
 * A cluster of release 0.9.0 with a managed pool gets the module that keeps pooled clients apart. Then a node loses it.
 * HAProxy and PgBouncer are real, and a script stands in for systemd.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import pg from 'pg';
import { workerFiles } from '../../../../src/proxy/files/managed.js';
import { connectQuery, trackedParameters } from '../../../../src/proxy/files/pool-session.js';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { writesTable } from '../../../../src/testbed/writer.js';
import { environment, program } from '../../../support/command-line.js';
import { gateFolder, whyNoGate } from '../../../support/gate-module.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { PooledWriter } from '../../../support/pgbouncer.js';
import { ProxyHost } from '../../../support/proxy-host.js';
import { ReleasedProgram } from '../../../support/released-program.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const iniFile = '/etc/pgbouncer/pgbouncer.ini';
const forbiddenInsert = 'insert into forbidden values (inet_server_port())';
const loopback = '127.0.0.1';
/** In front of a master without the module, a client waits as it does without a master. */
const waitMs = 10_000;
const released = ReleasedProgram.build('0.9.0');
after(() => released?.end());
const modules = {
  old: released && gateFolder(installation, released.extension),
  new: gateFolder(installation),
};

function whySkipped(): string | false {
  if (process.getuid?.() !== 0) return 'a private /etc needs root';
  if (released === null) return 'the history of this repository is not here';
  return modules.new === null ? whyNoGate : (whyMissing('haproxy-13', 'pgbouncer-13', 'dpkg-query') ?? false);
}

describe('pools and the module', { concurrency: false, skip: whySkipped() }, () => {
  const old = released?.path ?? '';
  const settingsOf: Record<string, Record<string, string>> = {};
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program: old,
    syncNames: 'ANY 1 (*)',
    environmentOf: () => ({ PGKEEPER_TEST_PERIODS: 'check-delay=8000,pools=4000' }),
    settingsOf,
  });
  const ports = { write: 0, read: 0, pool: 0 };
  const writer = new PooledWriter(1);
  const container = { port: 0, folder: '', log: '', process: null as ChildProcess | null };
  let host: ProxyHost;
  /** The proxies are on the host of this node. */
  let local: TestNode;

  const run = async (expected: number, args: readonly string[], path = program): Promise<string> => {
    const { code, out, err } = await host.pgkeeper(local.server.dataDirectory, args, path);
    assert.equal(code, expected, `${out}${err}${host.logs()}`);
    return `${out}${err}`.replace(/\s+/g, ' ');
  };
  const connect = async (port = ports.pool, timeoutMs = 60_000): Promise<pg.Client> => {
    const login = { host: local.server.host, port, user: 'app', password: 'app', database: 'postgres' };
    const client = new pg.Client({ ...login, connectionTimeoutMillis: 5000, query_timeout: timeoutMs });
    await client.on('error', () => undefined).connect();
    return client;
  };
  const pooled = async (sql: string, port = ports.pool): Promise<readonly unknown[]> => {
    const client = await connect(port, waitMs);
    return (await client.query(sql).finally(() => client.end())).rows;
  };
  const masterNow = (): Promise<TestNode> => cluster.untilMaster();
  /** A server that has just started does not vote yet. */
  const untilWhole = async (): Promise<void> => {
    await cluster.untilSettled((await masterNow()).name);
    await cluster.untilPrinted(local, 'status', /votes held 3 of 3/);
  };
  const libraryOf = (name: string): string => join(cluster.folder, `lib-${name}`, 'pg_keeper.so');
  /** As a package does, so that a running server keeps the file that it has loaded. */
  const installModule = (name: string, release: keyof typeof modules): void => {
    copyFileSync(join(modules[release] ?? '', 'pg_keeper.so'), `${libraryOf(name)}.new`);
    renameSync(`${libraryOf(name)}.new`, libraryOf(name));
  };
  const isContainerReady = (): boolean =>
    !existsSync(join(container.folder, `pgkeeper-pool-${container.port}.closed`));
  const stopContainer = async (): Promise<void> => {
    if (container.process?.kill('SIGTERM')) await once(container.process, 'exit');
  };
  const assertNoRowGetsThrough = async (port: number): Promise<void> => {
    await assert.rejects(pooled(forbiddenInsert, port));
    assert.deepEqual(await (await masterNow()).server.query('select from forbidden'), []);
  };
  const registerPools = (...listed: readonly number[]): Promise<string> => {
    const consoles = listed.map((port) => `host=${local.server.host} port=${port} user=pgkeeper_pool`);
    return run(0, ['set', `pg_keeper.pgbouncer=${consoles.join('; ')}`]);
  };

  before(async () => {
    for (const name of ['n1', 'n2', 'n3']) {
      settingsOf[name] = {
        'pg_keeper.http_listen': `${loopback}:${await freePort(loopback)}`,
        dynamic_library_path: `${freshFolder(cluster.folder, `lib-${name}`)}:$libdir`,
      };
      installModule(name, 'old');
    }
    for (const name of ['write', 'read', 'pool'] as const) ports[name] = await freePort(loopback);
    host = await ProxyHost.create(ports.pool);
    await cluster.create();
    local = cluster.node('n1');
    await local.worker.stop();
    local.worker.wrapper = host.wrapper;
    local.worker.start();
    await cluster.untilSettled('n1');
    await local.server.query(`create role app login password 'app'; create table forbidden (id int);
      create table if not exists ${writesTable} (id bigint primary key); grant all on forbidden, ${writesTable} to app`);
    await run(0, ['set', 'pg_keeper.host_setup=pool'], old);
    const flags = Object.entries(ports).map(([name, port]) => `--${name}-port=${port}`);
    await run(
      0,
      ['proxy-config', '--install', '--pooler', ...flags, '--set', 'server_reset_query_always=1'],
      old,
    );
    writer.start({ connect });
  });

  after(async () => {
    await stopContainer();
    host?.remove();
    await writer.stop();
    await cluster.remove();
  });

  cluster.step('new workers keep the old pool current, and check fails', async () => {
    const ini = host.read(iniFile);
    for (const name of ['n3', 'n2', 'n1']) {
      const { worker } = cluster.node(name);
      await worker.stop();
      if (name === 'n1') rmSync(host.inside(workerFiles.poolRules));
      worker.program = program;
      worker.start();
      await cluster.untilSettled('n1');
    }
    await run(0, ['migrate']);
    await until('the worker has written its file', () => host.read(workerFiles.poolRules) !== null, 60_000);
    assert.match(
      await run(1, ['check']),
      /can pass one client's settings on to another.*pgkeeper restart.*proxy-config --pooler --install --restart/,
    );
    assert.equal(host.read(iniFile), ini);
  });

  cluster.step('no form of proxy-config makes a pool for servers without the module', async () => {
    const [ini, elsewhere] = [host.read(iniFile), join(cluster.folder, 'elsewhere')];
    host.takeCalls();
    for (const form of [
      ['--install', '--restart'],
      ['--install', '--dry-run'],
      ['--out', elsewhere, '--apply'],
    ])
      assert.match(
        await run(4, ['proxy-config', '--pooler', ...form]),
        /not loaded on n1, n2, n3.*pgkeeper restart/,
      );
    assert.deepEqual([host.read(iniFile), host.takeCalls(), existsSync(elsewhere)], [ini, [], false]);
  });

  cluster.step('run-pool is not ready, runs no statement, and does not hold up a switchover', async () => {
    container.port = await freePort(loopback);
    container.folder = freshFolder(cluster.folder, 'container');
    const [passwordFile, listen] = [
      join(container.folder, 'password'),
      `${local.server.host}:${container.port}`,
    ];
    const [row] = await local.server.query<{ password: string }>('select pgkeeper_pool.password()');
    writeFileSync(passwordFile, row?.password ?? '');
    writeFileSync(join(container.folder, 'pgbouncer'), '#!/bin/sh\nexec pgbouncer-13 "$@"\n', {
      mode: 0o755,
    });
    const target = `${local.server.host}:${ports.write}`;
    const { uid, gid } = statSync(local.server.dataDirectory);
    const env = environment({ PATH: `${container.folder}:${process.env['PATH']}`, TMPDIR: container.folder });
    const args = [
      program,
      'run-pool',
      '--target',
      target,
      '--listen',
      listen,
      '--password-file',
      passwordFile,
    ];
    container.process = spawn(process.execPath, args, { uid, gid, env, stdio: ['ignore', 'ignore', 'pipe'] });
    container.process.stderr?.on('data', (chunk: Buffer) => {
      container.log += chunk.toString();
    });
    await until('it says why', () => /not ready: the master has not loaded the module/.test(container.log));
    assert.ok(!isContainerReady());
    await assertNoRowGetsThrough(container.port);
    await registerPools(ports.pool, container.port);
    assert.match(await run(0, ['switchover', 'n2']), /do not reach the master: n2 has not loaded the module/);
    await untilWhole();
  });

  cluster.step('the restart loads the module without an error, and run-pool begins to serve', async () => {
    for (const name of ['n1', 'n2', 'n3']) installModule(name, 'new');
    await run(0, ['restart']);
    await until('run-pool is ready', isContainerReady, 60_000);
    assert.deepEqual(await pooled('select 1 as one', container.port), [{ one: 1 }]);
    await registerPools(ports.pool);
    await stopContainer();
    await writer.stop();
    assert.deepEqual(writer.errors, []);
    const rows = await (await masterNow()).server.query(`select from ${writesTable}`);
    assert.ok(writer.acknowledged.length > 0 && rows.length === writer.acknowledged.length);
  });

  cluster.step('the pool is safe only after its restart', async () => {
    const unsafe = /can pass one client's settings on to another/;
    assert.match(await run(1, ['check']), unsafe);
    await cluster.untilPrinted(local, 'status', unsafe);
    const [ini, client] = [host.read(iniFile) ?? '', await connect()];
    assert.match(await run(4, ['proxy-config', '--install']), /does not change track_extra_parameters/);
    assert.equal(host.read(iniFile), ini);
    await client.end();

    const tracked = trackedParameters();
    const marking = ini.replace(/^\* = .*/m, (line) => `${line} connect_query='${connectQuery(tracked)}'`);
    host.write(iniFile, `${marking}track_extra_parameters = ${tracked}\n`);
    host.systemctl('reload', 'pgbouncer');
    const markedSql = `select where current_setting('pg_keeper.pool', true) <> ''`;
    await until('the sessions are marked', async () => (await pooled(markedSql)).length > 0);
    assert.match(await run(1, ['check']), unsafe);
    host.write(iniFile, ini);

    assert.match(await run(0, ['proxy-config', '--install', '--restart']), /restart PgBouncer/);
    assert.doesNotMatch(await run(0, ['check']), unsafe);
    const [first, second] = [await connect(), await connect()];
    await first.query(`set work_mem = '17MB'`);
    const shown = async (one: pg.Client): Promise<string> =>
      (await one.query('show work_mem')).rows[0].work_mem;
    assert.deepEqual([await shown(second), await shown(first)], ['4MB', '17MB']);
    await Promise.all([first.end(), second.end()]);
  });

  /** It is neither the master, nor the host of the proxies. */
  let lacking: TestNode;

  cluster.step('a standby without the module fails check, and is refused as a target', async () => {
    lacking = cluster.node((await masterNow()).name === 'n3' ? 'n2' : 'n3');
    const { name } = lacking;
    installModule(name, 'old');
    await untilWhole();
    await run(0, ['restart', name]);
    await untilWhole();
    assert.match(await run(1, ['check']), new RegExp(`has not loaded the module.*pgkeeper restart ${name}`));
    const refusal = new RegExp(`${name} has not loaded the module.*would be cut off`);
    const dryRun = async (): Promise<boolean> =>
      refusal.test((await cluster.attempt(local, 'switchover', name, '--dry-run')).text);
    await until("the master's worker has found it", dryRun, 90_000, 1000);
    assert.match(await run(4, ['switchover', name]), refusal);
  });

  cluster.step('after a failover to it, no statement runs, and every command names the cause', async () => {
    const master = await masterNow();
    const third = cluster.node(
      ['n1', 'n2', 'n3'].find((one) => one !== master.name && one !== lacking.name) ?? '',
    );
    await run(0, ['priority', lacking.name, '200']);
    const connected = await connect(ports.pool, waitMs);
    await connected.query('select');
    await untilWhole();
    await cluster.switchOff(master);
    assert.equal((await cluster.untilMaster(master)).name, lacking.name);
    await assert.rejects(connected.query(forbiddenInsert));
    await connected.end();
    await assertNoRowGetsThrough(ports.pool);
    const cause = new RegExp(`do not reach the master: ${lacking.name} has not loaded the module`);
    const checked = await cluster.attempt(lacking, 'check');
    assert.equal(checked.code, 1);
    assert.match(checked.text, cause);
    await cluster.untilPrinted(lacking, 'status', cause);

    master.worker.start();
    await untilWhole();
    await run(0, ['switchover', third.name]);
    // A statement that has waited may run on this master.
    assert.deepEqual(await pooled(`select from forbidden where id = ${lacking.server.port}`), []);
  });
});
