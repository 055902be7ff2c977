/** A cluster in which PUBLIC loses its rights: before `init`, and while the workers run. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { after, describe } from 'node:test';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { hardeningSql } from '../../support/hardening.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { installation, type SetupHost } from '../../support/setup-host.js';
import { Witness, witnessRole } from '../../support/witness.js';

interface Finding {
  readonly level: string;
  readonly topic: string;
  readonly mend: string | null;
}

const skip = installation.major < since.parameterPrivileges && "the workers' role is a superuser";

describe('a hardened cluster', { concurrency: false, skip }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3 } = cluster;
  let witness: Witness | undefined;

  after(() => Promise.all([cluster.remove(), witness?.remove()]));

  const asAdmin = (host: SetupHost): string =>
    `host=127.0.0.1 port=${cluster.portOf(host)} dbname=postgres user=admin password=secret`;

  async function troubles(host: SetupHost, topics: RegExp): Promise<readonly Finding[]> {
    const { out } = await pgkeeper(['check', '--json', '-d', asAdmin(host)]);
    return (JSON.parse(out).findings as Finding[]).filter(
      ({ level, topic }) => level !== 'ok' && topics.test(topic),
    );
  }

  const grantsIn = (text: string | null = ''): string =>
    text?.match(/GRANT .*;/g)?.join(' ') ?? assert.fail(`no GRANT in: ${text}`);

  function runCommandIn(text: string | null | undefined, user: string): void {
    const PATH = `${installation.binDirectory}:${process.env['PATH']}`;
    const env = { PATH, PGHOST: '127.0.0.1', PGUSER: user, PGPASSWORD: 'secret' };
    execSync(/psql .*/.exec(text ?? '')?.[0] ?? assert.fail(`no command in: ${text}`), {
      env,
      stdio: 'pipe',
    });
  }

  cluster.step('init takes a server without CONNECT for PUBLIC, and without the schema public', async () => {
    await succeeds(cluster.init());
    await succeeds(n1.run(['uninstall', '-D', n1.data]));
    await n1.query(`drop schema public cascade; revoke all on database postgres, template1 from public;
      alter default privileges revoke all on functions from public; revoke all on pg_settings from public;
      create role admin login superuser password 'secret'`);
    await n1.query('create database shop');
    await succeeds(cluster.init());
  });

  cluster.step('check prints a GRANT that works, also if its login is refused', async () => {
    await n1.query(
      'revoke connect on database postgres from pgkeeper; revoke all on pg_settings from pgkeeper',
    );
    const [missing] = await troubles(n1, /rights/);
    assert.match(
      grantsIn(missing?.mend),
      /^GRANT CONNECT ON DATABASE postgres .* pg_catalog.pg_settings TO "pgkeeper";$/,
    );
    await n1.query(grantsIn((await cluster.run(n1, 'check')).err));
    runCommandIn((await cluster.run(n1, 'check')).err, 'admin');
    assert.deepEqual(await troubles(n1, /rights|reachability/), []);
  });

  cluster.step('check warns of reliance on PUBLIC and of a limit, and migrate grants', async () => {
    await n1.query('revoke all on pg_locks from pgkeeper; alter role pgkeeper connection limit 20');
    const found = await troubles(n1, /rights|connection limit/);
    assert.deepEqual(
      found.map(({ level }) => level),
      ['warning', 'warning'],
    );
    await n1.query(/ALTER .*/.exec(found[1]?.mend ?? '')?.[0] ?? '');
    assert.match((await succeeds(pgkeeper(['migrate', '-d', asAdmin(n1)]))).err, /granted to pgkeeper/);
    assert.deepEqual(await troubles(n1, /rights|connection limit/), []);
  });

  cluster.step('nodes join before and after PUBLIC loses the catalogs and the functions', async () => {
    n1.startWorker();
    await succeeds(cluster.join(n2));
    n2.startWorker();
    await n1.query(
      `${hardeningSql}; revoke all on database shop from public; revoke all on schema pg_catalog from public`,
    );
    await succeeds(cluster.join(n3));
    n3.startWorker();
    await cluster.untilWhole();
  });

  cluster.step('a witness that refuses its role is named with the grants', async () => {
    witness = await Witness.create();
    const { server, conninfo } = witness;
    await server.query(`revoke connect on database postgres from public, ${witnessRole}`);
    const { err } = await cluster.run(n1, 'add-witness', 'w', conninfo);
    assert.match(err, /permission denied for database "postgres"/);
    await server.query(grantsIn(err));
    await succeeds(cluster.run(n1, 'add-witness', 'w', conninfo));
    await server.query(hardeningSql);
    runCommandIn((await troubles(n1, /reachability/))[0]?.mend, 'postgres');
  });

  cluster.step('a standby restarts, the master is replaced and rejoins, and a switchover works', async () => {
    const untilHealthy = (host: SetupHost): Promise<unknown> =>
      until('check passes', () => succeeds(cluster.run(host, 'check')), 90_000, 1000);
    await untilHealthy(n1);
    await succeeds(cluster.run(n1, 'restart', 'n2'));
    await cluster.untilWhole();
    await n1.crash();
    const master = await cluster.untilWhole(n1);
    await untilHealthy(master);
    await succeeds(cluster.run(master, 'switchover', 'n1'));
    await cluster.untilWhole(master);
    assert.deepEqual(await troubles(n1, /rights|databases/), []);
    for (const host of cluster.hosts)
      assert.deepEqual(
        host.workerLog.split('\n').filter((line) => /permission denied/.test(line) && !/\bw\b/.test(line)),
        [],
      );
  });
});
