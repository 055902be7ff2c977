/** `proxy-config --install` with a real HAProxy and PgBouncer, on a host where a script stands in for systemd. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer, Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import pg from 'pg';
import { storeRules } from '../../../../src/postgres/registry/hba.js';
import { haproxyService, poolFileLimit, poolService } from '../../../../src/process/systemd/proxy-units.js';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { program } from '../../../support/command-line.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { ProxyHost } from '../../../support/proxy-host.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const loopback = '127.0.0.1';
const folder = '/etc/pgkeeper-proxy';
const [cfg, ini, savedFile] = [
  haproxyService.configFile,
  poolService.configFile,
  `${folder}/proxy-config.json`,
];

describe('proxy-config --install', {
  concurrency: false,
  skip:
    process.getuid?.() === 0
      ? (whyMissing('haproxy-13', 'pgbouncer-13', 'dpkg-query') ?? false)
      : 'a private /etc needs root',
}, () => {
  const settingsOf: Record<string, Record<string, string>> = {};
  const cluster = new InstalledCluster({
    nodes: 2,
    installation,
    program,
    syncNames: 'ANY 1 (*)',
    settingsOf,
  });
  const ports = { write: 0, read: 0, pool: 0 };
  const clients: pg.Client[] = [];
  let host: ProxyHost;
  let master: TestNode;

  const portFlags = () => Object.entries(ports).map(([name, port]) => `--${name}-port=${port}`);
  const snapshot = () =>
    [cfg, ini, savedFile, haproxyService.dropIn, poolService.dropIn].map((path) => host.read(path));
  const run = async (expected: number, args: readonly string[], node = master) => {
    const { code, out, err } = await host.pgkeeper(node.server.dataDirectory, args);
    assert.equal(code, expected, `${out}${err}${host.logs()}`);
    return { out, err };
  };
  const install = async (args: readonly string[] = [], node = master) =>
    JSON.parse((await run(0, ['proxy-config', '--install', '--json', ...args], node)).out);
  /** The command must fail, and leave the files as they are. Returns its calls of systemctl. */
  const fails = async (code: number, pattern: RegExp, ...args: readonly string[]) => {
    const files = snapshot();
    host.takeCalls();
    assert.match((await run(code, ['proxy-config', '--install', ...args])).err, pattern);
    assert.deepEqual(snapshot(), files);
    return host.takeCalls();
  };
  const connect = async (port: number) => {
    const client = new pg.Client({
      host: master.server.host,
      port,
      user: 'app',
      password: 'app',
      database: 'postgres',
    });
    clients.push(client.on('error', () => undefined));
    await client.connect();
    return client;
  };
  const assertOnMaster = async (client: pg.Client) =>
    assert.deepEqual((await client.query('select pg_is_in_recovery() as standby')).rows, [
      { standby: false },
    ]);
  const registered = async () =>
    JSON.stringify(await master.server.query('show pg_keeper.pgbouncer')).match(/(?<=port=)\d+/g);

  before(async () => {
    for (const name of ['n1', 'n2', 'n3'])
      settingsOf[name] = { 'pg_keeper.http_listen': `${loopback}:${await freePort(loopback)}` };
    for (const name of ['write', 'read', 'pool'] as const) ports[name] = await freePort(loopback);
    host = await ProxyHost.create(ports.pool);
    await cluster.create();
    master = cluster.node('n1');
    await master.server.query(`create role app login password 'app'`);
    // These steps are about manual proxies.
    await cluster.run(master, 'set', 'pg_keeper.host_setup=off');
  });

  after(async () => {
    await Promise.all(clients.map((client) => client.end()));
    host?.remove();
    await cluster.remove();
  });

  cluster.step(
    'a missing package, an edited default, a used port and a wrong setting change nothing',
    async () => {
      const first = ['--pooler', ...portFlags()];
      const restore = host.mark('pgbouncer', 'missing');
      assert.deepEqual(await fails(4, /apt install pgbouncer/, ...first).finally(restore), []);
      const shipped = host.read(cfg) ?? '';
      host.write(cfg, `${shipped}# mine\n`);
      assert.deepEqual(await fails(4, /haproxy.cfg is not the default file.*mv /s, ...first), []);
      host.write(cfg, shipped);
      const other = createServer().listen(ports.read, master.server.host);
      await once(other, 'listening');
      assert.deepEqual(
        await fails(4, /in use outside haproxy.service.*--read-port/s, ...first).finally(() => other.close()),
        [],
      );
      assert.deepEqual(await fails(2, /does not start.*no_such/s, ...first, '--set', 'no_such=1'), []);
      assert.deepEqual(await master.server.query(`select from pg_roles where rolname = 'pgkeeper_pool'`), []);
    },
  );

  cluster.step('the dry run shows the plan, and a failed start brings back the defaults', async () => {
    const first = ['--pooler', ...portFlags()];
    assert.deepEqual(
      await fails(
        0,
        /create the role.*restart PgBouncer.*register the pool.*dry run/s,
        ...first,
        '--dry-run',
      ),
      [],
    );
    host.mark('pgbouncer', 'broken');
    await fails(1, /Job for pgbouncer.service failed.*as they were before/s, ...first);
    assert.equal(host.read(folder), null);
    for (const name of ['haproxy', 'pgbouncer'])
      assert.match(host.systemctl('show', name), /ActiveState=active.*UnitFileState=disabled.*Restart=no/s);
    await assert.rejects(connect(ports.write), /ECONNREFUSED/);
  });

  cluster.step('a stopped HAProxy whose unit reads a second file is refused, and stays stopped', async () => {
    host.systemctl('stop', 'haproxy');
    host.write('/etc/haproxy/site.cfg', '# another site\n');
    host.write('/etc/haproxy/options', '-f /etc/haproxy/site.cfg');
    await fails(4, /does not run with \S+ alone.*site\.cfg.*as they were before/s, ...portFlags());
    assert.match(host.systemctl('show', 'haproxy'), /ActiveState=inactive.*UnitFileState=disabled/s);
    host.write('/etc/haproxy/options', '');
    host.systemctl('restart', 'haproxy');
  });

  cluster.step('without --pooler it sets up HAProxy alone, also from a standby', async () => {
    // As on Debian, postgres cannot log in by TCP. So the test of the write port takes the workers' role.
    const file = join(master.server.dataDirectory, 'pg_hba.conf');
    const rules = readFileSync(file, 'utf8');
    const useRules = (text: string) => {
      writeFileSync(file, text);
      master.server.signalPostmaster('SIGHUP');
    };
    useRules(`host all postgres all scram-sha-256\n${rules}`);
    const { services, write } = await install(portFlags(), cluster.node('n2')).finally(() => useRules(rules));
    assert.deepEqual([services, write], [{ haproxy: 'reload' }, `${master.server.host}:${ports.write}`]);
    assert.equal(host.read(poolService.dropIn), null);
  });

  cluster.step(
    'one command leaves the pool registered and enabled, and a second changes nothing',
    async () => {
      const [cert, key] = [join(host.state, 'pool.crt'), join(host.state, 'pool.key')];
      const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pool'.split(
        ' ',
      );
      execFileSync('openssl', [...request, '-out', cert, '-keyout', key], { stdio: 'ignore' });
      const flags = ['--install', '--json', '--pooler', '--tls-cert', cert, '--tls-key', key];
      const { out, err } = await run(0, ['proxy-config', ...flags], cluster.node('n2'));
      assert.equal(err.match(/going to the master/g)?.length, 1, err);
      const result = JSON.parse(out);
      assert.deepEqual(
        [result.services, result.pool_registered],
        [{ haproxy: 'reload', pgbouncer: 'restart' }, true],
      );
      assert.deepEqual(await registered(), [String(ports.pool)]);
      for (const name of ['haproxy', 'pgbouncer'])
        assert.match(host.systemctl('show', name), /UnitFileState=enabled\nRestart=always\n$/);
      await assertOnMaster(await connect(ports.pool));
      // The servers have no TLS, so the pool drops it unless the certificate is given.
      assert.deepEqual((await install()).services, { haproxy: 'none', pgbouncer: 'reload' });
      host.takeCalls();
      assert.deepEqual([(await install(['--pooler'])).changes, host.takeCalls()], [[], []]);
    },
  );

  cluster.step("after a join, the advised line reloads, and no client's session ends", async () => {
    const [pooled, direct] = [await connect(ports.pool), await connect(ports.write)];
    const backend = async () => (await pooled.query('select pg_backend_pid() as pid')).rows[0].pid;
    assert.match(await cluster.join('n3', master), /run: pgkeeper proxy-config --install$/m);
    await cluster.untilSettled('n1');
    const old = await backend();
    assert.equal((await install()).services.haproxy, 'reload');
    assert.match(host.read(cfg) ?? '', /server n3 /);
    // That session went through the old process, which no longer follows the master.
    assert.notEqual(await backend(), old);
    await assertOnMaster(direct);
  });

  cluster.step('the advised line succeeds when it has admitted a pool that was locked out', async () => {
    // Release 0.8.0 could store rules that refuse the pool's own role.
    const admin = await master.server.connect();
    clients.push(admin);
    await storeRules(admin, 'current', Buffer.from('host all pgkeeper_pool all reject\n'));
    const isRefused = async () => {
      await admin.query(
        `select pg_terminate_backend(pid) from pg_stat_activity where usename = 'pgkeeper_pool'`,
      );
      return connect(ports.pool).then(
        (client) => client.end(),
        (error) => /cached error.*pg_hba.conf/.test(error.message),
      );
    };
    await until('the pool gives clients its cached error', async () => (await isRefused()) === true);
    const { services, changes } = await install(['--pooler', '--set', 'max_client_conn=700']);
    assert.deepEqual([services.pgbouncer, /pgkeeper_pool/.test(changes.join())], ['reload', true]);
    const client = await connect(ports.pool);
    await assertOnMaster(client).finally(() => client.end());
  });

  cluster.step(
    'a pool of 0.9.0 gets the files for more clients without a restart, or a refusal',
    async () => {
      const override = '/etc/systemd/system/pgbouncer.service.d/override.conf';
      host.write(override, '[Service]\nLimitNOFILE=1024\n');
      await fails(
        4,
        /needs \d+ open files.*LimitNOFILE=1024.*systemctl edit/s,
        '--set',
        'max_client_conn=1200',
      );
      rmSync(host.inside(override));
      await install(['--set', 'max_client_conn=1200']);

      // Release 0.9.0 has left the unit and the process with 1024 files.
      const pid = host.pidOf('pgbouncer');
      host.write(poolService.dropIn, host.read(poolService.dropIn)?.split(poolFileLimit)[0] ?? '');
      host.systemctl('daemon-reload');
      const { uid, gid } = statSync(`/proc/${pid}`);
      execFileSync('prlimit', [`--pid=${pid}`, '--nofile=1024:'], { uid, gid });
      const check = async () => (await run(0, ['check'])).out.replace(/\s+/g, ' ');
      assert.match(await check(), /needs \d+ open files.*only 1024.*proxy-config --install/);
      assert.equal((await install()).services.pgbouncer, 'none');
      assert.doesNotMatch(await check(), /open files/);

      const sockets = Array.from({ length: 1100 }, () => new Socket().on('error', () => undefined));
      try {
        for (const socket of sockets) await once(socket.connect(ports.pool, master.server.host), 'connect');
        const client = await connect(ports.pool);
        await assertOnMaster(client).finally(() => client.end());
      } finally {
        for (const socket of sockets) socket.destroy();
      }
      assert.equal(host.pidOf('pgbouncer'), pid);
    },
  );

  cluster.step('a reload that HAProxy has not carried out is no success', async () => {
    host.mark('haproxy', 'deaf');
    await fails(
      1,
      /HAProxy has not loaded its file.*as they were before/s,
      '--max-lag',
      '1MB',
      '--timeout',
      '5s',
    );
    await assertOnMaster(await connect(ports.pool));
  });

  cluster.step(
    'a pool with clients restarts only with --restart, and is registered at its new port',
    async () => {
      ports.pool = await freePort(loopback);
      ports.write = await freePort(loopback);
      assert.deepEqual(
        await fails(4, /has 3 clients and must restart.*listen_port.*--restart/s, ...portFlags()),
        [],
      );
      assert.equal((await install([...portFlags(), '--restart'])).services.pgbouncer, 'restart');
      assert.deepEqual(await registered(), [String(ports.pool)]);
      await assertOnMaster(await connect(ports.pool));
    },
  );

  cluster.step(
    'copies from the guide of 0.7.0 are taken over without a restart, but not after an edit',
    async () => {
      const { options, hashes } = JSON.parse(host.read(savedFile) ?? '');
      const ofFiles = { 'haproxy.cfg': hashes['haproxy.cfg'], 'pgbouncer.ini': hashes['pgbouncer.ini'] };
      host.write(savedFile, JSON.stringify({ options, hashes: ofFiles }));
      // The copies stay behind the directory.
      await run(0, ['proxy-config', '--out', folder, '--max-lag', '2MB', '--set', 'max_db_connections=12']);
      const copy = host.read(ini) ?? '';
      host.write(ini, `${copy}verbose = 1\n`);
      assert.deepEqual(await fails(4, /pgbouncer.ini differs.*--set/s), []);
      host.write(ini, copy);
      const client = await connect(ports.pool);
      assert.deepEqual((await install()).services, { haproxy: 'reload', pgbouncer: 'reload' });
      await assertOnMaster(client);
    },
  );

  cluster.step('after del-node, the advised line drops the node, and starts a stopped pool', async () => {
    assert.match((await run(0, ['del-node', 'n3'])).err, /run: pgkeeper proxy-config --install$/m);
    host.systemctl('stop', 'pgbouncer');
    assert.deepEqual((await install()).services, { haproxy: 'reload', pgbouncer: 'start' });
    assert.doesNotMatch(host.read(cfg) ?? '', /server n3 /);
    await assertOnMaster(await connect(ports.pool));
  });

  cluster.step('a run without the pool says how to set it up or retire it', async () => {
    const { warnings } = await install(['--no-pooler', '--dry-run']);
    assert.match(warnings.join(), new RegExp(`add --pooler.*--remove-pool \\S+:${ports.pool} && systemctl`));
  });

  cluster.step("the cluster's first pool adds itself to host_setup", async () => {
    await cluster.run(master, 'set', '--reset', 'pg_keeper.host_setup');
    await cluster.run(master, 'set', '--reset', 'pg_keeper.pgbouncer');
    const { changes } = await install(['--pooler', '--restart']);
    assert.match(changes.join('\n'), /for the worker.*set pg_keeper.host_setup = 'pool'.*register the pool/s);
    assert.deepEqual(await master.server.query(`select current_setting('pg_keeper.host_setup') as parts`), [
      { parts: 'pool' },
    ]);
    await assertOnMaster(await connect(ports.pool));
  });

  cluster.step('uninstall names the services, and leaves them running', async () => {
    const standby = cluster.node('n2');
    host.takeCalls();
    const { err } = await run(0, ['uninstall', '-D', standby.server.dataDirectory], standby);
    assert.match(err, /--remove-pool.*systemctl disable --now pgbouncer haproxy && rm /s);
    assert.deepEqual(host.takeCalls(), []);
  });

  cluster.step("HAProxy is not reloaded while the master's worker is down", async () => {
    await master.worker.stop();
    assert.deepEqual(await fails(4, /HAProxy would not find the master n1/), []);
  });
});
