/** The history of masters and the lag history, through a real crash, switchover and silent master. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { failOver } from '../../../src/testbed/failover.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, stepsOn } from '../../support/failover-cluster.js';

interface Change {
  readonly old_master: string | null;
  readonly new_master: string;
  readonly reason: string | null;
  readonly downtime_ms: number | null;
  readonly timeline: number | null;
  readonly lsn: string | null;
  readonly steps: readonly { readonly code: string }[];
}

const history = ({ server }: TestNode, ...args: readonly string[]) =>
  pgkeeper(['history', '-d', server.conninfo(keeperRole), ...args]);

/** Waits until `node` shows `count` changes, and returns the last one. */
async function lastChange(node: TestNode, count: number): Promise<Change> {
  await until(`${node.name} shows ${count} change(s)`, async () => {
    return (await node.server.query('select from pgkeeper.history')).length === count;
  });
  const { code, out, err } = await history(node, '--json', '--verbose');
  assert.equal(code, 0, err);
  const change = (JSON.parse(out) as Change[]).at(-1);
  assert.ok(change !== undefined);
  return change;
}

/** Asserts that the downtime is known, and no longer than the time since `since`. */
function assertDowntime(change: Change, since: number): void {
  const { downtime_ms: ms } = change;
  assert.ok(ms !== null && ms > 0 && ms < performance.now() - since, JSON.stringify(change));
}

async function sampledBy(master: TestNode): Promise<readonly string[]> {
  const rows = await master.server.query<{ name: string }>(
    `select distinct name from pgkeeper.lag_history where master = $1 and state = 'streaming' order by 1`,
    [master.name],
    keeperRole,
  );
  return rows.map(({ name }) => name);
}

describe('the history of a cluster', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: '',
      settings: { 'pg_keeper.lag_history_interval': '1s' },
    });
  });

  after(() => three.remove());

  const step = stepsOn(() => three);

  step('the master samples both standbys, and a new cluster has no change of master', async () => {
    await three.untilAllVote('n1');
    await until('both are sampled', async () => (await sampledBy(three.node('n1'))).join() === 'n2,n3');
    assert.deepEqual(JSON.parse((await history(three.node('n2'), '--json')).out), []);
  });

  step('a crash is one line, and the new master takes over the sampling', async () => {
    const old = three.node('n1');
    await three.untilFollowedAtOnce(old);
    const since = performance.now();
    const next = await three.crash(old);
    const change = await lastChange(next, 1);
    assert.deepEqual(
      [change.old_master, change.new_master, change.reason, change.timeline],
      ['n1', next.name, 'crash', 2],
    );
    assert.match(change.lsn ?? '', /^[0-9A-F]+\/[0-9A-F]+$/);
    assertDowntime(change, since);
    await three.untilAllVote(next.name);
    await until('both standbys are sampled', async () => (await sampledBy(next)).length === 2);
  });

  step('a switchover is one line, which a standby shows too', async () => {
    const old = await three.master();
    const since = performance.now();
    const done = await pgkeeper(['switchover', 'n1', '-d', old.server.conninfo()]);
    assert.equal(done.code, 0, done.err);
    await three.untilAllVote('n1');
    const change = await lastChange(old, 2);
    assert.deepEqual(
      [change.old_master, change.new_master, change.reason, change.timeline],
      [old.name, 'n1', 'switchover', 3],
    );
    assertDowntime(change, since);
    const codes = change.steps.map(({ code }) => code);
    for (const code of ['switchover-started', 'handover-received', 'promoted', 'master-ready'])
      assert.ok(codes.includes(code), `${code} is not in ${codes}`);
    const lines = (await history(old)).out.trimEnd().split('\n');
    assert.equal(lines.length, 3);
    assert.ok(lines.every((line) => line.length <= 80));
  });

  step('an interval of 0 stops the sampling after a reload', async () => {
    const { server } = three.node('n1');
    const session = await server.connect();
    await session.query(`set pg_keeper.lag_history_interval = '0'`);
    await session.query(`alter system set pg_keeper.lag_history_interval = '0'`);
    await session.query('select pg_reload_conf()');
    await session.end();
    await until(
      'no sample is added for three intervals',
      async () => {
        await delay(500);
        const sql = `select from pgkeeper.lag_history where at > now() - interval '3 s'`;
        return (await server.query(sql)).length === 0;
      },
      60_000,
    );
  });

  step('a silent master is one line, also after a restart in place', async () => {
    await three.node('n1').server.restart();
    await three.untilAllVote('n1');
    const since = performance.now();
    const { newMaster } = await failOver(three.cluster, three.writer, 'freeze');
    const change = await lastChange(newMaster, 3);
    assert.deepEqual([change.old_master, change.reason], ['n1', 'silent-master']);
    // The downtime counts from the last answer, which came before the fault.
    assertDowntime(change, since - failoverTimeMs);
    await three.node('n1').worker.kill();
    three.node('n1').server.kill();
    three.node('n1').worker.start();
  });

  /** The old master's worker reports nothing until the change has been read. */
  async function reasonAfter(count: number, fault: (old: TestNode) => Promise<void>): Promise<string | null> {
    const old = await three.master();
    await three.untilAllVote(old.name);
    const since = performance.now();
    await fault(old);
    const { reason } = await lastChange(await three.untilTakenOver(old, since), count);
    await old.worker.kill();
    return reason;
  }

  step('a hung worker, whose guard kills the server, is no crash', async () => {
    const old = await three.master();
    assert.equal(await reasonAfter(4, async ({ worker }) => worker.freeze()), 'silent-worker');
    old.worker.start();
  });

  step('a server that dies with its worker is a crash, although the guard fences it', async () => {
    const old = await three.master();
    const since = Date.now();
    await reasonAfter(5, async ({ worker, server }) => {
      worker.killNow();
      server.kill();
    });
    await old.worker.untilDecision('guard-fenced-server', since);
    old.worker.start();
    const next = await three.master();
    const reported = `select from pgkeeper.events where code = 'server-found-fenced' and node = $1
      and id > (select max(last_event) from pgkeeper.history)`;
    await until(
      'the fence is reported',
      async () => (await next.server.query(reported, [old.name])).length > 0,
    );
    assert.equal((await lastChange(next, 5)).reason, 'crash');
  });

  step('a reboot, which stops the worker and then the server, is a shutdown', async () => {
    const reason = await reasonAfter(6, async ({ worker, server }) => {
      await worker.stop();
      await server.stop();
    });
    assert.equal(reason, 'shutdown');
  });
});
