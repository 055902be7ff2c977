/** The worker keeps its host's real HAProxy and PgBouncer current. A script stands in for systemd. */

import assert from 'node:assert/strict';
import { readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { readConsoleSettings, withConsole } from '../../../../src/postgres/upkeep/pool-console.js';
import { managedProxyFolder } from '../../../../src/process/systemd/proxy-units.js';
import { childrenOf } from '../../../../src/process/tcp-sockets.js';
import { workerFiles } from '../../../../src/proxy/files/managed.js';
import { passwordInUserlist } from '../../../../src/proxy/files/pgbouncer-ini.js';
import { makeTestFolder, type TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { makeCertificates } from '../../../support/certificates.js';
import { program } from '../../../support/command-line.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { ProxyHost } from '../../../support/proxy-host.js';
import { setOwnCertificate } from '../../../support/server-certificate.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const savedFile = '/etc/pgkeeper-proxy/proxy-config.json';
const minuteMs = 60_000;

describe('managed proxies', {
  concurrency: false,
  skip:
    process.getuid?.() === 0
      ? (whyMissing('haproxy-13', 'pgbouncer-13', 'dpkg-query') ?? false)
      : 'a private /etc needs root',
}, () => {
  const tls = makeTestFolder();
  const settingsOf: Record<string, Record<string, string>> = {};
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program,
    syncNames: 'ANY 1 (*)',
    settings: {
      max_connections: '60',
      ssl: 'on',
      ssl_cert_file: join(tls, 'server.crt'),
      ssl_key_file: join(tls, 'server.key'),
    },
    settingsOf,
  });
  const ports = { write: 0, read: 0, pool: 0 };
  const clients: pg.Client[] = [];
  let host: ProxyHost;
  /** The proxies are on the host of this standby. */
  let local: TestNode;
  let master: TestNode;

  const run = async (expected: number, args: readonly string[], node = local) => {
    const { code, out, err } = await host.pgkeeper(node.server.dataDirectory, args);
    assert.equal(code, expected, `${out}${err}${host.logs()}`);
    return `${out}${err}`.replace(/\s+/g, ' ');
  };
  const connect = async (port: number, options: pg.ClientConfig = {}) => {
    const login = { host: local.server.host, port, user: 'app', password: 'app', database: 'postgres' };
    const client = new pg.Client({ ...login, ...options });
    clients.push(client.on('error', () => undefined));
    await client.connect();
    return client;
  };
  const queryOnce = async (options: pg.ClientConfig) => {
    const client = await connect(ports.pool, options);
    return client.query('select').finally(() => client.end());
  };
  /** Each client repeats the query throughout `work`. Returns how often each has. */
  const withoutErrors = async (
    each: readonly pg.ClientConfig[],
    sql: string,
    work: () => Promise<unknown>,
  ) => {
    let isOver = false;
    const loads = each.map(async (options) => {
      const client = await connect(ports.pool, options);
      let count = 0;
      for (; !isOver || count === 0; count++) await client.query(sql);
      await client.end();
      return count;
    });
    const all = Promise.allSettled(loads);
    await work().finally(() => {
      isOver = true;
    });
    assert.deepEqual(
      (await all).flatMap((one) => (one.status === 'rejected' ? String(one.reason) : [])),
      [],
    );
  };
  const underLoad = (work: () => Promise<unknown>) => withoutErrors([{}, {}], 'select pg_sleep(0.05)', work);
  const untilFile = (path: string, pattern: RegExp) =>
    until(`${path} has ${pattern}`, () => pattern.test(host.read(path) ?? ''), minuteMs, 500);
  const sessionsIn = async (databases: string): Promise<number> =>
    (
      await master.server.query(
        `select from pg_stat_activity where usename = 'app' and datname ~ '${databases}'`,
      )
    ).length;
  const giveRules = (...lines: readonly string[]) => {
    writeFileSync(join(tls, 'rules'), lines.map((line) => `${line} all scram-sha-256\n`).join(''));
    return cluster.run(master, 'hba', '--file', join(tls, 'rules'));
  };

  before(async () => {
    makeCertificates(tls);
    for (const name of ['n1', 'n2', 'n3', 'n4'])
      settingsOf[name] = { 'pg_keeper.http_listen': `127.0.0.1:${await freePort('127.0.0.1')}` };
    for (const name of ['write', 'read', 'pool'] as const) ports[name] = await freePort('127.0.0.1');
    host = await ProxyHost.create(ports.pool);
    await cluster.create();
    [master, local] = [cluster.node('n1'), cluster.node('n2')];
    await local.worker.stop();
    local.worker.wrapper = host.wrapper;
    local.worker.start();
    await cluster.untilSettled('n1');
    await master.server.query(`create role app login password 'app'`);
    await cluster.run(master, 'set', 'pg_keeper.host_setup=off');
    const flags = Object.entries(ports).map(([name, port]) => `--${name}-port=${port}`);
    await run(0, ['proxy-config', '--install', '--pooler', ...flags], master);
  });

  after(async () => {
    await Promise.all(clients.map((client) => client.end()));
    host?.remove();
    await cluster.remove();
    rmSync(tls, { recursive: true, force: true });
  });

  cluster.step('opting in restarts HAProxy as its own user, and no client of the pool notices', async () => {
    assert.equal(host.read(workerFiles.haproxy), null);
    await cluster.run(master, 'set', 'pg_keeper.host_setup=pool');
    assert.match(await run(0, ['check']), /this host's proxies are manual/);
    await connect(ports.write);
    await underLoad(async () => {
      assert.match(await run(4, ['proxy-config', '--install']), /HAProxy has 1 client besides the pool/);
      assert.match(
        await run(0, ['proxy-config', '--install', '--restart']),
        /worker keeps the files current.*restart HAProxy and reload PgBouncer, while the pool is paused/,
      );
    });
    assert.match(host.read('/etc/haproxy/haproxy.cfg') ?? '', /^#.*does not read this file.*\n(#.*\n)+$/);
    const pid = host.pidOf('haproxy');
    for (const one of [pid, ...childrenOf(pid)])
      assert.match(readFileSync(`/proc/${one}/status`, 'utf8'), /^Uid:(\t[1-9]\d*){4}$/m);
    assert.match(await run(0, ['proxy-config', '--install']), /Nothing has changed/);
    assert.doesNotMatch(await run(0, ['check']), /manual|pool size/);
  });

  cluster.step(
    'one busy database gets nearly all sessions, and all together stay within the limit',
    async () => {
      const limit = Number(/maxconn (\d+) backlog/.exec(host.read(workerFiles.haproxy) ?? '')?.[1]);
      const databases = Array.from({ length: limit + 3 }, (_, i) => `d${i}`);
      for (const name of databases) await master.server.query(`create database ${name}`);
      const busy = (database: string, count: number) => Array.from({ length: count }, () => ({ database }));
      await withoutErrors(busy('d0', limit), 'select pg_sleep(0.2)', async () => {
        await until(
          'the busy database has its sessions',
          async () => (await sessionsIn('^d0$')) >= limit - 2,
        );
        assert.doesNotMatch(await run(0, ['check']), /pool size/);
        let most = 0;
        await withoutErrors(
          databases.flatMap((name) => busy(name, 2)),
          'select pg_sleep(0.2)',
          async () => {
            const served = new Set<string>();
            await until(
              'every database has had a session',
              async () => {
                const rows = await master.server.query<{ datname: string }>(
                  "select datname from pg_stat_activity where usename = 'app' and state = 'active'",
                );
                most = Math.max(most, rows.length);
                for (const { datname } of rows) served.add(datname);
                return served.size === databases.length;
              },
              minuteMs,
              50,
            );
            assert.match(await run(0, ['check']), /databases are in use/);
          },
        );
        assert.ok(most <= limit, `${most} sessions, with a limit of ${limit}`);
      });
      assert.doesNotMatch(local.worker.log(), /closed the pool/);
      for (const name of databases) await master.server.query(`drop database ${name} with (force)`);
    },
  );

  cluster.step('a pool that a worker of 0.9.0 has left with one session gets its limits back', async () => {
    const password = passwordInUserlist(host.read('/etc/pgkeeper-proxy/userlist.txt') ?? '');
    const login = `host=${local.server.host} port=${ports.pool} user=pgkeeper_pool dbname=pgbouncer password=${password}`;
    const limits = async () => {
      const settings = await readConsoleSettings(login);
      return ['default_pool_size', 'max_db_connections', 'server_lifetime'].map((name) => settings.get(name));
    };
    const usual = await limits();
    await local.worker.stop();
    const kept = host.read(workerFiles.poolSettings)?.match(/^(auth|\w+_tls)_.*\n/gm) ?? [];
    host.write(workerFiles.poolSettings, `${kept.join('')}max_db_connections = 6\ndefault_pool_size = 4\n`);
    await withConsole(login, 'test', async (client) => {
      await client.query('RELOAD');
      for (const name of ['default_pool_size', 'max_db_connections', 'server_lifetime'])
        await client.query(`SET ${name} = 1`);
    });
    assert.deepEqual(await limits(), ['1', '1', '1']);
    local.worker.start();
    await until('the limits are back', async () => (await limits()).join() === usual.join(), minuteMs, 500);
    assert.deepEqual(usual.slice(1), ['0', '10']);
    await cluster.untilSettled('n1');
  });

  cluster.step('the pool asks for TLS exactly where the client rules do', async () => {
    const rules = join(master.server.dataDirectory, 'pg_hba.conf');
    writeFileSync(rules, readFileSync(rules, 'utf8').replace(/^host +all +all .*$/gm, ''));
    await master.server.query(
      `create role "le gacy" login password 'app'; create role old; grant old to "le gacy"`,
    );
    const [legacy, withTls] = [{ user: 'le gacy' }, { ssl: { rejectUnauthorized: false } }];
    await giveRules('host all app', 'host all +old');
    await withoutErrors([legacy, withTls], 'select pg_sleep(0.05)', async () => {
      await giveRules('hostssl all app', 'host all +old');
      await until(
        'a client without TLS is refused',
        () =>
          queryOnce({}).then(
            () => false,
            () => true,
          ),
        minuteMs,
        500,
      );
      await queryOnce(legacy);
      await queryOnce(withTls);
    });
    // PgBouncer cannot express samerole, and must not read it as every database.
    await giveRules('hostssl all app', 'host samerole app', 'host postgres +old');
    await untilFile(workerFiles.poolRules, /^hostnossl "postgres" "old"/m);
    assert.doesNotMatch(host.read(workerFiles.poolRules) ?? '', /"app"/);
    await assert.rejects(queryOnce({}));
    await cluster.untilPrinted(master, 'check', /a pool cannot express "host samerole app all/);
    await giveRules('hostssl all app');
    await until(
      'the pool refuses that role too',
      () => !host.read(workerFiles.poolRules)?.includes('le gacy'),
      minuteMs,
    );
    await giveRules('host all app');
    await until('a client without TLS is admitted', () => queryOnce({}), minuteMs, 500);
  });

  cluster.step(
    'a failed update keeps the old file and is a finding, and a removed file comes back',
    async () => {
      const [saved, cfg] = [host.read(savedFile) ?? '', host.read(workerFiles.haproxy)];
      await underLoad(async () => {
        // HAProxy's check accepts this line. Only the login through the port fails.
        host.write(
          savedFile,
          saved.replace(
            '"haproxy": []',
            '"haproxy": ["write: tcp-request connection reject if { dst_port gt 0 } !{ dst 127.0.64.32 }"]',
          ),
        );
        await cluster.untilPrinted(
          master,
          'status',
          /could not update its host's proxies.*do not reach the master/,
        );
        assert.match(await run(0, ['check']), /could not update its host's proxies/);
        host.write(savedFile, saved);
        await until(
          'the finding has ended',
          async () => !/could not update/.test(await run(0, ['status'])),
          minuteMs,
          1000,
        );
        assert.equal(host.read(workerFiles.haproxy), cfg);
        await connect(ports.write);
        rmSync(host.inside(workerFiles.haproxy));
        await until('the file is back', () => host.read(workerFiles.haproxy) === cfg, minuteMs, 500);
      });
    },
  );

  cluster.step("the proxies also follow while their host's server is down", async () => {
    await underLoad(async () => {
      await cluster.run(master, 'maintenance', 'n2', 'on');
      await local.server.stop();
      await giveRules('host all app', 'hostssl all nobody');
      await untilFile(workerFiles.poolSettings, /^auth_type = hba/m);
      assert.equal(local.server.isRunning(), false);
      await local.server.start();
      await cluster.run(master, 'maintenance', 'n2', 'off');
      await cluster.untilSettled('n1');
    });
  });

  cluster.step('a removed directory is a finding, and --install repairs it', () =>
    underLoad(async () => {
      rmSync(host.inside(managedProxyFolder), { recursive: true });
      await cluster.untilPrinted(master, 'status', /could not update its host's proxies.*control socket/);
      await run(0, ['proxy-config', '--install', '--restart']);
      await until(
        'the finding has ended',
        async () => !/could not update/.test(await run(0, ['status'])),
        minuteMs,
        1000,
      );
    }),
  );

  cluster.step('a drop-in that would start HAProxy as root is refused', async () => {
    const override = '/etc/systemd/system/haproxy.service.d/override.conf';
    host.write(override, '[Service]\nUser=root\n');
    host.systemctl('daemon-reload');
    assert.match(await run(4, ['proxy-config', '--install']), /start or reload HAProxy as root/);
    rmSync(host.inside(override));
    host.systemctl('daemon-reload');
  });

  cluster.step("root does not follow a link among the worker's files", async () => {
    host.write('/etc/victim', 'untouched');
    rmSync(host.inside(workerFiles.poolSettings));
    symlinkSync('/etc/victim', host.inside(workerFiles.poolSettings));
    await run(0, ['proxy-config', '--install']);
    assert.equal(host.read('/etc/victim'), 'untouched');
    assert.equal(
      statSync(host.inside(workerFiles.poolSettings)).uid,
      statSync(local.server.dataDirectory).uid,
    );
  });

  cluster.step(
    "the pool follows the servers to the cluster's CA and away from it, and no client notices",
    async () => {
      const operators = ['set', `ssl_cert_file=${tls}/server.crt`, `ssl_key_file=${tls}/server.key`];
      const roots = join(tls, 'both.crt');
      const untilMode = (mode: string) =>
        untilFile(workerFiles.poolSettings, new RegExp(`^server_tls_sslmode = ${mode}$`, 'm'));
      const verifyNodes = async (options: string) => {
        await master.server.query(`update pgkeeper.node_info set conninfo = conninfo || $1`, [` ${options}`]);
        await cluster.untilSettled('n1');
      };
      await underLoad(async () => {
        await cluster.run(master, ...setOwnCertificate);
        await untilMode('verify-ca');
        const authority = await cluster.run(master, 'uri', '--ca');
        assert.equal(host.read(workerFiles.serverCa)?.trim(), authority.trim());
        assert.doesNotMatch(await run(0, ['check']), /not verify the servers/);
        assert.match(await run(4, operators), /would turn their clients away/);

        // Root's file now verifies too, and the worker's overrides it.
        await run(0, ['proxy-config', '--install']);
        await cluster.run(master, 'set', 'pg_keeper.pool_verification=off');
        await cluster.run(master, ...operators);
        await untilMode('(require|prefer)');
        await run(0, ['proxy-config', '--renew-pools']);
        await cluster.run(master, ...setOwnCertificate, 'pg_keeper.pool_verification=on');
        await untilMode('verify-ca');

        writeFileSync(roots, authority + readFileSync(join(tls, 'ca.crt'), 'utf8'));
        await verifyNodes(`sslmode=verify-ca sslrootcert=${roots}`);
        await run(0, ['proxy-config', '--install']);
        await cluster.run(master, ...operators);
        await run(0, ['proxy-config', '--renew-pools']);
        await queryOnce({ ssl: { rejectUnauthorized: false } });
        assert.doesNotMatch(await run(0, ['check']), /not verify the servers/);
      });
    },
  );

  cluster.step(
    "the pool follows the nodes' CA file, and the end of its own certificate is a finding",
    async () => {
      const roots = join(tls, 'roots.crt');
      const pemOf = (name: string) => readFileSync(join(tls, name), 'utf8');
      writeFileSync(roots, pemOf('ca.crt'));
      await master.server.query(
        `update pgkeeper.node_info set conninfo = conninfo || ' sslmode=verify-ca sslrootcert=${roots}'`,
      );
      await cluster.untilSettled('n1');
      const files = ['--tls-cert', join(tls, 'server.crt'), '--tls-key', join(tls, 'server.key')];
      await run(0, ['proxy-config', '--install', ...files]);
      await underLoad(async () => {
        const both = pemOf('ca.crt') + pemOf('other.crt');
        writeFileSync(roots, both);
        await until('the pool has both CAs', () => host.read(workerFiles.serverCa) === both, minuteMs, 500);
        await cluster.untilPrinted(master, 'status', /the pool's certificate in \S+ expires.*--tls-cert/);
      });
      assert.ok(
        host.read(workerFiles.poolSettings)?.includes(`server_tls_ca_file = ${workerFiles.serverCa}`),
      );
    },
  );

  cluster.step(
    'HAProxy learns of a new node, and a session from before that reload ends with its frozen master',
    async () => {
      const early = await connect(ports.write);
      await underLoad(async () => {
        await cluster.join('n4', master, '--node-only');
        await untilFile(workerFiles.haproxy, /server n4 /);
        await cluster.untilSettled('n1');
        await until(
          'a switchover would pass',
          async () => (await cluster.attempt(master, 'switchover', 'n4', '--dry-run')).code === 0,
          minuteMs,
          1000,
        );
      });
      await early.query('select');
      master.worker.freeze();
      master.server.freeze();
      try {
        const ended = assert.rejects(early.query('select'), /terminated|ECONNRESET/);
        const next = await until(
          'another node is master',
          () => queryOnce({ query_timeout: 3000 }),
          minuteMs,
          500,
        );
        assert.ok(next);
        await Promise.race([
          ended,
          delay(minuteMs, null, { ref: false }).then(() => assert.fail('the session still hangs')),
        ]);
      } finally {
        await cluster.switchOff(master);
      }
    },
  );
});
