/**
 * The sessions of a lost host end, on every port and in every state, and those of live clients stay. The hosts are network
 * namespaces: two nodes, a proxy without a node, and an application.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { UnansweredSockets } from '../../../../src/process/unanswered-sockets.js';
import { haproxyCfg } from '../../../../src/proxy/files/haproxy-cfg.js';
import { dropLostHaproxyClients } from '../../../../src/proxy/files/lost-clients.js';
import { passwordInUserlist } from '../../../../src/proxy/files/pgbouncer-ini.js';
import { serverKeepalives } from '../../../../src/settings/keepalives.js';
import type { TestServer } from '../../../../src/testbed/server.js';
import { until } from '../../../../src/testbed/until.js';
import { atExit } from '../../../support/at-exit.js';
import { environment, program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { Hosts, whyNoHosts } from '../../../support/hosts.js';
import type { Address } from '../../../support/http-client.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const promisedMs = 30_000;
const inTransaction = 'begin; select pg_advisory_xact_lock_shared(1);';
const rowsSql = (count: number, more = ''): string =>
  `copy (select repeat('x', 999)${more} from generate_series(1, ${count})) to stdout;`;

/** What psql runs, and the state in which its session then is. */
const workloads = {
  idle: ['select pg_advisory_lock_shared(1);', 'idle'],
  transaction: [inTransaction, 'idle in transaction'],
  statement: [`${inTransaction} select pg_sleep(600);`, 'active'],
  receiving: [`${inTransaction} ${rowsSql(60_000, ', pg_sleep(0.01)')}`, 'active'],
  /** The answer goes out just before the first keepalive would, which is the worst moment. */
  'late answer': [`${inTransaction} select pg_advisory_xact_lock_shared(2);`, 'active'],
} as const;

/** More than all buffers on the way hold. */
const stalledRows = 40_000;

describe('the sessions of a lost host', {
  concurrency: false,
  skip: whyNoHosts() ?? whyMissing('haproxy-13', 'pgbouncer-13') ?? false,
}, () => {
  const hosts = new Hosts(['n1', 'n2', 'proxy', 'app']);
  const cluster = new InstalledCluster({
    nodes: 2,
    installation,
    program,
    placeOf: (name) => hosts.placeOf(name),
    settings: { 'pg_keeper.http_listen': '*:8008', fsync: 'off' },
  });
  const children: ChildProcess[] = [];
  const proxies: ConfiguredProxy[] = [];
  let ownHaproxy: ChildProcess | undefined;
  let master: TestServer;
  /** By name. The ports of `lostProxy` are on the host that is lost. */
  let ports: Record<string, Address>;
  let lostProxy: Record<string, Address>;
  let watchHaproxy: () => Promise<unknown>;

  const removeNow = (): void => {
    ownHaproxy?.kill();
    for (const child of children) child.kill('SIGKILL');
    for (const proxy of proxies) proxy.remove();
    hosts.remove();
  };

  function start(host: string | null, command: readonly string[], variables = {}): ChildProcess {
    const prefix = host === null ? [] : ['ip', 'netns', 'exec', hosts.placeOf(host).namespace];
    const [first = '', ...rest] = [...prefix, ...command];
    const child = spawn(first, rest, {
      env: environment(variables),
      stdio: ['pipe', 'pipe', 'ignore'],
      cwd: '/',
    });
    children.push(child);
    return child;
  }

  function psql(host: string | null, name: string, to: Address, sql: string, user = 'app'): ChildProcess {
    const conninfo = `host=${to.host} port=${to.port} user=${user} dbname=postgres application_name='test ${name}'`;
    const command = [join(installation.binDirectory, 'psql'), '-XqAt', '-v', 'ON_ERROR_STOP=1', conninfo];
    const child = start(host, command, { PGPASSWORD: 'app' });
    child.stdin?.write(`${sql}\n`);
    return child;
  }

  /** The state of each session of this test, on both nodes. */
  async function sessions(): Promise<Map<string, string>> {
    const sql = `select substr(application_name, 6) as name, state from pg_stat_activity
      where application_name like 'test %' and pid in (select pid from pg_locks where locktype = 'advisory')`;
    const rows = await Promise.all(
      cluster.nodes.map(({ server }) => server.query<{ name: string; state: string }>(sql)),
    );
    return new Map(rows.flat().map(({ name, state }) => [name, state]));
  }

  const untilListening = (address: Address): Promise<unknown> =>
    until(`port ${address.port} listens`, () => {
      const socket = connect(address);
      return once(socket, 'connect').finally(() => socket.destroy());
    });

  async function startProxy(host: string): Promise<ConfiguredProxy> {
    const proxy = ConfiguredProxy.on(hosts.placeOf(host));
    proxies.push(proxy);
    await proxy.configure(master.conninfo(), '--apply');
    await proxy.startHaproxy('haproxy-13');
    await proxy.startPool();
    return proxy;
  }

  /** A worker manages only an HAProxy that root has installed. So this process does that part for one of its own. */
  async function startWatchedHaproxy(): Promise<string> {
    const bind = master.host.replace(/\d+$/, '254');
    const nodes = cluster.nodes.map(({ name, server }) => ({
      name,
      server,
      listener: { host: server.host, port: 8008, hasTls: false },
    }));
    const cfg = haproxyCfg({
      heading: [],
      bind,
      writePort: 5000,
      readPort: 5001,
      nodes,
      failoverMs: 5000,
      checkMs: 500,
    });
    const [file, path] = [join(cluster.folder, 'haproxy.cfg'), join(cluster.folder, 'haproxy.sock')];
    writeFileSync(file, cfg);
    ownHaproxy = spawn('haproxy-13', ['-W', '-db', '-f', file, '-S', path], { stdio: 'ignore' });
    await untilListening({ host: bind, port: 5000 });
    const sockets = new UnansweredSockets();
    const servers = cluster.nodes.map(
      ({ server }) => `${server.conninfo('pgkeeper')} passfile=${cluster.passfile}`,
    );
    const ask = (command: string): Promise<string> => text(connect(path).end(`${command}\n`));
    watchHaproxy = async () => dropLostHaproxyClients(ask, cfg, servers, await sockets.poll());
    return bind;
  }

  async function startRunPool({ folder, write }: ConfiguredProxy): Promise<Address> {
    const { uid, gid } = statSync(folder);
    const passwordFile = join(folder, 'password');
    writeFileSync(passwordFile, passwordInUserlist(readFileSync(join(folder, 'userlist.txt'), 'utf8')) ?? '');
    writeFileSync(join(folder, 'pgbouncer'), '#!/bin/sh\nexec setpriv --pdeathsig KILL pgbouncer-13 "$@"\n', {
      mode: 0o755,
    });
    const address = { host: write.host, port: 6433 };
    const flags = [`--target=${write.host}:${write.port}`, `--listen=${address.host}:${address.port}`];
    const asOwner = ['setpriv', `--reuid=${uid}`, `--regid=${gid}`, '--clear-groups'];
    start(
      'n2',
      [...asOwner, process.execPath, program, 'run-pool', ...flags, `--password-file=${passwordFile}`],
      {
        PATH: `${folder}:${process.env['PATH']}`,
        TMPDIR: folder,
      },
    );
    await untilListening(address);
    return address;
  }

  before(async () => {
    atExit(removeNow);
    hosts.create();
    await cluster.create();
    master = cluster.node('n1').server;
    await master.query(`create role app login password 'app'; create role patient login password 'app';
      alter role patient set tcp_user_timeout = 0; alter role patient set tcp_keepalives_idle = 0`);
    const rules = join(cluster.folder, 'rules.conf');
    writeFileSync(rules, 'host all postgres all trust\nhost all all all scram-sha-256\n');
    await cluster.run(cluster.node('n1'), 'hba', '--file', rules);
    const [onNode, alone] = [await startProxy('n2'), await startProxy('proxy')];
    assert.ok((await onNode.configure(master.conninfo(), '--apply')).pool_registered);
    const haproxy = await startWatchedHaproxy();
    ports = {
      server: master,
      write: { host: haproxy, port: 5000 },
      read: { host: haproxy, port: 5001 },
      pool: onNode.pool,
      'run-pool': await startRunPool(onNode),
    };
    lostProxy = { 'lost write': alone.write, 'lost pool': alone.pool };
  });

  after(async () => {
    await cluster.remove();
    removeNow();
  });

  const keepalivesOf = async (server: TestServer): Promise<Record<string, string>> => {
    const sql = 'select name, reset_val from pg_settings where name = any($1)';
    const rows = await server.query<{ name: string; reset_val: string }>(sql, [
      Object.keys(serverKeepalives),
    ]);
    return Object.fromEntries(rows.map(({ name, reset_val }) => [name, reset_val]));
  };
  const untilKeepalives = (server: TestServer, changes: Record<string, string> = {}): Promise<unknown> =>
    until(`${server.name} has the keepalives`, async () => {
      assert.deepEqual(await keepalivesOf(server), { ...serverKeepalives, ...changes });
      return true;
    });

  cluster.step('end within 30 s, while live clients that do not read keep theirs', async () => {
    for (const { server } of cluster.nodes) await untilKeepalives(server);
    const blockers = await Promise.all(cluster.nodes.map(({ server }) => server.connect()));
    for (const blocker of blockers) await blocker.query('select pg_advisory_lock(2)');
    const lost = new Map<string, string>();
    for (const [port, address] of Object.entries({ ...ports, ...lostProxy }))
      for (const [workload, [sql, state]] of Object.entries(workloads)) {
        // An idle client of a pool has no session.
        if (workload === 'idle' && port.endsWith('pool')) continue;
        psql(port in lostProxy ? null : 'app', `${port}, ${workload}`, address, sql).stdout?.resume();
        lost.set(`${port}, ${workload}`, state);
      }
    psql('app', 'superuser', master, workloads.receiving[0], 'postgres').stdout?.resume();
    lost.set('superuser', 'active');
    const kept = new Map<string, string>();
    for (const workload of ['idle', 'receiving'] as const) {
      psql('app', `own settings, ${workload}`, master, workloads[workload][0], 'patient').stdout?.resume();
      kept.set(`own settings, ${workload}`, workloads[workload][1]);
    }
    const stalled = Object.entries(ports).map(([port, address]) => {
      kept.set(`${port}, stalled`, 'active');
      const sql = `begin; do 'begin perform pg_advisory_xact_lock_shared(1); end'; ${rowsSql(stalledRows)} commit;`;
      return psql('n1', `${port}, stalled`, address, sql);
    });
    await until(
      'all clients work',
      async () => {
        assert.deepEqual(await sessions(), new Map([...lost, ...kept]));
        return true;
      },
      60_000,
      500,
    );
    const streamSql =
      'select pid from pg_stat_replication union all select pid from pg_stat_activity where application_name ~ $1 order by 1';
    const ofWorkers = await master.query(streamSql, ['^pgk ']);

    // With a fixed ARP entry, nothing tells the other hosts of the loss, as behind a router.
    for (const name of ['app', 'proxy']) {
      hosts.unplug(name);
      for (const node of ['n1', 'n2']) hosts.cutOneWay(node, name);
    }
    const lostAt = performance.now();
    const released = delay(4500).then(() => Promise.all(blockers.map((blocker) => blocker.end())));
    const endedMs = new Map<string, number>();
    while (performance.now() - lostAt < promisedMs) {
      await watchHaproxy();
      const left = await sessions();
      for (const name of lost.keys())
        if (!left.has(name) && !endedMs.has(name)) endedMs.set(name, Math.round(performance.now() - lostAt));
      await delay(1000);
    }
    await released;
    console.log(
      `the sessions ended after ${Math.min(...endedMs.values())} to ${Math.max(...endedMs.values())} ms`,
    );
    assert.deepEqual(await sessions(), kept);
    assert.ok(Math.min(...endedMs.values()) >= 14_000, 'a short cut ends no session');
    assert.deepEqual(await master.query(streamSql, ['^pgk ']), ofWorkers);
    for (const child of stalled) {
      child.stdin?.end();
      const [output, [code]] = await Promise.all([text(child.stdout ?? assert.fail()), once(child, 'exit')]);
      assert.deepEqual([output.length, code], [1000 * stalledRows, 0]);
    }
  });

  cluster.step(
    "a replaced postgresql.conf gets the keepalives again, but keeps the operator's 0",
    async () => {
      const { server } = cluster.node('n2');
      const file = join(server.dataDirectory, 'postgresql.conf');
      const without = readFileSync(file, 'utf8').replace(
        /^(tcp_keepalives|client_connection_check).*\n/gm,
        '',
      );
      writeFileSync(file, `${without}tcp_keepalives_idle = 0\n`);
      await server.query('select pg_reload_conf()');
      await until('the lines are back', () => /^tcp_keepalives_count/m.test(readFileSync(file, 'utf8')));
      await untilKeepalives(server, { tcp_keepalives_idle: '0' });
      appendFileSync(file, 'tcp_keepalives_count = 9\n');
      await server.query('select pg_reload_conf()');
      await untilKeepalives(server, { tcp_keepalives_idle: '0', tcp_keepalives_count: '9' });
    },
  );
});
