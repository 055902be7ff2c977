/** HAProxy and PgBouncer in front of a cluster from `init` and `join`, while nodes, options and clients change. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { readConsoleSettings } from '../../../../src/postgres/upkeep/pool-console.js';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import { haproxyCfg } from '../../../../src/proxy/files/haproxy-cfg.js';
import { passwordInUserlist } from '../../../../src/proxy/files/pgbouncer-ini.js';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { pgkeeper, program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { connectTo, nodeAt, nodeOf } from '../../../support/one-address.js';
import { ReleasedProgram } from '../../../support/released-program.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const host = '127.0.0.1';

describe('the second day of a proxy', {
  concurrency: false,
  skip: whyMissing('haproxy', 'haproxy-13', 'pgbouncer-13') ?? false,
}, () => {
  const settingsOf: Record<string, Record<string, string>> = {};
  const settings = { 'pg_keeper.pgbouncer_timeout': '2s', logging_collector: 'off' };
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program,
    syncNames: 'ANY 1 (*)',
    settings,
    settingsOf,
  });
  let proxy: ConfiguredProxy;
  let master: TestNode;

  const fileOf = (name: string, { folder } = proxy) => readFileOrEmpty(join(folder, name));
  const succeed = async (...args: readonly string[]) => {
    const { code, text } = await cluster.attempt(master, ...args);
    assert.equal(code, 0, text);
    return text;
  };
  /** The only pool takes no clients. */
  const failCheck = async () => {
    const { code, text } = await cluster.attempt(master, 'check');
    assert.equal(code, 1, text);
    assert.match(text, /no pool accepts (new )?clients/);
    return text;
  };
  const repeat = (...more: readonly string[]) => succeed('proxy-config', '--out', proxy.folder, ...more);
  const restartHaproxy = () => proxy.stop('haproxy-13').then(() => proxy.startHaproxy('haproxy-13'));
  const restartPool = () => proxy.stop('pgbouncer-13').then(() => proxy.startPool());
  const settle = async () => {
    master = await cluster.untilMaster();
    await cluster.untilSettled(master.name);
  };
  const pooled = async (query: string | { name: string; text: string }, database = 'postgres') => {
    const client = await proxy.connect('app', { database });
    return (await client.query(query).finally(() => client.end())).rows;
  };

  before(async () => {
    for (const name of ['n1', 'n2', 'n3', 'n4'])
      settingsOf[name] = { 'pg_keeper.http_listen': `${host}:${await freePort(host)}` };
    await cluster.create();
    master = cluster.node('n1');
    await master.server.query(
      `create role app login password 'app'; create table orders as select 1 as id; grant all on orders to app`,
    );
    proxy = await ConfiguredProxy.create();
    await proxy.configure(master.server.conninfo(), '--apply');
    await Promise.all([restartHaproxy(), restartPool()]);
    assert.match(
      await repeat('--apply'),
      /applications .*which a switchover pauses.* migrations and dumps .* reports/,
    );
  });

  after(async () => {
    proxy?.remove();
    await cluster.remove();
  });

  cluster.step('uri --haproxy bypasses the pool, and warns of a port that does not answer', async () => {
    const { host, port } = proxy.write;
    const printed = await succeed('uri', '--haproxy', String(port), '--client-user', 'app');
    const uri = `postgresql://app@${host}:${port}/postgres?target_session_attrs=read-write&connect_timeout=3`;
    assert.ok(printed.includes(uri) && !printed.includes('warning'), printed);
    const args = ['-XAtc', 'listen jobs', uri];
    const env = { ...process.env, PGPASSWORD: 'app' };
    assert.equal(
      execFileSync(join(installation.binDirectory, 'psql'), args, { env, encoding: 'utf8' }),
      'LISTEN\n',
    );
    assert.match(await succeed('uri', '--haproxy', String(await freePort(host))), /answers on none/);
  });

  cluster.step('the options last, and an edited file is kept', async () => {
    await repeat('--max-lag', '16MB', '--set', 'default_pool_size=25', '--haproxy', 'read:maxconn 500');
    const written = fileOf('haproxy.cfg');
    assert.match(written, /lag=16777216.*maxconn 500/s);
    writeFileSync(join(proxy.folder, 'haproxy.cfg'), `${written}# mine\n`);
    assert.match(readFileOrEmpty(/is kept as (\S+);/.exec(await repeat())?.[1] ?? ''), /# mine/);
    assert.match(fileOf('pgbouncer.ini'), /default_pool_size = 25/);
    assert.equal(
      (await cluster.attempt(master, 'proxy-config', '--out', proxy.folder, '--haproxy', 'read: nonsense'))
        .code,
      2,
    );
    assert.equal(fileOf('haproxy.cfg'), written);
    assert.doesNotMatch(
      await repeat('--unset', 'default_pool_size', '--unset', 'read: maxconn 500'),
      /is kept/,
    );
    assert.doesNotMatch(
      fileOf('pgbouncer.ini') + fileOf('haproxy.cfg'),
      /default_pool_size = 25|maxconn 500/,
    );
  });

  cluster.step('the files of 0.5.0 work, and their pool gets limits', async () => {
    const [release, old] = [ReleasedProgram.build('0.5.0'), await ConfiguredProxy.create()];
    const args = ['proxy-config', '--out', old.folder, '-d', master.server.conninfo()];
    const ports = (['write', 'read', 'pool'] as const).map((one) => `--${one}-port=${old[one].port}`);
    try {
      await pgkeeper([...args, '--pooler', ...ports], {}, release?.path);
      await Promise.all([old.startHaproxy(), old.startPool()]);
      await (await old.connect()).end();
      await succeed(...args);
      await succeed(...args);
      assert.doesNotMatch(fileOf('pgbouncer.ini', old), /server_reset/);
      assert.match(fileOf('haproxy.cfg', old), /maxconn \d+ backlog/);
      assert.ok(fileOf('haproxy.cfg', old).includes(`bind ${host}:${old.read.port}`));
    } finally {
      old.remove();
      release?.end();
    }
  });

  cluster.step('check logs in through the pool, and --apply repairs its role', async () => {
    assert.match(await succeed('check', '--verbose'), /and leads to the master/);
    const busy = Promise.all(Array.from({ length: 20 }, () => pooled('select pg_sleep(1)')));
    assert.equal((await pooled('select', 'template1').finally(() => busy)).length, 1);
    await proxy.stop('haproxy-13');
    assert.match(await failCheck(), /do not reach the master/);
    await restartHaproxy();
    for (const damage of [
      `alter role pgkeeper_pool password 'other'`,
      'alter role pgkeeper_pool nologin',
      'drop function pgkeeper_pool.login',
      'drop table pgkeeper_pool.secret',
    ]) {
      await master.server.query(damage);
      if (damage.includes('nologin')) assert.match(await failCheck(), /pgkeeper_pool may not log in/);
      if (damage.includes('function')) assert.match(await failCheck(), /pgkeeper_pool\.login is missing/);
      assert.match(await repeat('--apply'), /done: (repair|create) the role/, damage);
    }
    assert.doesNotMatch(await repeat('--apply'), /done:/);
    await restartPool();
    assert.deepEqual(await pooled('table orders'), [{ id: 1 }]);
  });

  cluster.step('check names caps that are too high; with new ones, a burst locks nobody out', async () => {
    const databases = ['a', 'b', 'c', 'd', 'e'];
    for (const name of databases) await master.server.query(`create database ${name}`);
    const restartWith = async (...options: readonly string[]) => {
      await repeat(...options);
      await Promise.all([restartHaproxy(), restartPool()]);
    };
    await restartWith('--set', 'default_pool_size=100');
    assert.match(await succeed('check'), /may open 102 sessions.*leaves them 83.*--unset/);
    await restartWith('--unset', 'default_pool_size');
    assert.doesNotMatch(await succeed('check'), /may open/);
    const count = async () =>
      (await master.server.query(`select from pg_stat_activity where usename = 'app' and state = 'active'`))
        .length;
    // The lock keeps each admitted session busy. Without it, the first queries may end before the last logins.
    const holders = await Promise.all(databases.map((name) => master.server.connect('postgres', name)));
    for (const holder of holders) await holder.query('select pg_advisory_lock(1)');
    const query = 'select pg_advisory_xact_lock_shared(1), pg_sleep(0.5)';
    let [most, isOver] = [0, false];
    const burst = Promise.all(
      databases.flatMap((name) => Array.from({ length: 25 }, () => pooled(query, name))),
    ).finally(() => {
      isOver = true;
    });
    try {
      await until('the pool has all its sessions', async () => {
        most = await count();
        return most >= 23;
      });
    } finally {
      await Promise.all(holders.map((holder) => holder.end()));
    }
    while (!isOver) most = Math.max(most, await delay(50).then(count));
    await burst;
    assert.equal(most, 23);
    await until(
      'the idle sessions are closed',
      async () =>
        (await master.server.query(`select from pg_stat_activity where usename = 'app'`)).length === 0,
    );
  });

  cluster.step(
    'a command that is killed while it empties the queue leaves the limits as they were',
    async () => {
      const password = passwordInUserlist(fileOf('userlist.txt'));
      const login = `host=${host} port=${proxy.pool.port} user=pgkeeper_pool dbname=pgbouncer password=${password}`;
      const size = async () => (await readConsoleSettings(login)).get('default_pool_size');
      const clients = await Promise.all(
        Array.from({ length: 24 }, (_, i) => proxy.connect('app', { database: i % 2 ? 'a' : 'b' })),
      );
      const begun = clients.map((client) => client.query('begin').catch(() => undefined));
      const args = [program, 'proxy-config', '--renew-pools', '-d', master.server.conninfo()];
      const command = spawn(process.execPath, args, { stdio: 'ignore' });
      try {
        await until('the limit is lowered', async () => (await size()) === '1', 30_000, 20);
        command.kill('SIGKILL');
        await until('the limit is back', async () => (await size()) === '21');
        assert.doesNotMatch(master.worker.log(), /limits lowered/);
      } finally {
        command.kill('SIGKILL');
        await Promise.all([...clients.map((client) => client.end()), ...begun]);
      }
    },
  );

  cluster.step(
    'a new client gets the new columns after a migration, and --renew-pools replaces the sessions',
    async () => {
      const read = () => pooled({ name: 'read', text: 'select * from orders' });
      await read();
      await master.server.query('alter table orders add note text');
      assert.deepEqual(await read(), [{ id: 1, note: null }]);
      const client = await proxy.connect();
      const backend = async () => (await client.query('select pg_backend_pid() as pid')).rows[0].pid;
      const former = await backend();
      assert.match(await succeed('proxy-config', '--renew-pools'), /renewed pools: 127/);
      assert.notEqual(await backend(), former);
      await client.end();
    },
  );

  cluster.step('no --set lets a SET reach another client', async () => {
    const before = fileOf('pgbouncer.ini');
    for (const bad of ['max_prepared_statements=0', "track_extra_parameters=a$$;'"])
      assert.equal(
        (await cluster.attempt(master, 'proxy-config', '--out', proxy.folder, '--set', bad)).code,
        2,
      );
    assert.equal(fileOf('pgbouncer.ini'), before);
    assert.match(
      await repeat('--set', 'server_reset_query_always=1', '--set', 'track_extra_parameters=app.tenant'),
      /PgBouncer needs a restart/,
    );
    proxy.signal('pgbouncer-13', 'SIGHUP');
    await cluster.untilPrinted(
      master,
      'check',
      /has not been restarted since track_extra_parameters was changed/,
    );
    await restartPool();
    const client = await proxy.connect('app', { options: '-c app.tenant=7' });
    await client.query(`select set_config('search_path', '', false)`);
    const sql = `select current_setting('search_path') as path, coalesce(current_setting('app.tenant', true), '') as tenant`;
    assert.deepEqual(await pooled(sql), [{ path: '"$user", public', tenant: '' }]);
    assert.deepEqual((await client.query(sql)).rows, [{ path: '', tenant: '7' }]);
    await client.end();
    // The sessions for the lookup of passwords are not kept apart.
    await assert.rejects(pooled('select', 'pgkeeper_auth'), /authentication failed/);
  });

  cluster.step('the dry run and the failure name an old transaction', async () => {
    const client = await proxy.connect();
    await client.query('begin');
    const named = `pid ${(await client.query('select pg_backend_pid() as pid')).rows[0].pid}, role app, \\d+ s old`;
    await delay(2000);
    assert.match(await succeed('switchover', '--dry-run'), new RegExp(named));
    assert.match((await cluster.attempt(master, 'switchover')).text, new RegExp(`still open: ${named}`));
    await client.end();
  });

  cluster.step('a stopped pool blocks no switchover', async () => {
    await proxy.stop('pgbouncer-13');
    await failCheck();
    assert.match(await succeed('switchover', '--dry-run'), /it does not run/);
    await succeed('switchover');
    await restartPool();
    await settle();
  });

  cluster.step('the JSON of a restart names a pool that does not reach the new master', async () => {
    await until('every node votes', () => succeed('restart', master.name, '--dry-run'));
    await proxy.stop('haproxy-13');
    const text = await succeed('restart', master.name, '--json').finally(restartHaproxy);
    assert.match(text, /"warnings":\[[^\]]*do not reach the master/);
    await settle();
  });

  cluster.step('a node that the proxy lacks is named, and a switchover avoids it', async () => {
    await cluster.join('n4', master);
    await succeed('priority', 'n4', '200');
    await settle();
    await cluster.untilPrinted(master, 'check', /n4: is unknown to the proxy/);
    const refusal = await cluster.attempt(master, 'switchover', 'n4', '--dry-run');
    assert.equal(refusal.code, 4, refusal.text);
    assert.match(refusal.text, /does not know n4.*warning: n4 is unknown to the proxy/s);
    assert.match(await succeed('switchover'), /the pool \S+ reaches n[1-3]/);
    await settle();
    assert.match(
      await succeed('switchover', 'n4', '--force'),
      /n4 is unknown to the proxy.*do not reach the master/,
    );
    await settle();
    await repeat();
    await restartHaproxy();
    await cluster.untilPrinted(master, 'check', /^(?!.*(unknown to the proxy|do not reach))/);
  });

  cluster.step('a replica is left out with a word, or serves reads', async () => {
    await succeed('make-replica', 'n3');
    assert.match(await repeat(), /leaves out the replicas n3/);
    await repeat('--replicas');
    await restartHaproxy();
    await until('a read reaches it', async () => (await nodeAt(proxy.read)) === 'n3');
    assert.doesNotMatch(fileOf('haproxy.cfg'), /verdict\/n3/);
  });

  cluster.step('a reader outlasts maintenance and a stopped worker, but not a frozen server', async () => {
    const { server, worker } = cluster.node('n1');
    const session = await until('a session is on n1', async () => {
      const one = await connectTo(proxy.read);
      return (await nodeOf(one)) === 'n1' ? one : one.end().then(() => null);
    });
    const logged = server.log().length;
    await succeed('maintenance', 'n1', 'on');
    await worker.stop();
    await delay(11_000);
    assert.equal(await nodeOf(session), 'n1');
    for (const _ of cluster.nodes) assert.notEqual(await nodeAt(proxy.read), 'n1');
    assert.doesNotMatch(server.log().slice(logged), /GSS|startup packet|could not receive/);
    server.freeze();
    await assert.rejects(
      Promise.race([nodeOf(session), delay(30_000, null, { ref: false })]).finally(() => server.thaw()),
      /terminated|ECONNRESET/,
    );
    worker.start();
    await succeed('maintenance', 'n1', 'off');
    await until('it serves reads again', async () => (await nodeAt(proxy.read)) === 'n1');
  });

  cluster.step('with --balance source, a cancel reaches its query', async () => {
    await repeat('--balance', 'source');
    await restartHaproxy();
    await delay(1000);
    for (let round = 0; round < 3; round++) {
      const psql = spawn(
        join(installation.binDirectory, 'psql'),
        [`host=${host} port=${proxy.read.port} user=postgres`, '-c', 'select pg_sleep(20)'],
        { stdio: 'ignore' },
      );
      const sleepers = () =>
        Promise.all(
          cluster.nodes.map(({ server }) =>
            server.poll(`select from pg_stat_activity where wait_event = 'PgSleep'`),
          ),
        );
      await until('the query runs', async () => (await sleepers()).flat().length > 0);
      psql.kill('SIGINT');
      assert.deepEqual(await once(psql, 'exit'), [1, null]);
    }
  });

  cluster.step('a name that resolves only later is found, and outlasts its name server', async () => {
    const [dns, named] = [createSocket('udp4').bind(0, host), await ConfiguredProxy.create()];
    let isKnown = false;
    dns.on('message', (query, from) => {
      const question = query.subarray(12, query.indexOf(0, 12) + 5).toString('hex');
      const rest = isKnown
        ? `81800001000100000000${question}c00c000100010000000100047f000001`
        : `81830001000000000000${question}`;
      dns.send(Buffer.concat([query.subarray(0, 2), Buffer.from(rest, 'hex')]), from.port, host);
    });
    const listener = {
      host: 'db.test',
      port: Number(settingsOf[master.name]?.['pg_keeper.http_listen']?.split(':')[1]),
      hasTls: false,
    };
    const text = haproxyCfg({
      ...{
        heading: [],
        bind: host,
        writePort: named.write.port,
        readPort: named.read.port,
        failoverMs: 5000,
        checkMs: 100,
      },
      nodes: [{ name: master.name, server: { host: 'db.test', port: master.server.port }, listener }],
      dnsNames: ['db.test'],
      lines: [
        `resolvers: nameserver test ${host}:${dns.address().port}`,
        'defaults: default-server init-addr none',
      ],
    });
    try {
      writeFileSync(join(named.folder, 'haproxy.cfg'), text);
      writeFileSync(join(named.folder, 'userlist.txt'), '');
      await named.startHaproxy();
      await delay(1500);
      isKnown = true;
      assert.equal(await nodeAt(named.write), master.name);
      isKnown = false;
      await delay(3000);
      assert.equal(await nodeAt(named.read), master.name);
    } finally {
      named.remove();
      dns.close();
    }
  });
});
