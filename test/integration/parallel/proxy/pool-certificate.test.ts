/** Clients verify every pool of `proxy-config` with the output of `pgkeeper uri --ca`, and a pool verifies the servers. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { promisify } from 'node:util';
import { withClient } from '../../../../src/postgres/client/connect.js';
import { passwordInUserlist } from '../../../../src/proxy/files/pgbouncer-ini.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { makeCertificates } from '../../../support/certificates.js';
import { type Outcome, pgkeeper, program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { FalseServer } from '../../../support/false-server.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { makeThrowAwayCertificate, setOwnCertificate } from '../../../support/server-certificate.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const host = '127.0.0.1';

describe("the pools' certificates", {
  concurrency: false,
  skip: whyMissing('haproxy-13', 'pgbouncer-13') ?? false,
}, () => {
  const settingsOf: Record<string, Record<string, string>> = {};
  const cluster = new InstalledCluster({ nodes: 2, installation, program, settingsOf });
  let [first, second] = [] as unknown as [ConfiguredProxy, ConfiguredProxy];
  let tls = '';

  const conninfoOf = (name: string): string => cluster.node(name).server.conninfo();
  const printCa = (): Promise<Outcome> => pgkeeper(['uri', '--ca', '-d', conninfoOf('n2')]);
  const certificateOf = ({ folder }: ConfiguredProxy): string =>
    readFileSync(join(folder, 'pool.crt'), 'utf8');
  const assertVerified = async (proxy: ConfiguredProxy): Promise<void> => {
    const query = `sslmode=verify-full&sslrootcert=${tls}/pools.crt`;
    const connectionString = `postgresql://app:app@${host}:${proxy.pool.port}/postgres?${query}`;
    await promisify(execFile)(join(installation.binDirectory, 'psql'), [
      '-Xw',
      connectionString,
      '-c',
      'select',
    ]);
    const client = await proxy.connect('app', { connectionString });
    await client.query('select').finally(() => client.end());
  };

  const check = async (): Promise<string> => {
    const { out } = await pgkeeper(['check', '-d', conninfoOf('n1')]);
    return out.replace(/\s+/g, ' ');
  };
  /** A false server takes the place of HAProxy, which only passes bytes on. Returns what the pool has sent to it. */
  const answersToFalseServer = async (outcome: RegExp): Promise<string> => {
    const [cert, key] = [readFileSync(join(tls, 'other.crt')), readFileSync(join(tls, 'other.key'))];
    const server = new FalseServer({ cert, key });
    const answers = (): string => server.visits.map(({ answer }) => answer).join('');
    await Promise.all([first.stop('haproxy-13'), first.stop('pgbouncer-13')]);
    await server.listen(first.write.port);
    try {
      first.log = '';
      await first.startPool();
      const refused = assert.rejects(first.connect());
      await until('the pool has tried the false server', () => outcome.test(first.log + answers()));
      await first.stop('pgbouncer-13');
      await refused;
    } finally {
      await server.stop();
    }
    await Promise.all([first.startHaproxy('haproxy-13'), first.startPool()]);
    return answers();
  };

  before(async () => {
    tls = freshFolder(cluster.folder, 'tls');
    makeCertificates(tls);
    for (const name of ['n1', 'n2'])
      settingsOf[name] = {
        'pg_keeper.http_listen': `${host}:${await freePort(host)}`,
        ...makeThrowAwayCertificate(freshFolder(tls, name)),
      };
    await cluster.create();
    await cluster.node('n1').server.query(`create role app login password 'app'`);
    [first, second] = [await ConfiguredProxy.create(), await ConfiguredProxy.create()];
  });

  after(async () => {
    for (const proxy of [first, second]) proxy?.remove();
    await cluster.remove();
  });

  cluster.step('--apply creates the CA, and a running self-signed pool is reported', async () => {
    await first.configure(conninfoOf('n1'));
    const refused = await printCa();
    assert.deepEqual([refused.code, refused.out], [1, '']);
    assert.match(refused.err, /has no certificate authority.*proxy-config --install/s);
    await Promise.all([first.startHaproxy('haproxy-13'), first.startPool()]);
    const { applied } = await first.configure(conninfoOf('n1'), '--apply');
    assert.match(applied.join(), /certificate authority/);
    const { out, err } = await printCa();
    assert.match(err, new RegExp(`has not signed the certificate of the pool ${host}:${first.pool.port}`));
    writeFileSync(join(tls, 'pools.crt'), out);
    await assert.rejects(assertVerified(first), /certificate verify failed/);
    await first.stop('pgbouncer-13');
    await first.startPool();
    await assertVerified(first);
  });

  cluster.step('the same file verifies a new pool, and a second run keeps its certificate', async () => {
    await second.configure(conninfoOf('n2'));
    await Promise.all([second.startHaproxy('haproxy-13'), second.startPool()]);
    await assertVerified(second);
    const before = certificateOf(second);
    await second.configure(conninfoOf('n2'));
    assert.equal(certificateOf(second), before);
  });

  cluster.step("the operator's certificate stays, and the pools' role does not get the key", async () => {
    await second.configure(conninfoOf('n1'), `--tls-cert=${tls}/server.crt`, `--tls-key=${tls}/server.key`);
    await second.configure(conninfoOf('n1'));
    assert.equal(certificateOf(second), readFileSync(join(tls, 'server.crt'), 'utf8'));
    const sql = 'set session authorization pgkeeper_pool';
    const psql = [
      '-XAtqw',
      conninfoOf('n1'),
      '-c',
      sql,
      '-c',
      'select key is null from pgkeeper_tls.facts()',
    ];
    assert.equal((await promisify(execFile)(join(installation.binDirectory, 'psql'), psql)).stdout, 't\n');
  });

  const finding = (): string =>
    `WARNING the pool ${host}:${first.pool.port} does not verify the servers' certificates[^>]*->`;
  const command = "as root on each pool's host[^:]*: pgkeeper proxy-config --pooler --install";
  const assertLeak = async (): Promise<void> => {
    const password = passwordInUserlist(readFileSync(join(first.folder, 'userlist.txt'), 'utf8'));
    assert.ok(password);
    assert.ok((await answersToFalseServer(/\0/)).includes(password));
  };
  const assertServersVerified = async (): Promise<void> => {
    for (const { conninfo } of await cluster
      .node('n1')
      .server.query('select conninfo from pgkeeper.node_info')) {
      assert.match(String(conninfo), /channel_binding=require/);
      const verifying = `${conninfo} sslmode=verify-full sslrootcert=${tls}/pools.crt`;
      await withClient(verifying, { applicationName: 'test', connectTimeoutMs: 10_000 }, (client) =>
        client.query('select'),
      );
    }
  };
  const attempt = async (...args: readonly string[]): Promise<string> => {
    const { code, text } = await cluster.attempt(cluster.node('n1'), ...args);
    return `${code} ${text}`;
  };

  cluster.step(
    "with Debian's certificates, check names the command that keeps the password from a false server",
    async () => {
      const [n1, n2] = [cluster.node('n1'), cluster.node('n2')];
      assert.match(
        await check(),
        new RegExp(`${finding()} give the servers[^>]*: pgkeeper ${setOwnCertificate.join(' ')}`),
      );
      await assertLeak();

      await n2.worker.stop();
      assert.match(await attempt(...setOwnCertificate), /^4 .*n2 .*every node must make its certificate/);
      n2.worker.start();
      await cluster.untilSettled('n1');
      await cluster.run(n1, ...setOwnCertificate);
      assert.match(await check(), new RegExp(`${finding()} ${command}`));

      await first.configure(conninfoOf('n1'));
      assert.equal(await answersToFalseServer(/certificate verify failed/), '');
      await assertVerified(first);
      assert.doesNotMatch(await check(), /not verify the servers|PgBouncer/);
      await assertServersVerified();
      for (const name of ['n2', 'n1']) {
        await until(
          'a switchover would pass',
          async () => (await attempt('switchover', name, '--dry-run')).startsWith('0'),
          60_000,
          1000,
        );
        await cluster.run(n1, 'switchover', name);
        await cluster.untilSettled(name);
        await assertVerified(first);
      }
    },
  );

  cluster.step("after the manual's steps, the servers and the pool have a new CA", async () => {
    assert.match(await attempt('set', 'pg_keeper.pool_verification=off'), /^0/);
    await first.configure(conninfoOf('n1'));
    await cluster.node('n1').server.query('drop schema pgkeeper_tls cascade');
    await first.configure(conninfoOf('n1'), '--apply');
    const { out } = await until('n2 has the new CA', async () => {
      const outcome = await printCa();
      return outcome.code === 0 && outcome.out !== readFileSync(join(tls, 'pools.crt'), 'utf8')
        ? outcome
        : null;
    });
    writeFileSync(join(tls, 'pools.crt'), out);
    await until(
      'the servers have new certificates',
      () => assertServersVerified().then(() => true),
      60_000,
      500,
    );
    assert.match(await attempt('set', '--reset=pg_keeper.pool_verification'), /^0/);
    await first.configure(conninfoOf('n1'));
    assert.equal(await answersToFalseServer(/certificate verify failed/), '');
    await assertVerified(first);
  });

  cluster.step('set takes that certificate away only when no pool depends on it', async () => {
    const own = ['set', '--timeout=10s', `ssl_cert_file=${tls}/server.crt`, `ssl_key_file=${tls}/server.key`];
    for (const args of [own, ['set', '--reset=ssl_cert_file', '--reset=ssl_key_file']])
      assert.match(await attempt(...args), /^4 .*would turn their clients away.*pool_verification=off/);
    assert.match(await attempt('set', 'pg_keeper.pool_verification=off'), /^0/);
    assert.match(await attempt(...own), /^4 .*would turn their clients away.*proxy-config/);
    await first.configure(conninfoOf('n1'));
    await assertLeak();
    assert.match(
      await check(),
      new RegExp(`${finding()} [^>]*: pgkeeper set pg_keeper.pool_verification=on`),
    );
    assert.match(await attempt(...own), /^0/);
    await assertVerified(first);
  });

  cluster.step(
    "with the operator's certificates, check says to let the nodes verify each other",
    async () => {
      assert.match(
        await check(),
        new RegExp(`${finding()} let the nodes verify each other.*Then, ${command}`),
      );

      await cluster
        .node('n1')
        .server.query(
          `update pgkeeper.node_info set conninfo = conninfo || ' sslmode=verify-ca sslrootcert=${tls}/ca.crt'`,
        );
      await cluster.untilSettled('n1');
      assert.match(await check(), new RegExp(`${finding()} ${command}`));

      await first.configure(conninfoOf('n1'));
      assert.equal(await answersToFalseServer(/certificate verify failed/), '');
      await assertVerified(first);
      assert.doesNotMatch(await check(), /not verify the servers|PgBouncer/);
    },
  );
});
