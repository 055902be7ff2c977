/** A false server at a node's address gets no password: in a new cluster, and in one whose conninfos demand nothing. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { keywordOf, withKeywords } from '../../../src/core/formats/conninfo.js';
import { demandOf, demands } from '../../../src/core/formats/login-demands.js';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { examineConsole } from '../../../src/postgres/upkeep/pool-console.js';
import { poolConsole, withPoolPassword } from '../../../src/postgres/upkeep/pool-login.js';
import { runProgram } from '../../../src/process/run-command.js';
import { withProgramAccess } from '../../../src/process/secrets.js';
import { until } from '../../../src/testbed/until.js';
import { makeCertificates } from '../../support/certificates.js';
import { FalseServer, type Way, ways } from '../../support/false-server.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { ReleasedProgram } from '../../support/released-program.js';
import { installation, type SetupHost } from '../../support/setup-host.js';

const hasRequireAuth = installation.major >= since.requireAuth;

describe('a false server', { concurrency: false }, () => {
  const cluster = new LoopbackCluster();
  const { folder, hosts, n1, n2, n3 } = cluster;
  let master = n1;
  const standbys = () => hosts.filter((host) => host !== master);
  const file = (name: string): string => join(folder, name);
  const registered = async (): Promise<readonly string[]> =>
    (await master.query('select conninfo from pgkeeper.node_info order by seqno')).map((row) => row.conninfo);
  const upstreamOf = async (host: SetupHost): Promise<string> =>
    (await host.query('show primary_conninfo'))[0].primary_conninfo;
  const epoch = async (): Promise<unknown> =>
    master.query('select epoch, master from pgkeeper.cluster_state');
  const checked = async (): Promise<string> => (await cluster.run(master, 'check')).out.replace(/\s+/g, ' ');
  const untilChecked = (what: string, holds: (text: string) => boolean) =>
    until(what, () => checked().then((text) => holds(text) || assert.fail(text)), 150_000, 1000);

  /** Until the voters have them too, and the standbys stream with them. */
  async function untilRegistered(holds: (conninfo: string) => boolean, inStream = holds): Promise<void> {
    const votersSql = `select v ->> 'conninfo' as conninfo from pgkeeper.cluster_state, jsonb_array_elements(voters) v`;
    await until(
      'the conninfos have changed',
      async () =>
        [...(await registered()), ...(await master.query(votersSql)).map((row) => row.conninfo)].every(
          holds,
        ) && (await Promise.all(standbys().map(upstreamOf))).every(inStream),
      90_000,
      300,
    );
    await cluster.untilWhole();
  }

  /** The logins of libpq that the workers cause, with a registered conninfo. */
  async function useLibpq(conninfo: string): Promise<void> {
    await master.query(`select pgkeeper.ask($1, 'select 1::text', 3000)`, [
      `${conninfo} application_name=dblink`,
    ]);
    await withProgramAccess(conninfo, master.data, async ({ conninfo: source, environment }) => {
      const options = { timeoutMs: 20_000, asOwnerOf: master.data, environment };
      const run = (program: string, ...args: readonly string[]) =>
        runProgram(join(installation.binDirectory, program), args, options);
      await run('pg_basebackup', '-w', '-D', file('unused'), '-d', source);
      await run(
        'pg_rewind',
        '-n',
        '-D',
        master.data,
        '--source-server',
        `${source} application_name=pg_rewind`,
      );
    });
  }

  before(async () => {
    makeCertificates(folder);
    await succeeds(cluster.init('--set', 'ssl=off'));
    n1.startWorker();
    for (const host of [n2, n3]) {
      await succeeds(cluster.join(host));
      host.startWorker();
    }
    await cluster.untilWhole();
  });

  after(() => cluster.remove());

  cluster.step('without TLS, a new cluster demands SCRAM wherever libpq can', async () => {
    assert.deepEqual((await registered()).map(demandOf), [demands.scram, demands.scram, demands.scram]);
    for (const host of standbys())
      assert.equal(demandOf(await upstreamOf(host)), hasRequireAuth ? demands.scram : demands.nothing);
    const [, conninfo = ''] = await registered();
    const server = new FalseServer();
    const there = withKeywords(conninfo, { port: String(await server.listen()) });
    try {
      for (const way of ['password', 'md5'] as const) {
        server.way = way;
        const from = withKeywords(there, { require_auth: null });
        const outcomes = [
          await n1.run(['status', '-d', from]),
          await n1.run(['join', '--from', from, '-D', file('n4'), '--name', 'n4', '--no-service']),
          await n1.run(['clone', '--from', from, '-D', file('n4'), '--name', 'n4']),
        ];
        for (const { err } of outcomes) assert.match(err, new RegExp(`no password was sent[^]*=${way}`));
        if (hasRequireAuth) await useLibpq(there);
      }
      assert.deepEqual(server.answered, []);
      server.way = 'password';
      await n1.run(['status', '-d', withKeywords(there, { require_auth: 'password' })]);
      assert.ok(server.visits.at(-1)?.answer.includes(cluster.password), 'the user can allow it');
    } finally {
      await server.stop();
    }
    const pool = withPoolPassword(poolConsole({ host: '127.0.0.1', port: await server.listen() }), 'marker');
    try {
      for (const way of ['password', 'md5'] as const) {
        server.way = way;
        assert.match((await examineConsole(pool, 'pgkeeper')) ?? '', /no password was sent/);
      }
    } finally {
      await server.stop();
    }
    const advice = /get the password from replication.* pgkeeper set ssl=on/;
    await untilChecked('check says what is open', (text) =>
      hasRequireAuth ? !/false server/.test(text) : advice.test(text),
    );
  });

  cluster.step('a cluster that logs in with MD5 keeps working, and check names it', async () => {
    const before = await epoch();
    await master.query(
      `update pgkeeper.node_info set conninfo = conninfo || ' require_auth=md5,scram-sha-256'`,
    );
    await untilRegistered((conninfo) => demandOf(conninfo) === demands.nothing);
    for (const host of hosts) {
      writeFileSync(
        join(host.data, 'pg_hba.conf'),
        host.text('pg_hba.conf').replaceAll('scram-sha-256', 'md5'),
      );
      await host.query('select pg_reload_conf()');
    }
    await master.query(`set password_encryption = md5; alter role pgkeeper password '${cluster.password}'`);
    // These are the conninfos of 0.9.0.
    await master.query(
      `update pgkeeper.node_info set conninfo = regexp_replace(conninfo, ' require_auth=\\S+', '', 'g')`,
    );
    const withMd5 = async (): Promise<string> =>
      (await n1.run(['check', '-d', `${cluster.conninfoOf(n1)} require_auth=md5`])).out.replace(/\s+/g, ' ');
    const named = /n1, n2, n3 sends its password in clear text or as MD5.* 0 problems/;
    await until('check names it', async () => assert.match(await withMd5(), named) ?? true, 90_000, 1000);
    for (const conninfo of await registered()) assert.equal(keywordOf(conninfo, 'require_auth'), undefined);
    assert.deepEqual(await epoch(), before);
  });

  cluster.step('with SCRAM and TLS, the workers add channel binding without a failover', async () => {
    const before = await epoch();
    const released = ReleasedProgram.build('0.9.0');
    const restartWorker = async (path?: string): Promise<void> => {
      await n3.killWorker();
      n3.startWorker(path);
    };
    if (released !== null) await restartWorker(released.path);
    await master.query(`alter role pgkeeper password '${cluster.password}'`);
    const files = [`ssl_cert_file=${file('server.crt')}`, `ssl_key_file=${file('server.key')}`];
    await succeeds(cluster.run(master, 'set', 'ssl=on', ...files));
    if (released !== null) {
      await untilChecked('check names the old worker', (text) => /worker of n3 has not tested/.test(text));
      assert.deepEqual((await registered()).map(demandOf), [0, 0, 0]);
      await restartWorker();
      // Without a reload, the master's worker would try again only after a minute.
      await untilChecked('that worker has reported', (text) => !/has not tested/.test(text));
      await master.query('select pg_reload_conf()');
    }
    if (hasRequireAuth) {
      const advice = /UPDATE pgkeeper.node_info .*?;/;
      await untilChecked('check asks to require TLS', (text) => advice.test(text));
      await master.query(advice.exec(await checked())?.[0] ?? '');
    }
    await untilRegistered(
      (conninfo) => demandOf(conninfo) === demands.binding,
      (conninfo) => keywordOf(conninfo, 'channel_binding') === 'require',
    );
    await untilChecked('nothing is open', (text) => !/false server/.test(text) && / 0 problems/.test(text));
    assert.deepEqual(await epoch(), before);
    if (released !== null) {
      // It reads what the others have stored.
      const status = await n3.run(['status', '-d', cluster.conninfoOf(n3)], {}, released.path);
      released.end();
      assert.equal(status.out.match(/standby:connected +yes /g)?.length, 2, status.out + status.err);
    }
    const { err } = await cluster.run(master, 'set', 'ssl=off');
    assert.match(err, /ssl would be off, but the conninfo of n1 has/);
  });

  cluster.step("at a dead master's address it gets no answer, and that node rejoins later", async () => {
    const [old = ''] = await registered();
    const server = new FalseServer({
      cert: readFileSync(file('other.crt')),
      key: readFileSync(file('other.key')),
    });
    const hasSeen = (way: Way, ...clients: readonly RegExp[]): boolean =>
      clients.every((client) => server.clientsOf(way).some((name) => client.test(name)));
    // The pause keeps the standbys at the old address.
    await succeeds(cluster.run(n1, 'pause'));
    await n1.killWorker();
    await n1.crash();
    await server.listen(cluster.portOf(n1));
    master = n2;
    try {
      for (const way of ways) {
        server.way = way;
        await useLibpq(old);
        const clients = [/^replication$/, /^pgkeeper|^pgk /, /^dblink$/, /^pg_basebackup$/, /^pg_rewind$/];
        await until(`every client has met ${way}`, () => hasSeen(way, ...clients), 30_000);
      }
      await succeeds(cluster.run(n2, 'resume'));
      const writable = (host: SetupHost) => host.query('select where not pg_is_in_recovery()');
      await until(
        'a standby is promoted',
        async () => (await Promise.all([n2, n3].map(writable))).flat().length === 1,
        60_000,
        300,
      );
      assert.deepEqual(server.answered, []);
    } finally {
      await server.stop();
    }
    n1.startWorker();
    master = await cluster.untilWhole(n1);
    await untilRegistered(
      (conninfo) => demandOf(conninfo) === demands.binding,
      (conninfo) => keywordOf(conninfo, 'channel_binding') === 'require',
    );
  });
});
