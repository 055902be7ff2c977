/** How applications share the sessions of a pool, with one server, a real HAProxy and a real PgBouncer, and no worker. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { chownSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { renewPoolSessions } from '../../../../src/postgres/upkeep/between-logins.js';
import { askConsole } from '../../../../src/postgres/upkeep/pool-closure.js';
import { readConsoleSettings, show, withConsole } from '../../../../src/postgres/upkeep/pool-console.js';
import { installPoolLogin, poolRole } from '../../../../src/postgres/upkeep/pool-login.js';
import { PgBouncerPools } from '../../../../src/postgres/upkeep/pools.js';
import { formatUserlist } from '../../../../src/proxy/files/pgbouncer-ini.js';
import { entryLine, poolEntryHost } from '../../../../src/proxy/files/pool-limits.js';
import { PoolProbe } from '../../../../src/proxy/files/pool-probe.js';
import { PoolKeeper } from '../../../../src/proxy/jobs/pool-keeper.js';
import { formatIni } from '../../../../src/run/pool/pool-options.js';
import { until } from '../../../../src/testbed/until.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { gateFolder, gateSettings, whyNoGate } from '../../../support/gate-module.js';
import { installation, RegistryServers } from '../../../support/registry-servers.js';
import { whyMissing } from '../../../support/shipped-config.js';

const password = 'of-the-pool';
/** Those of each pool of three nodes with max_connections = 100. */
const [sessions, forOne] = [23, 21];
const databases = Array.from({ length: 26 }, (_, i) => `d${i}`);
const minuteMs = 60_000;

const moduleFolder = gateFolder(installation);

describe('the limits of a pool', {
  skip: moduleFolder === null ? whyNoGate : (whyMissing('haproxy-13', 'pgbouncer-13') ?? false),
}, () => {
  const servers = new RegistryServers(gateSettings(moduleFolder ?? ''));
  let admin: pg.Client;
  let proxy: ConfiguredProxy;
  let login: string;
  let load: { isOver: boolean; clients: Promise<unknown>[]; errors: string[] };

  const command = (text: string) => withConsole(login, 'test', (client) => askConsole(client, text));
  const limits = async () => {
    const settings = await readConsoleSettings(login);
    return ['default_pool_size', 'max_db_connections', 'server_lifetime'].map((name) => settings.get(name));
  };
  const usualLimits = [String(forOne), '0', '10'];
  const running = async (database = '%', role = '%'): Promise<number> => {
    const sql = `select from pg_stat_activity where wait_event = 'PgSleep' and datname like $1 and usename like $2`;
    return (await admin.query(sql, [database, role])).rows.length;
  };
  const untilRunning = (count: number, database?: string, role?: string) =>
    until(`${count} queries run`, async () => (await running(database, role)) >= count, minuteMs, 20);
  const untilQueued = async () => {
    await untilRunning(sessions);
    await until('a login waits in the queue', async () =>
      (await show<{ sv_login: number }>(login, 'POOLS')).some(({ sv_login }) => Number(sv_login) > 0),
    );
  };
  const queryOnce = async (database: string, role = 'app') => {
    const client = await proxy.connect(role, { database });
    await client.query('select 1').finally(() => client.end());
  };

  /** The clients repeat their query until the end of the test, which fails if one of them has had an error. */
  function work(count: number, database: string, role = 'app', maxPauseMs = 0): void {
    const repeat = async (_: unknown, place: number) => {
      const client = await proxy.connect(role, { database });
      try {
        while (!load.isOver) {
          await client.query('select pg_sleep(0.1)');
          if (maxPauseMs > 0) await delay((maxPauseMs * (place + 1)) / count);
        }
      } finally {
        await client.end();
      }
    };
    const clients = Array.from({ length: count }, repeat);
    load.clients.push(...clients.map((one) => one.catch((error) => load.errors.push(String(error)))));
  }

  before(async () => {
    await servers.create(['n1']);
    admin = await servers.master.connect();
    await installPoolLogin(admin, password);
    await admin.query(`create role app login password 'app'; create role report login password 'report'`);
    for (const name of databases) await admin.query(`create database ${name}`);
    const rules = 'host all postgres all trust\nhost all all all scram-sha-256\n';
    writeFileSync(join(servers.master.dataDirectory, 'pg_hba.conf'), rules);
    servers.master.signalPostmaster('SIGHUP');
  });
  beforeEach(async () => {
    proxy = await ConfiguredProxy.create();
    const { folder, write, pool } = proxy;
    const [target, listen] = [`${write.host}:${write.port}`, `${pool.host}:${pool.port}`];
    const entry = entryLine(poolEntryHost, write.port, sessions).replace('write:', '');
    const files = {
      'userlist.txt': formatUserlist(password),
      'pgbouncer.ini': formatIni({ target, listen, passwordFile: '', sessions: String(sessions) }, folder),
      'haproxy.cfg': `global\n maxconn 100\nlisten write\n bind ${target}\n${entry}\n server n1 ${servers.master.host}:${servers.master.port}\n`,
    };
    const { uid, gid } = statSync(folder);
    for (const [name, text] of Object.entries(files)) {
      writeFileSync(join(folder, name), text);
      chownSync(join(folder, name), uid, gid);
    }
    await Promise.all([proxy.startHaproxy('haproxy-13'), proxy.startPool()]);
    login = `host=${pool.host} port=${pool.port} user=${poolRole} dbname=pgbouncer password=${password}`;
    load = { isOver: false, clients: [], errors: [] };
  });
  afterEach(async () => {
    load.isOver = true;
    await Promise.all(load.clients);
    proxy.remove();
    assert.deepEqual(load.errors, []);
  });
  after(async () => {
    await admin.end();
    await servers.remove();
  });

  test('one application gets nearly all sessions, and can still cancel a query', async () => {
    const env = { PGPASSWORD: 'app' };
    const args = ['-X', `host=${proxy.pool.host} port=${proxy.pool.port} user=app dbname=d0`];
    const ended = new Promise<string>((resolve) => {
      const psql = join(installation.binDirectory, 'psql');
      const child = execFile(psql, [...args, '-c', 'select pg_sleep(100)'], { env }, (_, __, err) =>
        resolve(err),
      );
      untilRunning(1)
        .then(() => work(30, 'd0'))
        .then(() => untilRunning(forOne))
        .then(
          () => child.kill('SIGINT'),
          () => child.kill('SIGKILL'),
        );
    });
    assert.match(await ended, /canceling statement due to user request/);
  });

  test('one query in each of 25 other databases leaves a busy database most of its sessions', async (context) => {
    work(30, 'd0');
    await untilRunning(forOne, 'd0');
    const counts: number[] = [];
    for (const name of databases.slice(1)) {
      await queryOnce(name);
      const pools = await show<{ database: string; sv_active: number }>(login, 'POOLS');
      counts.push(Number(pools.find(({ database }) => database === 'd0')?.sv_active));
    }
    context.diagnostic(`sessions of the busy database: ${counts}`);
    assert.ok(Math.min(...counts) > sessions / 2, String(counts));
    await untilRunning(forOne, 'd0');
    assert.deepEqual(await limits(), usualLimits);
  });

  test('a database gets the sessions that 11 others have used before', async () => {
    await Promise.all(databases.slice(1, 12).flatMap((name) => [queryOnce(name), queryOnce(name)]));
    work(30, 'd0');
    await untilRunning(forOne, 'd0');
  });

  test('a second role and a third database get their share of a full pool, and the sum holds', async () => {
    work(30, 'd0');
    await untilRunning(forOne);
    work(30, 'd0', 'report');
    await untilQueued();
    work(30, 'd1');
    let most = 0;
    const haveShares = async () => {
      most = Math.max(most, await running());
      return Math.min(await running('d0', 'app'), await running('d0', 'report'), await running('d1')) >= 5;
    };
    await until('each has five sessions', haveShares, minuteMs, 20);
    assert.equal(most, sessions);
  });

  test('more busy databases than sessions all get their turn', async () => {
    for (const name of databases) work(2, name);
    for (const name of databases) await untilRunning(1, name);
  });

  test('while long transactions hold all sessions, clients log in, and the probe finds no fault', async () => {
    await queryOnce('d2');
    const holders = await Promise.all(
      Array.from({ length: sessions }, (_, i) => proxy.connect('app', { database: `d${i % 2}` })),
    );
    const probe = new PoolProbe(login, {
      database: () => 'postgres',
      passwords: async () => [password],
      isRefused: async () => false,
    });
    try {
      await Promise.all(holders.map((client) => client.query('begin')));
      await (await proxy.connect('app', { database: 'd2' })).end();
      assert.deepEqual(
        [await probe.testLogin(), await probe.testPath()],
        [{ kind: 'busy' }, { kind: 'works' }],
      );
    } finally {
      probe.end();
      await Promise.all(holders.map((client) => client.end()));
    }
  });

  test('a pause and a renewal of the sessions give no error while logins wait in the queue', async () => {
    for (const name of databases.slice(0, 3)) {
      work(15, name);
      // Some of these send a query just after the command, which is when PgBouncer would refuse them.
      work(40, name, 'app', 3000);
    }
    const events: { readonly ok?: boolean }[] = [];
    const pools = new PgBouncerPools({ nodeName: 'n1', consoles: () => [login] }, (event) => {
      events.push(event as { ok?: boolean });
    });
    for (let round = 0; round < 3; round++) {
      await untilQueued();
      pools.pause(10_000);
      await until('the pool is paused', () => events.length > 2 * round, minuteMs, 10);
      assert.equal(await running(), 0);
      assert.deepEqual(await limits(), usualLimits);
      pools.resume();
      await untilQueued();
      await renewPoolSessions(login);
      assert.deepEqual(await limits(), usualLimits);
    }
    assert.deepEqual(
      events.map(({ ok }) => ok),
      Array(6).fill(true),
    );
  });

  test('a worker restores the limits that a lost host has left lowered', async () => {
    await command('SET default_pool_size = 1');
    await command(`SET server_lifetime = '0.45'`);
    const ignore = (): undefined => undefined;
    const keeper = new PoolKeeper(login, {
      logger: { warn: ignore, info: ignore },
      warnings: { warn: ignore, clear: () => false },
      database: () => 'postgres',
      passwords: async () => [password],
      isRefused: async () => false,
      binDirectory: () => null,
      mayClose: () => true,
    });
    for (let round = 0; round < 4; round++) await keeper.run([]);
    keeper.end();
    assert.deepEqual(await limits(), usualLimits);
  });
});
