/** Clients verify every pool of `proxy-config` with the output of `pgkeeper uri --ca`, and a pool verifies the servers. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { promisify } from 'node:util';
import { passwordInUserlist } from '../../../src/proxy/pgbouncer-ini.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { makeCertificates } from '../../support/certificates.js';
import { type Outcome, pgkeeper, program } from '../../support/command-line.js';
import { ConfiguredProxy } from '../../support/configured-proxy.js';
import { FalseServer } from '../../support/false-server.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';
import { whyMissing } from '../../support/shipped-config.js';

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
        ssl: 'on',
        ssl_cert_file: join(tls, 'server.crt'),
        ssl_key_file: join(tls, 'server.key'),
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

  cluster.step('check names a pool that would give its password away, until its fix', async () => {
    const finding = `WARNING the pool ${host}:${first.pool.port} does not verify the servers' certificates[^>]*->`;
    const command = "as root on each pool's host[^:]*: pgkeeper proxy-config --pooler --install";
    const password = passwordInUserlist(readFileSync(join(first.folder, 'userlist.txt'), 'utf8'));
    assert.ok(password);
    assert.match(await check(), new RegExp(`${finding} let the nodes verify each other.*Then, ${command}`));
    assert.ok((await answersToFalseServer(/\0/)).includes(password));

    await cluster
      .node('n1')
      .server.query(
        `update pgkeeper.node_info set conninfo = conninfo || ' sslmode=verify-ca sslrootcert=${tls}/ca.crt'`,
      );
    await cluster.untilSettled('n1');
    assert.match(await check(), new RegExp(`${finding} ${command}`));

    await first.configure(conninfoOf('n1'));
    assert.equal(await answersToFalseServer(/certificate verify failed/), '');
    await assertVerified(first);
    assert.doesNotMatch(await check(), /not verify the servers|PgBouncer/);
  });
});
