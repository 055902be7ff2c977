/** sync_mode = strict, a synchronous standby that falls far behind, and max_failover_lag. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, stepsOn } from '../../support/failover-cluster.js';
import { assertSafe } from '../../support/safety.js';

const run = ({ server }: TestNode, ...args: string[]) => pgkeeper([...args, '-d', server.conninfo()]);

async function succeed(node: TestNode, ...args: string[]): Promise<string> {
  const { code, out, err } = await run(node, ...args);
  assert.equal(code, 0, err + out);
  return (out + err).replace(/\s+/g, ' ');
}

const outputOf = async (node: TestNode, ...args: string[]) =>
  (await run(node, ...args)).out.replace(/\s+/g, ' ');

async function membersOn({ server }: TestNode): Promise<string> {
  const [row] = await server.query<{ members: string[] }>(
    'select sync_members as members from pgkeeper.cluster_state',
  );
  return row?.members.join() ?? '';
}

/** Writes and flushes WAL, and waits for no standby. */
async function writeWal({ server }: TestNode, megabytes: number): Promise<void> {
  await server.query(`set synchronous_commit = local;
    select pg_logical_emit_message(true, 'test', repeat('x', 1024 * 1024)) from generate_series(1, ${megabytes})`);
}

describe('strict mode with two nodes', { concurrency: false }, () => {
  let two: FailoverCluster;
  const step = stepsOn(() => two);

  before(async () => {
    // The client gives up on a commit every second, and each leaves a backend that waits.
    const settings = {
      'pg_keeper.sync_mode': 'strict',
      'pg_keeper.startup_grace': '3s',
      max_connections: '150',
      // The standby must replace a master whose worker has died too, so that no node restarts the old master.
      'pg_keeper.quorum': 'survivor',
    };
    two = await FailoverCluster.create({ nodes: 2, syncNames: 'ANY 1 (n1, n2)', settings });
  });
  after(() => two?.remove());

  /** Also checks that a commit of the client is really waiting there. */
  async function assertCommitsWait(master: TestNode, loggedSince: number): Promise<void> {
    await master.worker.untilDecision('commits-wait', loggedSince);
    const since = performance.now();
    const sql = "select from pg_stat_activity where wait_event = 'SyncRep'";
    await until('a commit waits', async () => (await master.server.query(sql)).length > 0);
    const why = new RegExp(`commits on ${master.name} wait: sync_mode is strict.*pg_keeper.sync_mode=auto`);
    for (const command of ['status', 'check', 'explain']) assert.match(await outputOf(master, command), why);
    assertSafe(!two.writer.firstSince(since), 'a commit was acknowledged without a standby');
  }

  async function stopNode({ server, worker }: TestNode): Promise<void> {
    await worker.stop();
    await server.stop();
  }

  step('commits wait for a lost standby, and go on when it returns', async () => {
    const [n1, n2] = [two.node('n1'), two.node('n2')];
    assert.match(await outputOf(n1, 'status'), /sync on \(strict\)/);
    await stopNode(n2);
    await assertCommitsWait(n1, 0);
    await n2.server.start();
    n2.worker.start();
    await two.untilWriting();
    await n1.worker.untilDecision('commits-resumed');
    await two.untilAllVote('n1');
  });

  step('a new master waits for the old one, and loses nothing', async () => {
    const [n1, n2] = [two.node('n1'), two.node('n2')];
    n1.worker.killNow();
    n1.server.kill();
    await assertCommitsWait(n2, 0);
    assert.match(await succeed(n2, 'role'), /master/);
    n1.worker.start();
    await two.untilWriting();
    await two.assertNothingLost(n2);
    await two.cluster.untilSettled('n2');
    await two.untilAllVote('n2');
    for (const { worker } of [n1, n2])
      assert.ok(worker.decisions().every(({ reason }) => reason !== 'went-async'));
  });

  step('check warns when the nodes disagree, and a switchover works', async () => {
    const [n1, n2] = [two.node('n1'), two.node('n2')];
    await n1.server.changeSettings({ 'pg_keeper.sync_mode': 'auto' });
    const differs = /sync_mode differs between the nodes: n1 has auto, n2 has strict/;
    await until('check warns', async () => differs.test(await outputOf(n2, 'check')));
    await succeed(n2, 'set', 'pg_keeper.sync_mode=strict');
    await succeed(n2, 'switchover', 'n1');
    await two.untilWriting();
    await two.cluster.untilSettled('n1');
    await two.untilAllVote('n1');
  });

  step('pgkeeper set ends the wait for a standby that is connected but flushes nothing', async () => {
    const [n1, n2] = [two.node('n1'), two.node('n2')];
    await two.untilStreamingBySlot();
    const [{ pid }] = (await n2.server.query('select pid from pg_stat_wal_receiver')) as [{ pid: number }];
    const since = Date.now();
    process.kill(pid, 'SIGSTOP');
    try {
      await assertCommitsWait(n1, since);
      await succeed(n1, 'set', 'pg_keeper.sync_mode=auto');
      await two.untilWriting();
      await n1.worker.untilDecision('went-async', since);
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    await two.cluster.untilSettled('n1');
    await succeed(n1, 'set', 'pg_keeper.sync_mode=strict');
    await until('the mode is strict', async () => /\(strict\)/.test(await outputOf(n1, 'status')));
  });

  step('commits wait after the last standby is removed, and pgkeeper set ends that', async () => {
    const n1 = two.node('n1');
    const since = Date.now();
    await two.node('n2').server.stop();
    assert.match(await succeed(n1, 'del-node', 'n2'), /warning: commits on n1 wait/);
    await assertCommitsWait(n1, since);
    await succeed(n1, 'set', 'pg_keeper.sync_mode=auto');
    await two.untilWriting();
  });
});

describe('standbys that fall behind', { concurrency: false }, () => {
  let three: FailoverCluster;
  const stopped = new Set<number>();
  const pause = (pid: number) => stopped.add(pid) && process.kill(pid, 'SIGSTOP');
  const resume = (pid: number) => stopped.delete(pid) && process.kill(pid, 'SIGCONT');
  const step = stepsOn(
    () => three,
    () => [...stopped].map(resume),
  );

  before(async () => {
    const settings = { 'pg_keeper.max_failover_lag': '4MB', 'pg_keeper.startup_grace': '3s' };
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings });
  });
  after(() => three?.remove());

  step('a slow standby leaves the synchronous set, and returns when it has caught up', async () => {
    const n1 = three.node('n1');
    await three.untilStreamingBySlot();
    // The WAL receiver gets only moments to run. So its position moves, and it never counts as lost.
    const [{ pid }] = (await three.node('n2').server.query('select pid from pg_stat_wal_receiver')) as [
      { pid: number },
    ];
    const isNearSql = `select from pg_stat_replication
      where application_name = 'n2' and pg_current_wal_lsn() - flush_lsn < 96e6`;
    const slowStep = async () => {
      while ((await n1.server.query(isNearSql)).length > 0) await writeWal(n1, 16);
      resume(pid);
      await delay(10);
      pause(pid);
      const isReported = n1.worker.decisions().some(({ reason }) => reason === 'standby-behind');
      return isReported && (await membersOn(n1)) === 'n3';
    };
    pause(pid);
    await until('n2 is reported and has left', slowStep, 60_000, 500);
    resume(pid);
    await n1.worker.untilDecision('standby-caught-up');
    await until('n2 is back', async () => (await membersOn(n1)) === 'n2,n3');
    assert.ok(n1.worker.decisions().every(({ reason }) => reason !== 'went-async'));
    await three.assertNothingLost(n1);
  });

  step('status waits for a slow login', async () => {
    const { server } = three.node('n2');
    await server.changeSettings({ pre_auth_delay: '3' });
    const { nodes } = JSON.parse(await outputOf(three.node('n1'), 'status', '--json'));
    await server.changeSettings({ pre_auth_delay: '0' });
    assert.deepEqual(
      nodes.map(({ reachable }: { reachable: boolean }) => reachable),
      [true, true, true],
    );
  });

  step('a commit that waits is reported, and a long statement with short commits is not', async () => {
    const n1 = three.node('n1');
    const client = await n1.server.connect();
    const write = "pg_logical_emit_message(true, 'test', 'x')";
    const onStandbys = (sql: string) =>
      Promise.all(['n2', 'n3'].map((name) => three.node(name).server.query(sql)));
    const published = async () =>
      JSON.stringify(await n1.server.query('select message from pgkeeper.findings'));
    try {
      const load = client.query(`do $$ begin perform pg_sleep(3);
        while clock_timestamp() < statement_timestamp() + '7 s' loop perform ${write}; commit; end loop; end $$`);
      await delay(3000);
      assert.doesNotMatch(await outputOf(n1, 'status'), /commits on n1/);
      await load;
      await onStandbys('select pg_wal_replay_pause()');
      const commit = client.query(`set synchronous_commit = remote_apply; select pg_sleep(0.5), ${write}`);
      commit.catch(() => undefined);
      const said = /commits on n1 wait for n2, which has .* to replay, and for n3, .*running since 2/;
      await until('the view has the wait', async () => said.test(await published()), 40_000, 500);
      for (const command of ['status', 'check']) assert.match(await outputOf(n1, command), said);
      await onStandbys('select pg_wal_replay_resume()');
      await commit;
      assert.doesNotMatch(await outputOf(n1, 'status'), /commits on n1/);
    } finally {
      await client.end();
    }
  });

  step('max_failover_lag blocks the election, also after a restart, until an operator decides', async () => {
    const [n1, n2, n3] = [three.node('n1'), three.node('n2'), three.node('n3')];
    await succeed(n1, 'set', 'synchronous_standby_names=');
    await until('sync is off', async () => /sync off/.test(await outputOf(n1, 'status')));
    assert.match(await outputOf(n1, 'explain'), /max_failover_lag is 4.0 MB/);
    const senders = await n1.server.query<{ pid: number }>('select pid from pg_stat_replication');
    for (const { pid } of senders) pause(pid);
    await writeWal(n1, 12);
    assert.match(await outputOf(n1, 'explain'), /Would be blocked: n. is 12.. MB behind n1/);
    // Each worker polls the master several times in T.
    await delay(failoverTimeMs);
    n1.worker.killNow();
    n1.server.kill();
    stopped.clear();
    for (const { worker } of [n2, n3]) await worker.untilDecision('election-lagging', 0, 60_000);
    const blocked =
      /failover is blocked: n. is 12.. MB behind n1, more than max_failover_lag.*pgkeeper failover n/;
    await until('status says why', async () => blocked.test(await outputOf(n2, 'status')));
    assert.match(await outputOf(n2, 'explain'), /No node can be promoted.*Blocked: n. is 12.. MB behind/);
    for (const { worker } of [n2, n3]) await worker.kill();
    const restartedAt = Date.now();
    for (const { worker } of [n2, n3]) worker.start();
    await n2.worker.untilDecision('election-lagging', restartedAt, 60_000);
    const unknown = /Blocked: .*does not know how much WAL n1 had/;
    await until('explain says why', async () => unknown.test(await outputOf(n2, 'explain')), 60_000);
    assert.equal(await three.cluster.master(), null);
    assert.match(await succeed(n2, 'failover', 'n2', '--yes'), /n2 is master/);
    await three.untilWriting();
  });
});
