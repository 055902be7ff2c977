/** Who gets into a cluster of `pgkeeper run`, and whether clients can verify its nodes and its pool. */

import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe } from 'node:test';
import { promisify } from 'node:util';
import pg from 'pg';
import { withClient } from '../../../src/postgres/client/connect.js';
import { newAuthority } from '../../../src/process/certificates.js';
import { ClusterTls } from '../../../src/run/pool/cluster-tls.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { environment, program } from '../../support/command-line.js';
import { loadsModule } from '../../support/default-gate.js';
import { RunCluster } from '../../support/run-cluster.js';
import type { RunNode } from '../../support/run-node.js';
import { installation } from '../../support/setup-host.js';
import { whyMissing } from '../../support/shipped-config.js';
import { elsewhere, SourceAddress } from '../../support/source-address.js';

const host = '127.0.0.1';

describe('access to pgkeeper run', {
  concurrency: false,
  skip: whyMissing('pgbouncer-13') ?? false,
}, () => {
  const cluster = new RunCluster();
  let [n1, n2] = [] as unknown as [RunNode, RunNode];
  let proxy: SourceAddress;
  let restrictedPool: ClusterTls;
  let pool: ChildProcess | null = null;
  let [proxyPort, poolPort, poolPassword, caFile, poolLog] = [0, 0, '', '', ''];

  const start = (node: RunNode, variables: Record<string, string> = {}): void =>
    void node.start(
      {
        PGKEEPER_PEERS: `${n1.address},${n2.address}`,
        PGKEEPER_POOLS: `${host}:${poolPort}`,
        PGKEEPER_POOL_PASSWORD_FILE: poolPassword,
        ...variables,
      },
      ...loadsModule,
      // As the Helm chart does.
      ...(node === n1 ? ['--set', 'ssl_cert_file=pgkeeper.server.pem'] : []),
    );
  const psql = async (port: number, login: string, sql = 'select 1'): Promise<string> => {
    const conninfo = `host=${host} port=${port} dbname=postgres connect_timeout=10 ${login}`;
    const program = join(installation.binDirectory, 'psql');
    return (await promisify(execFile)(program, ['-XAtw', conninfo, '-c', sql])).stdout.trim();
  };
  const app = 'user=app password=app';
  const [superuser, worker] = ['user=postgres password=super', "user=pgkeeper password='a secret'"];
  const verified = (file = caFile): string => `${app} sslmode=verify-full sslrootcert=${file}`;
  const poolSetting = async (name: string): Promise<string | undefined> => {
    const conninfo = `host=${host} port=${poolPort} user=pgkeeper_pool password=pool dbname=pgbouncer`;
    const options = { applicationName: 'test', connectTimeoutMs: 10_000, adminConsole: true };
    const { rows } = await withClient(conninfo, options, (client) => client.query('SHOW CONFIG'));
    return rows.find(({ key }) => key === name)?.value;
  };
  const stopPool = async (): Promise<void> => {
    if (pool?.kill('SIGTERM')) await once(pool, 'exit');
  };
  const startPool = (): void => {
    const { uid, gid } = statSync(n1.server.data);
    const args = ['--target', `${host}:${proxyPort}`, '--listen', `${host}:${poolPort}`];
    const env = environment({
      PATH: `${cluster.folder}:${process.env['PATH']}`,
      TMPDIR: dirname(n1.server.data),
      POOL_TLS_NAMES: 'pool.example',
    });
    const command = [program, 'run-pool', ...args, '--password-file', poolPassword];
    pool = spawn(process.execPath, command, { uid, gid, env, stdio: ['ignore', 'ignore', 'pipe'] });
    pool.stderr?.on('data', (chunk: Buffer) => {
      poolLog += chunk.toString();
    });
  };

  before(async () => {
    poolPort = await freePort(host);
    await cluster.prepare(() => {
      poolPassword = cluster.file('pool-password', 'pool\n');
      writeFileSync(join(cluster.folder, 'pgbouncer'), '#!/bin/sh\nexec pgbouncer-13 "$@"\n', {
        mode: 0o755,
      });
      return { POSTGRES_PASSWORD: 'super' };
    });
    [n1, n2] = cluster.nodes;
    proxy = await SourceAddress.toward(n1);
    proxyPort = proxy.port;
  });

  after(async () => {
    await stopPool();
    proxy.close();
    await cluster.remove();
  });

  cluster.step('a new cluster demands TLS, and refuses postgres and pgkeeper from elsewhere', async () => {
    for (const node of [n1, n2]) start(node);
    for (const node of [n1, n2]) await node.inService();
    await n1.server.query(`create role app login password 'app'`);
    assert.equal(await psql(proxyPort, app), '1');
    await assert.rejects(psql(proxyPort, `${app} sslmode=disable`), /rejects connection.*no encryption/);
    for (const login of [superuser, worker, `${worker} replication=true`])
      await assert.rejects(psql(proxyPort, login), /pg_hba.conf rejects/, login);
    assert.equal(await psql(n1.port, superuser), '1');
    // A shared rule admits the superuser, but cannot widen the limits of the workers' role.
    const give = async (rules: string): Promise<void> => {
      const { code, err } = await cluster.command(n1, 'hba', '--file', cluster.file('shared', rules));
      assert.equal(code, 0, err);
    };
    await give('hostssl all all all scram-sha-256\n');
    assert.equal(await psql(proxyPort, superuser), '1');
    await assert.rejects(psql(proxyPort, worker), /pg_hba.conf rejects/);
    await give('# none\n');
    assert.deepEqual(
      await n1.server.query('select ssl from pg_stat_replication join pg_stat_ssl using (pid)'),
      [{ ssl: true }],
    );
    for (const { conninfo } of await n1.server.query('select conninfo from pgkeeper.node_info'))
      assert.match(conninfo, /sslmode=require/);
  });

  cluster.step('one file verifies every node and the pool, and the pool verifies the master', async () => {
    for (const node of [n1, n2])
      await until(
        'the CA exists',
        async () => (await cluster.command(node, 'uri', '--ca')).code === 0,
        60_000,
        1000,
      );
    startPool();
    await until(
      'the pool verifies',
      async () => (await poolSetting('server_tls_sslmode')) === 'verify-ca',
      60_000,
    );
    const { out, err } = await cluster.command(n2, 'uri', '--ca');
    assert.deepEqual([out.match(/BEGIN [A-Z ]+/g), err], [['BEGIN CERTIFICATE'], '']);
    caFile = cluster.file('ca.crt', out);
    for (const port of [n1.port, n2.port, poolPort])
      await until(`port ${port} is verified`, () => psql(port, verified()), 60_000, 500);
    assert.equal(await psql(poolPort, `${verified()} host=pool.example hostaddr=${host}`), '1', poolLog);
    const client = new pg.Client(
      `postgresql://app:app@${host}:${poolPort}/postgres?sslmode=verify-full&sslrootcert=${caFile}`,
    );
    await client.connect();
    assert.equal((await client.query('select 1')).rowCount, 1);
    await client.end();
    const other = cluster.file('other.crt', newAuthority().certificate);
    await assert.rejects(psql(poolPort, verified(other)), /certificate verify failed/);
    await assert.rejects(psql(poolPort, `${app} sslmode=disable`), /SSL required/);
    const flags = { target: `${host}:${proxyPort}`, listen: '*:6432', passwordFile: poolPassword };
    restrictedPool = new ClusterTls(flags, freshFolder(cluster.folder, 'pool'));
    await restrictedPool.update();
    const checked = await cluster.command(n1, 'check');
    assert.doesNotMatch(checked.out, /PGKEEPER_ACCESS|TLS|certificate/);
  });

  cluster.step("neither an ordinary role nor pg_read_all_data gets the CA's key", async () => {
    await n1.server.query(`create role reader login password 'reader' in role pg_read_all_data; analyze`);
    const reader = 'user=reader password=reader';
    for (const login of [app, reader])
      assert.equal(await psql(n1.port, login, 'select key is null from pgkeeper_tls.facts()'), 't');
    await assert.rejects(psql(n1.port, app, 'table pgkeeper_tls.authority'), /permission denied/);
    for (const sql of [
      'table pgkeeper_tls.authority',
      'copy pgkeeper_tls.authority to stdout',
      `select * from pg_stats where schemaname = 'pgkeeper_tls'`,
    ])
      assert.doesNotMatch(await psql(n1.port, reader, sql), /PRIVATE KEY/, sql);
    assert.match(await psql(n1.port, superuser, 'table pgkeeper_tls.authority'), /PRIVATE KEY/);
  });

  cluster.step('with --proxies, only those hosts are refused the role pgkeeper', async () => {
    assert.deepEqual(await Promise.all([n1.stop(), n2.stop()]), [0, 0]);
    start(n1, { PGKEEPER_PROXIES: '127.0.0.10' });
    start(n2);
    await until('pgkeeper logs in', () => psql(proxyPort, worker), 60_000, 500);
    await n1.stop();
    start(n1, { PGKEEPER_PROXIES: elsewhere });
    const isRefused = () =>
      psql(proxyPort, worker).then(
        () => false,
        (error: Error) => /rejects/.test(error.message),
      );
    await until('pgkeeper is refused', isRefused, 60_000, 500);
  });

  cluster.step('one value opens a node, and the node keeps that choice', async () => {
    for (const variables of [{ PGKEEPER_ACCESS: 'open' }, {}]) {
      await n1.stop();
      start(n1, variables);
      for (const login of [`${superuser} sslmode=disable`, worker, verified()])
        await until(`${login} logs in`, () => psql(proxyPort, login), 60_000, 500);
    }
  });

  cluster.step('a pool follows a master without TLS, unless the cluster was restricted', async () => {
    const shows = (name: string, value: string) =>
      until(`${name} is ${value}`, async () => (await poolSetting(name)) === value, 60_000, 500);
    await shows('client_tls_sslmode', 'prefer');
    assert.equal(await poolSetting('server_tls_sslmode'), 'verify-ca');
    proxy.hasTls = false;
    await shows('server_tls_sslmode', 'prefer');
    const sql = 'select ssl from pg_stat_ssl where pid = pg_backend_pid()';
    await until('the pool serves', async () => (await psql(poolPort, app, sql)) === 'f', 60_000, 500);
    await restrictedPool.update();
    assert.match(restrictedPool.tls?.serverCaFile ?? '', /servers\.crt$/);
    proxy.hasTls = true;
    await shows('server_tls_sslmode', 'verify-ca');
  });

  cluster.step('a wrong value is refused', async () => {
    await n2.stop();
    assert.equal(await n2.start({ PGKEEPER_ACCESS: 'closed' }), 2);
    assert.match(n2.lastLog, /give restricted or open/);
  });

  cluster.step(
    "a restore needs no certificate of the backup's, and keeps the access and the CA",
    async () => {
      await stopPool();
      const backup = join(cluster.folder, 'backup');
      renameSync(n2.server.data, backup);
      rmSync(join(backup, 'pgkeeper.server.pem'));
      const lost = "ssl_cert_file = '/lost/tls.crt'\nssl_key_file = '/lost/tls.key'\n";
      appendFileSync(join(backup, 'pgkeeper.run.conf'), lost);
      await n1.kill();
      n1.emptyVolume();
      start(n2);
      start(n1, { PGKEEPER_FROM_BACKUP: `cp -a ${backup}/. %d` });
      for (const node of [n1, n2]) await node.inService();
      for (const { conninfo } of await n1.server.query('select conninfo from pgkeeper.node_info'))
        assert.match(conninfo, /sslmode=require/);
      await assert.rejects(psql(proxyPort, `${app} sslmode=disable`), /no encryption/);
      await until('the old CA verifies the node', () => psql(proxyPort, verified()), 60_000, 500);
    },
  );
});
