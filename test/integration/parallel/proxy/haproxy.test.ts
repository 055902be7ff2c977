/** Clients behind a real HAProxy and PgBouncer that run the files of `pgkeeper proxy-config`. */
import assert from 'node:assert/strict';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { until } from '../../../../src/testbed/until.js';
import { auditWrites, Writer, writesTable } from '../../../../src/testbed/writer.js';
import { pgkeeper } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { FailoverCluster, pace, stepsOn } from '../../../support/failover-cluster.js';
import { startListeners, TestHaproxy } from '../../../support/haproxy.js';
import { connectTo, nodeAt, nodeOf } from '../../../support/one-address.js';
import { PooledWriter } from '../../../support/pgbouncer.js';
import { assertNoneLost } from '../../../support/safety.js';
import { whyMissing } from '../../../support/shipped-config.js';
import { skipLoudly } from '../../../support/skip.js';

/** The checks that are usual in front of Patroni. */
const patroniStyle = `
defaults
    mode tcp
    timeout connect 5s
    timeout check 5s
    timeout client 1h
    timeout server 1h

listen master
    bind :5000
    option httpchk OPTIONS /
    http-check expect status 200
    default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
    server n1 10.0.0.1:5432 check port 8008
    server n2 10.0.0.2:5432 check port 8008
    server n3 10.0.0.3:5432 check port 8008
`;

describe('clients behind HAProxy', { concurrency: false }, () => {
  const why = whyMissing('haproxy', 'pgbouncer-13');
  if (why !== null) {
    test('haproxy', (context) => skipLoudly(context, why));
    return;
  }
  let three: FailoverCluster;
  let proxy: ConfiguredProxy;
  let usual: TestHaproxy;
  let writer: Writer;
  const pooled = [new PooledWriter(0, 'insert'), new PooledWriter(1)];

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: { 'pg_keeper.pgbouncer_timeout': '2s' },
    });
    await startListeners(three.cluster);
    const { server } = three.node('n1');
    await server.query(`create role app login password 'app'; grant insert on ${writesTable} to app;
      insert into pgkeeper.hba (stage, rules, set_at, set_by)
      values ('current', convert_to(E'host all pgkeeper_pool all reject\\nhost all app all scram-sha-256\\n', 'utf8'), now(), 'test')`);
    await until(
      'the rules are in force',
      async () =>
        (await server.query("select from pg_hba_file_rules where auth_method = 'reject'")).length > 0,
    );
    proxy = await ConfiguredProxy.create();
    const { needs, applied } = await proxy.configure(three.node('n2').server.conninfo());
    assert.deepEqual([needs.map((text) => text.split(' ')[0]), applied], [['create', 'add', 'register'], []]);
    assert.deepEqual(await server.query("select from pg_roles where rolname = 'pgkeeper_pool'"), []);
    await proxy.startHaproxy();
    usual = await TestHaproxy.start(three.cluster, patroniStyle);
    writer = new Writer({ servers: [{ name: 'haproxy', ...proxy.write }], number: 2, pauseMs: pace.pauseMs });
    writer.start();
  });

  after(async () => {
    await writer?.stop();
    proxy?.remove();
    for (const one of pooled) await one.stop();
    usual?.remove();
    await three?.remove();
  });

  const step = stepsOn(() => three);

  const standbysOf = (master: TestNode) => three.cluster.nodes.filter((node) => node !== master);

  async function assertWritesReach(master: TestNode): Promise<void> {
    const since = performance.now();
    await until('the client writes through HAProxy', () =>
      writer.acknowledged.some(({ sentAt }) => sentAt > since),
    );
    assertNoneLost((await auditWrites([writer], master.server)).lost, master.name);
    assert.equal(await nodeAt(proxy.write), master.name);
  }

  /** Returns the errors that the pool's clients have had since the last call. */
  async function untilPoolWrites(master: TestNode): Promise<readonly string[]> {
    const counts = pooled.map(({ acknowledged }) => acknowledged.length);
    await until('the clients write through the pool', () => {
      assert.ok(
        pooled.every(({ acknowledged }, i) => acknowledged.length > (counts[i] ?? 0) + 3),
        pooled[0]?.errors.at(-1),
      );
      return true;
    });
    const ids = pooled.flatMap(({ acknowledged }) => acknowledged);
    const lost = await master.server.query<{ id: number }>(
      `select unnest($1::int[]) as id except select id from ${writesTable}`,
      [ids],
    );
    assertNoneLost(
      lost.map(({ id }) => id),
      master.name,
    );
    return pooled.flatMap(({ errors }) => errors.splice(0));
  }

  /** Waits until sessions that are opened together on the read port land on exactly these nodes. */
  async function untilReadsReach(expected: readonly string[]): Promise<void> {
    await until(`reads go to ${expected.join(', ')}`, async () => {
      const sessions = await Promise.all(expected.map(() => connectTo(proxy.read)));
      const names = await Promise.all(sessions.map(nodeOf));
      await Promise.all(sessions.map((session) => session.end()));
      assert.deepEqual(names.sort(), expected);
      return true;
    });
  }

  step('writes go to the master, and reads are balanced over the standbys', async () => {
    await assertWritesReach(three.node('n1'));
    await untilReadsReach(['n2', 'n2', 'n3', 'n3']);
  });

  step('--apply prepares the cluster, and registers the pool only once the workers reach it', async () => {
    const master = three.node('n1');
    const userlist = join(proxy.folder, 'userlist.txt');
    const secret = readFileSync(userlist, 'utf8');
    const first = await proxy.configure(master.server.conninfo(), '--apply');
    assert.deepEqual([first.applied.length, first.pool_registered], [2, false]);
    assert.match(first.needs.join(), /on n1, n2, n3: PgBouncer .*ECONNREFUSED/);
    assert.deepEqual(await master.server.query('select name from pgkeeper.settings'), []);
    await proxy.startPool();
    const second = await proxy.configure(three.node('n3').server.conninfo(), '--apply');
    assert.deepEqual([second.pool_registered, second.needs, second.changed], [true, [], []]);
    assert.deepEqual([readFileSync(userlist, 'utf8'), statSync(userlist).mode & 0o777], [secret, 0o600]);
    for (const one of pooled) one.start(proxy);
    assert.deepEqual(await untilPoolWrites(master), []);
  });

  step('the pool admits only ordinary roles that may log in now', async () => {
    const { server } = three.node('n1');
    const roles = {
      boss: 'superuser',
      heir: 'in role boss',
      streamer: 'replication',
      promoter: '',
      expired: "valid until '2001-01-01'",
      gone: '',
    };
    for (const [name, options] of Object.entries(roles))
      await server.query(`create role ${name} login password '${name}' ${options}`);
    await server.query('grant execute on function pg_promote to promoter');
    // The pool keeps this role's session on the server.
    const early = await proxy.connect('gone');
    await early.query('select 1').finally(() => early.end());
    await server.query('alter role gone nologin');
    for (const name of [...Object.keys(roles), 'nobody']) {
      assert.deepEqual(await server.query('select * from pgkeeper_pool.login($1)', [name]), [], name);
      await assert.rejects(proxy.connect(name), /authentication failed|no such user/, name);
    }
    await assert.rejects(proxy.connect('app', { password: 'wrong' }), /authentication failed/);
    await assert.rejects(
      proxy.connect('app', { database: 'pgbouncer' }),
      /not allowed|authentication failed/,
    );
    await assert.rejects(proxy.connect('app', { database: 'missing' }), /does not exist/);
    const app = await proxy.connect();
    await assert.rejects(app.query("select pgkeeper_pool.login('app')"), /permission denied/);
    await assert.rejects(app.query('table pgkeeper_pool.secret'), /permission denied/);
    assert.deepEqual((await app.query('select pgkeeper_pool.password()')).rows, [{ password: null }]);
    await app.end();
  });

  step('a stall of HAProxy ends no session', async () => {
    proxy.signal('haproxy', 'SIGSTOP');
    await delay(1200);
    proxy.signal('haproxy', 'SIGCONT');
    assert.deepEqual(await untilPoolWrites(three.node('n1')), []);
  });

  step("a restart of the master's worker ends no session, and fails no new connection", async () => {
    const master = three.node('n1');
    await three.untilAllVote(master.name);
    const session = await connectTo(proxy.write);
    await session.query(`begin; insert into ${writesTable} (id) values (1)`);
    const logged = proxy.log.length;
    await master.worker.stop();
    await until('HAProxy misses the worker', () => proxy.log.includes('write/n1 is stopping', logged));
    const waiting = nodeAt(proxy.write);
    master.worker.start();
    assert.equal(await waiting, master.name);
    assert.equal((await session.query('commit')).command, 'COMMIT');
    await session.end();
    await assertWritesReach(master);
    assert.deepEqual(await untilPoolWrites(master), []);
  });

  step(
    'sessions on a frozen master end once it is replaced, and the clients lose no acknowledged row',
    async () => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const session = await connectTo(proxy.write);
      old.worker.freeze();
      old.server.freeze();
      await assert.rejects(session.query('select 1'), /terminated|ECONNRESET/);
      const next = three.node(await nodeAt(proxy.write));
      assert.notEqual(next, old);
      await untilPoolWrites(next);
      await assertWritesReach(next);
      old.worker.thaw();
      old.server.thaw();
      await three.cluster.untilSettled(next.name);
    },
  );

  step("a configuration in Patroni's usual style finds the new master too", async () => {
    const master = await three.master();
    await until('every connection reaches the new master', async () => {
      for (const _ of three.cluster.nodes) assert.equal(await nodeAt(usual.write), master.name);
      return true;
    });
  });

  step('a switchover loses no acknowledged row, and causes no error through the pool', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await three.untilStreamingBySlot();
    const since = performance.now();
    await old.server.query('select pgkeeper.switchover()');
    const next = await three.untilTakenOver(old, since);
    await assertWritesReach(next);
    assert.deepEqual(await untilPoolWrites(next), []);
    await untilReadsReach(standbysOf(next).flatMap(({ name }) => [name, name]));
  });

  step('the master serves the reads while no standby passes its check', async () => {
    const master = await three.master();
    await Promise.all(standbysOf(master).map(({ worker }) => worker.stop()));
    await untilReadsReach([master.name, master.name]);
    for (const { worker } of standbysOf(master)) worker.start();
    await untilReadsReach(standbysOf(master).map(({ name }) => name));
  });

  step('a node that stops hands over despite a dead pool and an open transaction', async () => {
    const old = await three.master();
    const dead = 'host=127.0.0.1 port=1 user=pgkeeper_pool';
    const setting = `pg_keeper.pgbouncer=host=127.0.0.1 port=${proxy.pool.port} user=pgkeeper_pool; ${dead}`;
    await three.untilAllVote(old.name);
    const set = await pgkeeper(['set', setting, '-d', old.server.conninfo()]);
    assert.equal(set.code, 0, set.err);
    await old.worker.stop();
    old.worker.start(['--handover']);
    await three.untilAllVote(old.name);
    const open = await proxy.connect();
    await open.query('begin; select 1');
    const since = performance.now();
    const stopped = old.worker.stop();
    const next = await three.untilTakenOver(old, since);
    await assert.rejects(open.query('commit'));
    assert.deepEqual(await untilPoolWrites(next), []);
    await stopped;
    const removal = await pgkeeper([
      'proxy-config',
      '--remove-pool',
      '127.0.0.1:1',
      '-d',
      next.server.conninfo(),
    ]);
    assert.equal(removal.code, 0, removal.err);
    const [row] = await next.server.query<{ pools: string }>(
      "select current_setting('pg_keeper.pgbouncer') as pools",
    );
    assert.equal(row?.pools, `host=127.0.0.1 port=${proxy.pool.port} user=pgkeeper_pool`);
  });
});
