/** `init --pooler` with real HAProxy and PgBouncer, on a server with Debian's certificate. A script stands in for systemd. */
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import pg from 'pg';
import { readConsoleSettings } from '../../../../src/postgres/upkeep/pool-console.js';
import { passwordInUserlist } from '../../../../src/proxy/files/pgbouncer-ini.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { createServer, etc, installPackages, startWorker } from '../../../support/backup-hosts.js';
import { gateOptions } from '../../../support/default-gate.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { ProxyHost } from '../../../support/proxy-host.js';
import { makeThrowAwayCertificate, untilVerified } from '../../../support/server-certificate.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const address = '127.0.0.1';

describe('init --pooler', {
  concurrency: false,
  skip:
    process.getuid?.() === 0
      ? (whyMissing('haproxy-13', 'pgbouncer-13', 'dpkg-query') ?? false)
      : 'a private /etc needs root',
}, () => {
  const cluster = new LoopbackCluster();
  const { n1 } = cluster;
  let host: ProxyHost;

  after(async () => {
    host?.remove();
    await n1.killWorker();
    await cluster.remove();
  });

  cluster.step("a server in use keeps its certificate, and an unused one's pool verifies it", async () => {
    const [write, read, pool, http] = [
      await freePort(address),
      await freePort(address),
      await freePort(address),
      await freePort(address),
    ];
    host = await ProxyHost.create(pool);
    const run = (...args: readonly string[]) => succeeds(host.pgkeeper(etc(n1), args));
    await installPackages(cluster, n1);
    const debian = Object.entries(makeThrowAwayCertificate(etc(n1))).map(
      ([name, value]) => `${name} = '${value}'\n`,
    );
    appendFileSync(join(etc(n1), 'postgresql.conf'), debian.join(''));
    await createServer(cluster, n1);
    // Without systemd, the worker must run before the pool's step, and the pool needs other ports than the usual ones.
    await succeeds(
      cluster.init('-D', etc(n1), '--restart', '--set', `pg_keeper.http_listen=${address}:${http}`),
    );
    startWorker(n1);
    await until(
      'the worker answers',
      async () => (await fetch(`http://${address}:${http}/primary`)).ok,
      60_000,
    );
    const ports = Object.entries({ write, read, pool }).map(([name, port]) => `--${name}-port=${port}`);
    await run('proxy-config', '--out=/etc/pgkeeper-proxy', '--pooler', ...ports);
    const place = [
      '-D',
      etc(n1),
      '--name',
      'n1',
      '--host',
      address,
      '--bin-directory',
      installation.binDirectory,
    ];
    const init = ['init', ...place, ...gateOptions(installation, []), '--no-service', '--pooler'];

    await n1.query('create table orders ()');
    assert.doesNotMatch((await run(...init, '--dry-run')).err, /certificate/);
    await n1.query('drop table orders');
    const { out, err } = await run(...init);
    assert.match(
      err.replace(/\s+/g, ' '),
      /certificate from the cluster's own CA.*run HAProxy and PgBouncer/,
    );
    assert.doesNotMatch(out + err, /warning/);

    const password = passwordInUserlist(host.read('/etc/pgkeeper-proxy/userlist.txt') ?? '');
    const shown = await readConsoleSettings(
      `host=${address} port=${pool} user=pgkeeper_pool dbname=pgbouncer password=${password}`,
    );
    assert.equal(shown.get('server_tls_sslmode'), 'verify-ca');
    const ca = (await run('uri', '--ca')).out;
    await untilVerified(cluster, n1, ca);
    await n1.query(`create role app login password 'app'`);
    const client = new pg.Client({
      host: address,
      port: pool,
      user: 'app',
      password: 'app',
      database: 'postgres',
      ssl: { ca },
    });
    await client.connect();
    await client.query('select').finally(() => client.end());
    await run(...init);
  });
});
