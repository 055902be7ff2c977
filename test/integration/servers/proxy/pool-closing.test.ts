/** The job that closes a broken pool, with one server and two real pools. The test runs each round of the job itself. */

import assert from 'node:assert/strict';
import { exec, spawn } from 'node:child_process';
import { chownSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, test } from 'node:test';
import { promisify } from 'node:util';
import type pg from 'pg';
import { faultOfPool, pathProblem, pollEach } from '../../../../src/cluster/polls/pool-poll.js';
import { verifyPools } from '../../../../src/cluster/requests/verify-pools.js';
import type { Registry } from '../../../../src/core/model/types.js';
import { situationAtStart } from '../../../../src/jobs/situation.js';
import { areLookupsPaused, askConsole, closureCause } from '../../../../src/postgres/upkeep/pool-closure.js';
import { readConsoleSettings, show, withConsole } from '../../../../src/postgres/upkeep/pool-console.js';
import { installPoolLogin, poolRole } from '../../../../src/postgres/upkeep/pool-login.js';
import { PgBouncerPools } from '../../../../src/postgres/upkeep/pools.js';
import { verifyPool } from '../../../../src/proxy/config/install/verify.js';
import { formatUserlist, pgbouncerIni } from '../../../../src/proxy/files/pgbouncer-ini.js';
import { poolsOfferTls } from '../../../../src/proxy/files/pool-greeting.js';
import { trackedParameters } from '../../../../src/proxy/files/pool-session.js';
import { poolAdvice } from '../../../../src/proxy/findings/pools.js';
import { PoolClosing } from '../../../../src/proxy/jobs/pool-closing.js';
import { until } from '../../../../src/testbed/until.js';
import { environment, program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { gateFolder, gateSettings, whyNoGate } from '../../../support/gate-module.js';
import { writeByUri } from '../../../support/pool-uri.js';
import { installation, RegistryServers } from '../../../support/registry-servers.js';
import { whyMissing } from '../../../support/shipped-config.js';

// Each pool of each test registers its removal.
process.setMaxListeners(100);

const password = 'of-the-pools';
const usualRules = 'host all postgres all trust\nhost all all all scram-sha-256\n';

const moduleFolder = gateFolder(installation);

describe('closing a broken pool', {
  skip: moduleFolder === null ? whyNoGate : (whyMissing('haproxy', 'pgbouncer-13') ?? false),
}, () => {
  const servers = new RegistryServers(gateSettings(moduleFolder ?? ''));
  const clients: pg.Client[] = [];
  let admin: pg.Client;
  let first: ConfiguredProxy;
  let second: ConfiguredProxy;
  let job: PoolClosing;
  let log: string[];

  const consoleOf = ({ pool }: ConfiguredProxy): string =>
    `host=${pool.host} port=${pool.port} user=${poolRole} dbname=pgbouncer`;
  const loginOf = (proxy: ConfiguredProxy, secret = password): string =>
    `${consoleOf(proxy)} password=${secret}`;
  const command = (proxy: ConfiguredProxy, text: string): Promise<unknown> =>
    withConsole(loginOf(proxy), 'test', (client) => askConsole(client, text));
  const isClosed = async (proxy: ConfiguredProxy): Promise<boolean> =>
    areLookupsPaused(
      await withConsole(loginOf(proxy), 'test', (client) => askConsole(client, 'SHOW DATABASES')),
    );
  const waitSeconds = async (): Promise<string | undefined> =>
    (await readConsoleSettings(loginOf(first))).get('query_wait_timeout');
  const write = (): Promise<number> => writeByUri(installation.binDirectory, [first.pool, second.pool]);
  const session = async (proxy: ConfiguredProxy): Promise<pg.Client> => {
    const client = await proxy.connect();
    clients.push(client);
    return client;
  };

  const newJob = (listed = [first, second]): PoolClosing =>
    new PoolClosing({
      nodeName: 'n1',
      logger: { warn: (text: string) => log.push(text), info: (text: string) => log.push(text) },
      warnings: { warn: (_, text = '') => void log.push(text), clear: () => false },
      worker: {
        registry: { nodes: [] } as unknown as Registry,
        isStarved: () => false,
        isDrill: () => false,
      },
      settings: () => ({
        pgbouncer: listed.map(consoleOf),
        ownConninfo: servers.master.conninfo(),
        binDirectory: installation.binDirectory,
        dataDirectory: null,
      }),
      situation: () => ({ ...situationAtStart, isMaster: true }),
      masterConninfo: () => servers.master.conninfo(),
    });
  const rounds = async (count: number): Promise<void> => {
    for (let round = 0; round < count; round++) await job.run((work) => work(admin, false));
  };

  function writeFile({ folder }: ConfiguredProxy, name: string, text: string): void {
    const { uid, gid } = statSync(folder);
    writeFileSync(join(folder, name), text);
    chownSync(join(folder, name), uid, gid);
  }

  /** The server sees each pool at an address of its own, as if each had a host. */
  async function startProxy(source: string): Promise<ConfiguredProxy> {
    const proxy = await ConfiguredProxy.create();
    const { host, port } = servers.master;
    const userlistFile = join(proxy.folder, 'userlist.txt');
    const plan = { heading: [], database: 'postgres', takesMd5: false, tls: null, failoverMs: 5000 };
    writeFile(proxy, 'userlist.txt', formatUserlist(password));
    writeFile(
      proxy,
      'pgbouncer.ini',
      pgbouncerIni({
        ...plan,
        listen: proxy.pool,
        target: proxy.write,
        userlistFile,
        tracked: trackedParameters(),
      }),
    );
    writeFile(
      proxy,
      'haproxy.cfg',
      `global\n maxconn 100\nlisten write\n bind ${proxy.write.host}:${proxy.write.port}\n server n1 ${host}:${port} source ${source}\n`,
    );
    await Promise.all([proxy.startHaproxy(), proxy.startPool()]);
    return proxy;
  }

  async function useRules(rules: string): Promise<void> {
    const loadedAt = async (): Promise<string> =>
      JSON.stringify(await servers.master.query('select pg_conf_load_time()::text'));
    const before = await loadedAt();
    writeFileSync(join(servers.master.dataDirectory, 'pg_hba.conf'), rules);
    servers.master.signalPostmaster('SIGHUP');
    await until('the server has loaded the rules', async () => (await loadedAt()) !== before);
  }

  async function editIni(edit: (text: string) => string): Promise<void> {
    writeFile(first, 'pgbouncer.ini', edit(readFileSync(join(first.folder, 'pgbouncer.ini'), 'utf8')));
    await command(first, 'RELOAD');
  }

  async function assertClosed(cause: RegExp, secret = password): Promise<void> {
    assert.equal(await write(), second.pool.port, log.join('\n'));
    assert.match(
      (await pathProblem(loginOf(first, secret), 'postgres', 'n1')) ?? '',
      /closed to new clients/,
    );
    assert.match((await closureCause(loginOf(first, secret))) ?? '', cause);
    assert.equal(await isClosed(second), false);
  }

  /** The very first client must succeed. */
  async function assertOpens(): Promise<void> {
    await rounds(1);
    assert.equal(await write(), first.pool.port, log.join('\n'));
    assert.equal(await waitSeconds(), '120');
    await until('psql has left the console', async () => (await closureCause(loginOf(first))) === null);
  }

  async function closeByDeadHaproxy(): Promise<void> {
    await first.stop('haproxy');
    await rounds(1);
    assert.ok(await isClosed(first), log.join('\n'));
  }

  const clientCount = async (): Promise<number> => (await show(loginOf(first), 'CLIENTS')).length;

  /** Begins logins at the closed pool, and leaves as a client does after its connect_timeout. */
  async function abandonLogins(count: number): Promise<void> {
    const parameters = Buffer.from('\0\0\0\0\0\x03\0\0user\0app\0database\0postgres\0\0', 'latin1');
    parameters.writeInt32BE(parameters.length);
    for (let sent = 0; sent < count; sent++)
      await new Promise<void>((resolve) =>
        connect(first.pool)
          .on('error', () => undefined)
          .unref()
          .end(parameters, resolve),
      );
    const waiting = async (): Promise<number> =>
      (await show<{ state: string }>(loginOf(first), 'CLIENTS')).filter(({ state }) => /^waiting/.test(state))
        .length;
    await until('the logins wait', async () => (await waiting()) >= count);
  }

  before(async () => {
    await servers.create(['n1']);
    admin = await servers.master.connect();
    await installPoolLogin(admin, password);
    await admin.query(`create role app login password 'app'`);
  });
  beforeEach(async () => {
    await useRules(usualRules);
    [first, second] = [await startProxy('127.0.0.11'), await startProxy('127.0.0.12')];
    [log, job] = [[], newJob()];
    await rounds(1);
    assert.equal(await write(), first.pool.port);
  });
  afterEach(() => {
    job.stop();
    for (const client of clients.splice(0)) void client.end();
    for (const proxy of [first, second]) proxy.remove();
  });
  after(async () => {
    await admin.end();
    await servers.remove();
  });

  test('a dead HAProxy closes its pool, frees a waiting client, and the repair opens the pool', async () => {
    const connected = await session(first);
    await first.stop('haproxy');
    await until(
      'the pool has lost its sessions',
      async () => (await show(loginOf(first), 'SERVERS')).length === 0,
    );
    const waiting = connected.query('select').then(String, String);
    await until('PgBouncer fails clients at once', () =>
      write().then(
        () => false,
        (error) => /has been failing/.test(error.message),
      ),
    );
    await rounds(1);
    await assertClosed(/connect failed/);
    assert.match(await waiting, /query_wait_timeout/);
    await first.startHaproxy();
    await assertOpens();
    assert.equal(log.length, 2, log.join('\n'));
  });

  test('a frozen HAProxy closes its pool, and holds up no switchover', async () => {
    first.signal('haproxy', 'SIGSTOP');
    // The first round may be faster than the signal.
    await rounds(2);
    await assertClosed(/timeout/);
    const events: { readonly kind: string }[] = [];
    const consoles = () => [first, second].map(consoleOf);
    const pools = new PgBouncerPools({ nodeName: 'n1', consoles, password: async () => password }, (event) =>
      events.push(event),
    );
    pools.pause(5000);
    assert.deepEqual(await until('a switchover has paused the pools', () => events.shift()), {
      kind: 'pools-paused',
      ok: true,
      detail: '',
    });
    pools.resume();
    assert.deepEqual(await until('the pools are resumed', () => events.shift()), {
      kind: 'pools-resumed',
      ok: true,
      detail: '',
      resumed: 2,
      named: 2,
    });
    first.signal('haproxy', 'SIGCONT');
    await assertOpens();
  });

  for (const [what, rules, cause] of [
    ['every role', `host all all 127.0.0.11/32 reject\n${usualRules}`, /pg_hba.conf rejects/],
    [
      "every role but the pool's own",
      `host all postgres,${poolRole} all scram-sha-256\nhost all app 127.0.0.12/32 scram-sha-256\n`,
      /admit no application from its address 127.0.0.11/,
    ],
  ] as const)
    test(`a rule that refuses ${what} from one host closes that pool, and cuts no session`, async () => {
      const working = await session(first);
      await working.query('begin');
      await useRules(`host all postgres 127.0.0.1/32 trust\n${rules}`);
      await rounds(3);
      await assertClosed(cause);
      const detail = (await closureCause(loginOf(first))) ?? '';
      const { fix } = poolAdvice({ address: 'a', kind: 'path', isOwn: true, detail }, 'n1', 'unknown');
      assert.match(fix, what === 'every role' ? /admits the role pgkeeper_pool/ : /hba --file/);
      await working.query('commit');
      await working.query('select');
      await useRules(usualRules);
      await assertOpens();
      await working.query('select');
    });

  test('a stale password closes the pool, whose console has that password too', async () => {
    writeFile(first, 'userlist.txt', formatUserlist('stale'));
    await first.stop('pgbouncer-13');
    await first.startPool();
    await rounds(1);
    await assertClosed(/password authentication failed/, 'stale');
    writeFile(first, 'userlist.txt', formatUserlist(password));
    await withConsole(loginOf(first, 'stale'), 'test', (client) => askConsole(client, 'RELOAD'));
    await assertOpens();
  });

  for (const [what, text] of [
    ['empty', ''],
    ['truncated', `"other" "kept"\n${formatUserlist(password).slice(0, -5)}`],
    ['missing', null],
  ] as const)
    for (const restarts of [false, true])
      test(`a userlist.txt that is ${what} ${restarts ? 'at a start' : 'in a running pool'} traps no client`, async () => {
        const file = join(first.folder, 'userlist.txt');
        if (restarts) await first.stop('pgbouncer-13');
        if (text === null) rmSync(file);
        else writeFile(first, 'userlist.txt', text);
        if (restarts) await first.startPool();
        else await command(first, 'RELOAD').catch(() => undefined);
        // Without sessions on the server, the pool needs its password for the next client.
        await admin.query(
          `select pg_terminate_backend(pid, 5000) from pg_stat_activity where usename = '${poolRole}'`,
        );
        await until('the first pool serves, and is open', async () => {
          await rounds(1);
          return (await write()) === first.pool.port && !(await isClosed(first));
        });
        assert.match(log.join('\n'), /userlist.txt had lost the pool's password/);
        assert.equal(
          readFileSync(file, 'utf8'),
          formatUserlist(password) + (what === 'truncated' ? '"other" "kept"\n' : ''),
        );
      });

  test('run-pool closes its pool while its password file is wrong', async (context) => {
    await first.stop('pgbouncer-13');
    const { folder, pool, write: target } = first;
    writeFile(first, 'password', 'wrong');
    writeFileSync(join(folder, 'pgbouncer'), '#!/bin/sh\nexec pgbouncer-13 "$@"\n', { mode: 0o755 });
    const flags = [`--target=${target.host}:${target.port}`, `--listen=${pool.host}:${pool.port}`];
    const { uid, gid } = statSync(folder);
    const env = environment({
      PATH: `${folder}:${installation.binDirectory}:${process.env['PATH']}`,
      TMPDIR: folder,
    });
    const child = spawn(
      process.execPath,
      [program, 'run-pool', ...flags, `--password-file=${folder}/password`],
      { uid, gid, env, stdio: 'ignore' },
    );
    context.after(() => child.kill());
    const mark = join(folder, `pgkeeper-pool-${pool.port}.closed`);
    for (const isAtStart of [true, false]) {
      if (!isAtStart) {
        writeFile(first, 'password', 'wrong');
        await until('the pool has the wrong password', () =>
          withConsole(loginOf(first, 'wrong'), 'test', async () => true),
        );
        await admin.query(
          `select pg_terminate_backend(pid, 5000) from pg_stat_activity where usename = '${poolRole}'`,
        );
      }
      await until('the pool is closed', () => existsSync(mark));
      await until('the console shows the cause', () => closureCause(loginOf(first, 'wrong')));
      await assertClosed(/password authentication failed/, 'wrong');
      writeFile(first, 'password', password);
      await until('the pool is open', () => !existsSync(mark));
      assert.equal(await write(), pool.port);
    }
  });

  test('a full pool is called full at once, after a switchover too, and does not undo new files', async () => {
    await session(first);
    await command(first, 'SET max_client_conn = 1');
    const polls = await pollEach([consoleOf(first)], servers.master.conninfo());
    const target = { registry: { master: 'n1' } as Registry, database: 'postgres', hasMaster: true };
    const fault = await faultOfPool(consoleOf(first), polls[0] ?? assert.fail(), target);
    const full = /^the pool \S+ is full, so it refuses further clients: no more connections allowed/;
    assert.match(poolAdvice(fault ?? assert.fail(), 'n1', 'unknown').text, full);
    assert.match((await verifyPools(polls, servers.master.conninfo(), 'n1')).join(), full);
    await verifyPool(loginOf(first), 'postgres', 'n1', 10_000);
  });

  test("a server that cannot give the console's password is named, and not a missing .pgpass", async () => {
    const [poll] = await pollEach([consoleOf(first)], `${servers.master.conninfo()} port=1`);
    assert.match(
      poll?.text ?? '',
      /not tested, because its password could not be read from the server: .*refused/i,
    );
  });

  test('a wrong port for the lookups alone keeps the pool closed', async () => {
    const [right, wrong] = [`port=${first.write.port} dbname`, `port=${first.read.port} dbname`];
    await editIni((text) => text.replace(right, wrong));
    await rounds(2);
    await assertClosed(/./);
    assert.equal(log.length, 1, log.join('\n'));
    await editIni((text) => text.replace(wrong, right));
    await assertOpens();
  });

  test('nothing closes when all probes fail together', async () => {
    await useRules(`host all ${poolRole} all reject\n${usualRules}`);
    await rounds(3);
    await useRules(usualRules);
    await Promise.all([first, second].map((proxy) => proxy.stop('haproxy')));
    await rounds(1);
    await Promise.all([first, second].map((proxy) => proxy.startHaproxy()));
    await rounds(1);
    assert.deepEqual(log, []);
  });

  test("a paused pool, a full pool and one role's failed login close nothing", async () => {
    for (const what of ['', 'postgres', 'pgkeeper_auth']) {
      await command(first, `PAUSE ${what}`);
      await rounds(what === 'postgres' ? 3 : 1);
      await command(first, `RESUME ${what}`);
    }
    await useRules(`host all app 127.0.0.11/32 reject\n${usualRules}`);
    await rounds(3);
    await useRules(usualRules);
    await (await session(first)).query('begin');
    for (const limit of ['max_db_connections', 'max_client_conn']) {
      await command(first, `SET ${limit} = 1`);
      await rounds(3);
    }
    assert.deepEqual(log, []);
  });

  test('a closed pool can be paused, resumed and reloaded, and opens when no other pool works', async () => {
    await closeByDeadHaproxy();
    for (const text of ['PAUSE', 'RESUME', 'RELOAD']) {
      await Promise.all([first, second].map((proxy) => command(proxy, text)));
      await rounds(text === 'PAUSE' ? 3 : 1);
    }
    await assertClosed(/./);
    assert.equal(await waitSeconds(), '14.5');
    await second.stop('pgbouncer-13');
    await rounds(2);
    assert.deepEqual([await isClosed(first), await waitSeconds()], [false, '120']);
    assert.match(log.join('\n'), /again, because no other pool works$/);
  });

  test('logins that have given up do not fill a closed pool', async () => {
    await closeByDeadHaproxy();
    await abandonLogins(200);
    await rounds(1);
    assert.equal(await waitSeconds(), '4.5');
    await until('PgBouncer has dropped them', async () => (await clientCount()) < 10);
    await assertClosed(/./);
  });

  test('the pool opens when the job ends, and the next worker opens a pool that was left closed', async () => {
    await closeByDeadHaproxy();
    job.stop();
    await until('the pool is open', async () => !(await isClosed(first)) && (await waitSeconds()) === '120');
    for (const text of [`SET query_wait_timeout = '14.5'`, 'PAUSE pgkeeper_auth']) await command(first, text);
    await first.startHaproxy();
    job = newJob();
    await assertOpens();
  });

  test('a pool that was left closed opens when it is the only one, and is not closed again', async () => {
    for (const text of [`SET query_wait_timeout = '14.5'`, 'PAUSE pgkeeper_auth']) await command(first, text);
    job.stop();
    job = newJob([first]);
    await assertOpens();
    await first.stop('haproxy');
    await rounds(4);
    assert.equal(await isClosed(first), false);
  });

  test('a login that a full master has refused does not count as a working pool', async (context) => {
    await admin.query(`alter role ${poolRole} connection limit 0`);
    context.after(() => admin.query(`alter role ${poolRole} connection limit -1`));
    await first.stop('haproxy');
    await rounds(1);
    assert.deepEqual(log, []);
  });

  test('a few waiting logins are dropped sooner if connected clients take most places', async () => {
    for (let count = 0; count < 30; count++) await session(first);
    await command(first, 'SET max_client_conn = 45');
    await closeByDeadHaproxy();
    await abandonLogins(4);
    await rounds(1);
    assert.equal(await waitSeconds(), '4.5');
  });

  test('the advice for a pause or a disabled database works as printed', async () => {
    const { host, port } = servers.master;
    const env = { PATH: installation.binDirectory, PGHOST: host, PGPORT: String(port), PGUSER: 'postgres' };
    const target = { registry: { master: 'n1' } as Registry, database: 'postgres', hasMaster: true };
    const faultNow = async () => {
      const [poll] = await pollEach([consoleOf(first)], servers.master.conninfo());
      return faultOfPool(consoleOf(first), poll ?? assert.fail(), target);
    };
    // PgBouncer lists a database only while that database has a client or a session.
    await session(first);
    for (const text of ['PAUSE', 'PAUSE postgres', 'DISABLE postgres']) {
      await command(first, text);
      const { fix } = poolAdvice((await faultNow()) ?? assert.fail(text), 'n1', 'unknown');
      await promisify(exec)(fix.split('\n')[1] ?? assert.fail(fix), { env });
      assert.equal(await faultNow(), null, text);
    }
  });

  test('the pools say whether they offer TLS', async () => {
    const pools = [first, second].map(consoleOf);
    await second.stop('pgbouncer-13');
    assert.deepEqual([await poolsOfferTls(pools), await poolsOfferTls(pools.slice(1))], [false, null]);
  });

  test('the first test after a repair is not failed by the cached error', async () => {
    await useRules(`host all ${poolRole} all reject\n${usualRules}`);
    await command(first, 'RECONNECT');
    assert.match((await pathProblem(loginOf(first), 'postgres', 'n1')) ?? '', /pg_hba.conf rejects/);
    await useRules(usualRules);
    assert.equal(await pathProblem(loginOf(first), 'postgres', 'n1'), null);
  });
});
