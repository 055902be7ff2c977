/** Client rules change under a real PgBouncer, with the rules and the pool that release 0.8.0 has stored. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { makeCertificates } from '../../../support/certificates.js';
import { type Outcome, pgkeeper, program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { ReleasedProgram, whyNoNodesOf } from '../../../support/released-program.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const host = '127.0.0.1';
const released = ReleasedProgram.build('0.8.0');
after(() => released?.end());

describe('client rules and a pool', {
  concurrency: false,
  skip:
    whyMissing('haproxy-13', 'pgbouncer-13') ??
    (released === null ? 'the history of this repository is not here' : whyNoNodesOf('0.8.0')),
}, () => {
  const old = released?.path ?? '';
  const settingsOf: Record<string, Record<string, string>> = {};
  const cluster = new InstalledCluster({
    nodes: 2,
    installation,
    program: old,
    settingsOf,
    environmentOf: () => ({ PGKEEPER_TEST_PERIODS: 'check-delay=8000' }),
  });
  let proxy: ConfiguredProxy;
  let master: TestNode;

  /** The workers' role and the test's superuser have their lines above the shared rules, or here. */
  const first = 'host all postgres all trust\nhost all,replication pgkeeper all scram-sha-256\n';
  const rejectOthers = 'host all all all reject\n';
  const rulesFor = (line: string): string => `${first}${line} all scram-sha-256\n${rejectOthers}`;
  const usual = rulesFor('host postgres app');

  const run = (args: readonly string[], path = program): Promise<Outcome> =>
    pgkeeper([...args, '-d', master.server.conninfo()], {}, path);
  const succeed = async (args: readonly string[], path = program): Promise<Outcome> => {
    const outcome = await run(args, path);
    assert.equal(outcome.code, 0, outcome.out + outcome.err);
    return outcome;
  };
  const fileWith = (rules: string): readonly string[] => {
    const file = join(master.server.folder, 'rules.conf');
    writeFileSync(file, rules);
    return ['hba', '--file', file];
  };
  const give = (rules: string, path = program): Promise<Outcome> => succeed(fileWith(rules), path);
  const poolLines = (node = master): readonly string[] =>
    readFileSync(join(node.server.dataDirectory, 'pg_hba.conf'), 'utf8').match(/^.*pgkeeper_pool.*$/gm) ?? [];
  const configure = (path = program): Promise<Outcome> =>
    succeed(['proxy-config', '--out', proxy.folder, '--apply'], path);
  const restartPool = (): Promise<void> => proxy.stop('pgbouncer-13').then(() => proxy.startPool());
  const pooled = async (more: Parameters<ConfiguredProxy['connect']>[1] = {}): Promise<void> => {
    const client = await proxy.connect('app', more);
    await client.query('select').finally(() => client.end());
  };
  /** A new PgBouncer has no session that could hide a missing rule. */
  const assertNewLogin = (database = 'postgres'): Promise<void> =>
    restartPool().then(() => pooled({ database }));

  before(async () => {
    const tls = freshFolder(cluster.folder, 'tls');
    makeCertificates(tls);
    for (const name of ['n1', 'n2'])
      settingsOf[name] = {
        'pg_keeper.http_listen': `${host}:${await freePort(host)}`,
        ssl: 'on',
        ssl_cert_file: join(tls, 'server.crt'),
        ssl_key_file: join(tls, 'server.key'),
      };
    await cluster.create();
    master = cluster.node('n1');
    await master.server.query(`create role app login password 'app'`);
    await master.server.query('create database shop');
    await give(usual, old);
    proxy = await ConfiguredProxy.create();
    const ports = (['write', 'read', 'pool'] as const).map((one) => `--${one}-port=${proxy[one].port}`);
    await succeed(['proxy-config', '--out', proxy.folder, '--pooler', '--apply', ...ports], old);
    await Promise.all([proxy.startHaproxy('haproxy-13'), proxy.startPool()]);
    assert.match((await configure(old)).err, /done: register the pool/);
    assert.deepEqual(poolLines(), ['host postgres pgkeeper_pool 127.0.0.1/32 scram-sha-256']);
    await succeed(['stop', '--yes'], old);
    for (const { worker } of cluster.nodes.toReversed()) await worker.stop();
    for (const { worker } of cluster.nodes) {
      worker.program = program;
      worker.start();
    }
    await succeed(['start', '-D', master.server.dataDirectory]);
    await cluster.untilSettled('n1');
  });

  after(async () => {
    proxy?.remove();
    await cluster.remove();
  });

  cluster.step('a rule for a second database keeps the login', async () => {
    assert.equal((await succeed(['hba'])).out, usual);
    assert.doesNotMatch((await give(rulesFor('host postgres,shop app'))).err, /warning/);
    await assertNewLogin('shop');
    assert.equal(poolLines().length, 1);
    assert.deepEqual(poolLines(cluster.node('n2')), poolLines());
  });

  cluster.step('printed rules can be given back', async () => {
    const lines = poolLines();
    await give((await succeed(['hba'])).out);
    assert.deepEqual(poolLines(), lines);
    const shown = JSON.parse((await succeed(['hba', '--json'])).out);
    assert.deepEqual([shown.rules, shown.pool_rules], [rulesFor('host postgres,shop app'), lines]);
  });

  cluster.step('an error has the line number of the given file', async () => {
    const { code, err } = await run(fileWith('#\nhost all app all scram\n'));
    assert.match(err, /line 2: invalid authentication method/);
    assert.equal(code, 2);
  });

  cluster.step('an empty file and a reject rule keep the login, also of a stopped pool', async () => {
    const lines = poolLines();
    await proxy.stop('pgbouncer-13');
    await give('');
    assert.deepEqual(poolLines(), lines);
    await give(`host all pgkeeper_pool all reject\n${usual}`);
    await assertNewLogin();
  });

  cluster.step("rules that no longer admit the pool's address give a warning", async () => {
    const { err } = await give('host all app 10.9.0.0/16 scram-sha-256\n');
    assert.match(err, /no longer admit any application from 127.0.0.1, the address of the pool/);
    assert.doesNotMatch((await give(usual)).err, /no longer admit/);
  });

  cluster.step('a role that the rules now refuse gets no session that the pool still has', async () => {
    await succeed(['proxy-config', '--out', proxy.folder, '--set', 'server_idle_timeout=600']);
    // HAProxy still runs with the file of 0.8.0, which has no address for the pool's sessions.
    await proxy.stop('haproxy-13');
    await proxy.startHaproxy('haproxy-13');
    await assertNewLogin();
    await give(`host all app all reject\n${usual}`);
    await assert.rejects(pooled(), /pg_hba.conf rejects|login has been failing/);
  });

  cluster.step(
    "a pool's idle client is named if the rules lock it out, although it has no session",
    async () => {
      await give(usual);
      await restartPool();
      const idle = await proxy.connect('app');
      try {
        await idle.query('select');
        const ofApp = "from pg_stat_activity where usename = 'app'";
        await master.server.query(`select pg_terminate_backend(pid, 5000) ${ofApp}`);
        assert.deepEqual(await master.server.query(`select ${ofApp}`), []);
        const { err } = await succeed([...fileWith(rulesFor('host shop app')), '--dry-run']);
        assert.match(err, /warning: on n1: these rules lock out roles that are connected now: app\n/);
        assert.match(err, /the login of app to the database postgres from 127.0.0.1/);
        assert.doesNotMatch(
          (await succeed([...fileWith(rulesFor('host all app')), '--dry-run'])).err,
          /lock out/,
        );
      } finally {
        await idle.end();
      }
    },
  );

  cluster.step('a new rule by address is named, because the pool hides the addresses', async () => {
    const rules = `host all app 10.9.0.0/16 reject\n${usual}`;
    assert.match((await give(rules)).err, /cannot enforce the addresses.*"host all app 10.9.0.0\/16 reject"/);
    assert.doesNotMatch((await give(rules)).err, /warning/);
  });

  cluster.step('a hostssl rule that the pool does not enforce is a finding, until its fix', async () => {
    const finding = `"hostssl postgres app all scram-sha-256" asks for TLS, but clients without TLS pass it through the pool ${host}:${proxy.pool.port}`;
    const check = async (): Promise<string> => (await run(['check'])).out.replace(/\s+/g, ' ');
    assert.doesNotMatch(await check(), /asks for TLS/);
    assert.match((await give(rulesFor('hostssl postgres app'))).err, new RegExp(finding));
    await assert.rejects(pooled({ port: master.server.port }), /no encryption/);
    await assertNewLogin();
    assert.match(await check(), new RegExp(`WARNING.*${finding}.*proxy-config --pooler --install`));
    await cluster.untilPrinted(master, 'status', new RegExp(`${finding}.*proxy-config --pooler --install`));

    await configure();
    proxy.signal('pgbouncer-13', 'SIGHUP');
    await cluster.untilPrinted(master, 'status', /^(?!.*asks for TLS)/);
    assert.doesNotMatch(await check(), /asks for TLS/);
    await assert.rejects(pooled(), /SSL required/);
    await give(rulesFor('hostssl postgres,shop app'));
    assert.match(poolLines().join(), /^hostssl /);
    await restartPool();
    await pooled({ ssl: { rejectUnauthorized: false } });
  });

  cluster.step("a retired pool's rule is removed, and an old copy does not bring it back", async () => {
    const copy = `${poolLines().join('\n')}\n${usual}`;
    assert.match(copy, /pgkeeper_pool/);
    await succeed(['proxy-config', '--remove-pool', `${host}:${proxy.pool.port}`]);
    assert.match((await give(usual)).err, /no registered pool needs the rule/);
    assert.deepEqual(poolLines(), []);
    await give(copy);
    assert.deepEqual(poolLines(), []);
  });
});
