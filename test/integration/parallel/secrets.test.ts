/** Plants a different marker in each secret of a cluster from `init` and `join`, and looks for them where others can. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer as createListener } from 'node:net';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { withClient } from '../../../src/postgres/client/connect.js';
import { fetchPoolPassword } from '../../../src/postgres/upkeep/pool-login.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { passwordInUserlist } from '../../../src/proxy/files/pgbouncer-ini.js';
import { definitions } from '../../../src/settings/settings.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { createServer, etc, installPackages, startWorker, write } from '../../support/backup-hosts.js';
import { ConfiguredProxy } from '../../support/configured-proxy.js';
import { type Address, get } from '../../support/http-client.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { manualBlock } from '../../support/manual.js';
import { whyNoPgBackRest } from '../../support/pgbackrest.js';
import { S3Server, whyNoS3Server } from '../../support/s3-server.js';
import { installation, type SetupHost } from '../../support/setup-host.js';
import { whyMissing } from '../../support/shipped-config.js';

const skip = whyNoPgBackRest() || whyNoS3Server() || (whyMissing('haproxy', 'pgbouncer-13') ?? false);
const settings = definitions.map(({ name }) => `pg_keeper.${name}`);
const paths = `/ /status /cluster /patroni /history /config /metrics /health /liveness
  /ui /ui/data /ui/history /ui/lag /no-such-path`.split(/\s+/);

describe('secrets', { concurrency: false, skip }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const hosts = [n1, n2];
  const s3 = new S3Server(folder);
  /** The marker of each secret. */
  const markers = new Map<string, string>();
  const listeners: Address[] = [];
  const commandLines = new Set<string>();
  let proxy: ConfiguredProxy;
  let sampler: NodeJS.Timeout;

  function plant(secret: string, marker = `m${randomBytes(12).toString('hex')}`): string {
    markers.set(secret, marker);
    return marker;
  }

  const loginOf = (role: string, host = n1): string =>
    `host=127.0.0.1 port=${cluster.portOf(host)} dbname=postgres user=${role} password=${role}`;
  const poolPassword = (): string =>
    passwordInUserlist(readFileSync(join(proxy.folder, 'userlist.txt'), 'utf8')) ?? '';

  /** A value in postgresql.auto.conf is also one that `pgkeeper set` would refuse to store. */
  async function configure(host: SetupHost, values: Readonly<Record<string, string>>): Promise<void> {
    const path = join(host.data, 'postgresql.auto.conf');
    const lines = Object.entries(values).map(([name, value]) => `pg_keeper.${name} = '${value}'\n`);
    writeFileSync(path, readFileSync(path, 'utf8') + lines.join(''));
    await host.query('select pg_reload_conf()');
  }

  /** Every setting and every relation that the role may read, on each node. */
  async function readAs(role: string): Promise<string> {
    const texts: string[] = [];
    for (const host of hosts)
      await withClient(
        loginOf(role, host),
        { applicationName: 'test', connectTimeoutMs: 10_000 },
        async (client) => {
          const { rows } =
            await client.query(`select format('select t::text from %I.%I t', nspname, relname) as sql
          from pg_class c join pg_namespace n on n.oid = relnamespace
          where relkind in ('r', 'v', 'm', 't') and nspname <> 'information_schema' and has_table_privilege(c.oid, 'select')`);
          const shows = settings.map((name) => `show ${name}`);
          for (const sql of [...shows, 'select pgkeeper_pool.password()', ...rows.map((row) => row.sql)])
            texts.push(await client.query(String(sql)).then((result) => JSON.stringify(result.rows), String));
        },
      );
    return texts.join('\n');
  }

  async function overHttp(): Promise<string> {
    const token = `Authorization: Bearer ${markers.get('HTTP token')}`;
    const requests = listeners.flatMap((at) => paths.map((path) => [at, path] as const));
    const texts: string[] = [];
    for (const [at, path] of requests)
      for (const headers of [[], [token]])
        texts.push(Object.values(await get(at, path, ...headers)).join('\n'));
    return texts.join('\n');
  }

  /** rclone gets the keys from this test, and `set` gets a command from the operator. */
  function sampleProcesses(): void {
    for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
      const line = readFileOrEmpty(`/proc/${pid}/cmdline`).replaceAll('\0', ' ');
      if (!/rclone serve | set pg_keeper\./.test(line)) commandLines.add(line);
    }
  }

  const serverLogs = (): string =>
    [folder, ...hosts.flatMap((host) => [host.data, etc(host)])]
      .flatMap((top) =>
        readdirSync(top, { recursive: top !== folder, encoding: 'utf8' }).map((name) => join(top, name)),
      )
      .filter((path) => /\.(log|server)$/.test(path))
      .map((path) => readFileOrEmpty(path))
      .join('\n');

  /** Each place, with a text that shows that it was really read. */
  const places: readonly (readonly [place: string, read: () => string | Promise<string>, proof: RegExp])[] = [
    ['what an ordinary role can read', () => readAs('app'), /pgk master:/],
    ['what pg_read_all_data can read', () => readAs('reader'), /n2 was registered/],
    [
      'a dump by pg_read_all_data',
      () =>
        execFileSync(join(installation.binDirectory, 'pg_dump'), ['-d', loginOf('reader')], {
          encoding: 'utf8',
          maxBuffer: 2 ** 26,
        }),
      /COPY pgkeeper_pool\.secret/,
    ],
    ['the answers over HTTP', overHttp, /^pgkeeper_\w+\{/m],
    ["the workers' logs", () => hosts.map((host) => host.workerLog).join(''), /event_command/],
    ["the servers' logs", serverLogs, /parameter "pg_keeper\.event_command" changed/],
    ["the proxies' logs", () => proxy.log, /authentication failed/],
    ['the list of processes', () => [...commandLines].join('\n'), /^curl .*test-page/m],
  ];

  before(async () => {
    await s3.start();
    proxy = await ConfiguredProxy.create();
    sampler = setInterval(sampleProcesses, 200);
  });

  after(async () => {
    clearInterval(sampler);
    proxy?.remove();
    for (const host of hosts) await host.killWorker();
    await s3.stop();
    await cluster.remove();
  });

  cluster.step('two nodes run, with backups on S3', async () => {
    for (const host of hosts) await installPackages(cluster, host);
    await createServer(cluster, n1);
    await succeeds(cluster.init('-D', etc(n1), '--restart', '--set', 'archive_mode=on'));
    startWorker(n1);
    await succeeds(cluster.join(n2, '-D', etc(n2)));
    startWorker(n2);
    plant('cluster password', cluster.password);
    const file = join(folder, 'secrets');
    const keys = `repo1-s3-key=${plant('S3 key', s3.key)}\nrepo1-s3-key-secret=${plant('S3 secret', s3.secret)}`;
    writeFileSync(file, `${keys}\nrepo1-cipher-pass=${plant('passphrase')}\n`, { mode: 0o600 });
    const place = ['--s3-endpoint', s3.endpoint, '--s3-region', s3.region, '--s3-ca-file', s3.caFile];
    const args = [
      'backup',
      'setup',
      '--repository',
      `s3://${s3.bucket}/shop`,
      ...place,
      '--secrets-file',
      file,
    ];
    for (const host of hosts) await succeeds(host.run([...args, '-D', etc(host)]));
  });

  cluster.step('the cluster has a listener with a token, client rules and a pool', async () => {
    const token = plant('HTTP token');
    for (const host of hosts) {
      const port = await freePort('127.0.0.1');
      write(join(etc(host), 'token'), token);
      await configure(host, { http_listen: `127.0.0.1:${port}`, http_token_file: join(etc(host), 'token') });
      listeners.push({ host: '127.0.0.1', port });
    }
    await n1.query(`create role app login password 'app'; create role dba superuser login password 'dba';
      create role reader login password 'reader' in role pg_read_all_data; create role directory login`);
    const ldap = `ldap ldapserver=127.0.0.1 ldapbasedn=x ldapbinddn=x ldapbindpasswd=${plant('LDAP password')}`;
    const rules = join(folder, 'rules');
    writeFileSync(
      rules,
      `host all app,dba,reader 127.0.0.1/32 scram-sha-256\nhost all directory 192.0.2.1/32 ${ldap}\n`,
    );
    await succeeds(cluster.run(n1, 'hba', '--file', rules));
    await proxy.configure(loginOf('dba'), '--apply');
    await proxy.startHaproxy();
    await proxy.startPool();
    assert.equal((await proxy.configure(loginOf('dba'), '--apply')).pool_registered, true);
    plant('first pool password', poolPassword());
  });

  cluster.step("the manual's statement gives the pool a new password", async () => {
    const old = poolPassword();
    await n1.query(/"(UPDATE .*)"/.exec(manualBlock('pgbouncer.md', 'pgkeeper_pool.secret'))?.[1] ?? '');
    await proxy.configure(loginOf('dba'), '--apply');
    proxy.signal('pgbouncer-13', 'SIGHUP');
    const password = plant('pool password', poolPassword());
    assert.equal(await fetchPoolPassword(loginOf('dba')), password);
    const asAdmin = (given: string) =>
      proxy.connect('pgkeeper_pool', { database: 'pgbouncer', password: given });
    await (await until('the pool takes the new password', () => asAdmin(password))).end();
    await assert.rejects(asAdmin(old), /authentication failed/);
    await (await until('a client logs in', () => proxy.connect())).end();
  });

  cluster.step('the cluster has hooks, which run, and connection strings with passwords', async () => {
    const commands = settings.filter((name) => name.endsWith('_command'));
    const values = new Map(commands.map((name) => [name, `sleep 1.5 # ${plant(name)}`]));
    // The webhook never answers, so that curl is seen among the processes.
    const webhook = createListener((socket) => void socket.on('error', () => undefined)).listen(
      0,
      '127.0.0.1',
    );
    await once(webhook, 'listening');
    const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}/${plant('webhook')}`;
    const alert = /event_command='(.*)'/.exec(manualBlock('guide.md', 'event_command='))?.[1] ?? '';
    const event = 'pg_keeper.event_command';
    values.set(
      event,
      `${alert.replace('ALERT_URL', url).replace('time 10', 'time 2')} # ${markers.get(event)}`,
    );
    try {
      await succeeds(cluster.run(n1, 'set', ...[...values].map((pair) => pair.join('='))));
      assert.match((await cluster.run(n1, 'test-page')).out, /timed out/);
    } finally {
      webhook.unref().close();
    }
    await succeeds(cluster.run(n1, 'backup', 'now'));

    const absent = `host=127.0.0.1 port=${await freePort('127.0.0.1')} user=admin password=${plant('console password')}`;
    const own = `sslpassword=${plant("password of the worker's conninfo")}`;
    for (const host of hosts) {
      const [now] = await host.query(
        `select current_setting('pg_keeper.pgbouncer') as pools, current_setting('pg_keeper.conninfo') as own`,
      );
      await configure(host, { pgbouncer: `${now.pools}; ${absent}`, conninfo: `${now.own} ${own}` });
    }
    const registered = ` password=${cluster.password} sslpassword=${plant('password of a registered conninfo')}`;
    await n1.query('update pgkeeper.node_info set conninfo = conninfo || $1', [registered]);
    await n1.query('analyze');
    await until(
      'the absent pool is reported',
      async () => {
        const findings = await n1.query('select message from pgkeeper.findings');
        return findings.some(({ message }) => message.includes(absent.split(/port=| /)[2]));
      },
      90_000,
    );
  });

  const found = (text: string): readonly string[] =>
    [...markers]
      .filter(([, marker]) => text.includes(marker) || text.includes(Buffer.from(marker).toString('hex')))
      .map(([secret]) => secret);

  cluster.step('a superuser finds every secret that the server has', async () => {
    const seen = found(await readAs('dba'));
    assert.deepEqual(
      [...markers.keys()].filter((secret) => !seen.includes(secret)),
      ['S3 key', 'S3 secret', 'passphrase', 'HTTP token', 'first pool password'],
    );
  });

  for (const [place, read, proof] of places)
    cluster.step(`no secret is in ${place}`, async () => {
      const text = await read();
      const lines = text.split('\n').filter((line) => found(line).length > 0);
      assert.deepEqual(found(text), [], lines.map((line) => line.slice(0, 1000)).join('\n'));
      assert.ok(proof.test(text), `${proof} is not there`);
    });
});
