/**
 * The pause, maintenance and priority commands on real servers: what they change and what they refuse. A
 * paused cluster must promote no node.
 */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { formatHostNotice } from '../../../src/postgres/reports/host-notices.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, start } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, registryOf, stepsOn } from '../../support/failover-cluster.js';
import { holdBackend } from '../../support/held-backend.js';
import { sideBySide } from '../../support/side-by-side.js';

async function versionOf(node: TestNode): Promise<string | undefined> {
  const [row] = await node.server.query<{ version: string }>('select version from pgkeeper.cluster_state');
  return row?.version;
}

describe('planned work on three servers', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
    await three.untilStreamingBySlot();
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);
  const run = (node: TestNode, ...args: string[]) => pgkeeper([...args, '-d', node.server.conninfo()]);
  const standbysOf = (master: TestNode) => three.cluster.nodes.filter(({ name }) => name !== master.name);

  step('invalid input is refused with a hint, and nothing is stored', async () => {
    const master = await three.master();
    // The flags are the last write of a new cluster.
    const sql = 'select from pgkeeper.node_info where is_sync having count(*) = 2 and bool_or(is_nextmaster)';
    await until('the flags are stored', async () => (await master.server.poll(sql)).length > 0);
    const before = await versionOf(master);
    const [standby] = standbysOf(master);
    assert.ok(standby !== undefined);
    const cases: readonly (readonly [readonly string[], number, RegExp])[] = [
      [['switchover', 'n9'], 2, /no node is registered as "n9"[\s\S]*The nodes are: n1, n2, n3/],
      [['switchover', standby.name, '--timeout', 'soon'], 2, /--timeout/],
      [['maintenance', master.name, 'on'], 4, /is the master[\s\S]*switchover/],
      [['maintenance', standby.name, 'maybe'], 2, /"on" or "off"/],
      [['priority', standby.name, '-1'], 2, /priority|unknown option/],
      [['priority', standby.name, 'high'], 2, /a whole number, 0 or more/],
    ];
    await sideBySide(cases, async ([args, code, text]) => {
      const outcome = await run(master, ...args);
      assert.match(outcome.err, text, args.join(' '));
      assert.equal(outcome.code, code, args.join(' '));
    });
    const onStandby = await run(standby, 'maintenance', master.name, 'on');
    assert.equal(onStandby.code, 4);
    assert.match(onStandby.err, new RegExp(`going to the master, ${master.name} [\\s\\S]*is the master`));
    await assert.rejects(
      master.server.query('select pgkeeper.failover($1)', [master.name]),
      /is the master already, and takes writes/,
    );
    const after = await versionOf(master);
    assert.equal(after, before);
    const [requests] = await master.server.query<{ count: number }>(
      'select count(*)::int from pgkeeper.requests',
    );
    assert.equal(requests?.count, 0);
  });

  step(
    'a dry run prints every check and changes nothing; the command itself waits for the new master',
    async () => {
      const master = await three.master();
      await three.untilAllVote(master.name);
      const [target] = standbysOf(master);
      assert.ok(target !== undefined);
      const before = await versionOf(master);
      const dryRun = await run(master, 'switchover', target.name, '--dry-run');
      assert.equal(dryRun.code, 0, dryRun.out + dryRun.err);
      assert.match(dryRun.out, new RegExp(`would hand over to ${target.name}`));
      assert.doesNotMatch(dryRun.out, /^NOT/m);
      assert.equal(await versionOf(master), before);
      const done = await run(master, 'switchover', target.name, '--json');
      assert.equal(done.code, 0, done.err);
      const report = JSON.parse(done.out);
      assert.equal(report.state, 'done');
      assert.deepEqual(report.former_master, { name: master.name, back: true });
      assert.match(done.err, new RegExp(`^${target.name} is warm: it has read [\\d.]+ MB in `, 'm'));
      assert.match(done.err, new RegExp(`${master.name} is back as a standby after`));
      const next = await run(master, 'status');
      assert.equal(next.code, 0, `the next command on the former master: ${next.err}`);
      assert.equal((await three.master()).name, target.name);
      await three.cluster.untilSettled(target.name);
      await three.assertNothingLost(target);
    },
  );

  async function change(
    { server, worker }: TestNode,
    settings: Readonly<Record<string, string>>,
  ): Promise<void> {
    const changes = (): number => worker.log().split('settings changed').length;
    const before = changes();
    await server.changeSettings(settings);
    worker.signal('SIGHUP');
    await until('the worker has the settings', () => changes() > before);
  }

  /** The master's listing of its buffers waits for this transaction. The shutdown ends it. */
  async function blockWarming(master: TestNode): Promise<void> {
    const client = await master.server.connect();
    await client.query(`begin; create function pgkeeper.buffer_pages() returns void language sql as ''`);
  }

  step(
    'a warming that hangs shows that, and ends at warm_timeout, at --timeout or when a node stops',
    async () => {
      const moved = async (
        warmTimeout: string,
        move: (master: TestNode, target: TestNode) => Promise<void>,
      ) => {
        const master = await three.master();
        const target = standbysOf(master)[0] as TestNode;
        await change(master, { 'pg_keeper.warm_timeout': warmTimeout });
        await three.untilAllVote(master.name);
        await blockWarming(master);
        await move(master, target);
        await three.cluster.untilSettled(target.name);
        await change(master, { 'pg_keeper.warm_timeout': '30s' });
        await three.assertNothingLost(target);
      };
      await moved('1s', async (master, { name }) => {
        const { code, err } = await run(master, 'switchover', name);
        assert.equal(code, 0, err);
        assert.match(err, new RegExp(`^warming ${name}: listing the master's buffers$`, 'm'));
        assert.match(err, new RegExp(`although ${name} may be cold: warm_timeout \\(1s\\) has passed`));
      });
      await moved('1h', async (master, { name }) => {
        const { code, err } = await run(master, 'switchover', name, '--timeout', '12s');
        assert.equal(code, 0, err);
        assert.match(err, /may be cold: the command's --timeout leaves no more time/);
      });
      await moved('1h', async (master, { name }) => {
        const asked = start(['switchover', name, '-d', master.server.conninfo()]);
        await until('the warming runs', () => asked.out().includes(`warming ${name}`));
        const notice = await master.server.connect();
        await notice.query(`set application_name = '${formatHostNotice('stopping', name)}'`);
        assert.equal(await asked.ended, 0, asked.out());
        assert.match(asked.out(), new RegExp(`may be cold: ${name} is stopping`));
      });
    },
  );

  step(
    'with keep_warm, a standby reads what the master has in memory, unless its priority is 0',
    async () => {
      const master = await three.master();
      const [warm, never] = standbysOf(master) as [TestNode, TestNode];
      await change(never, { 'pg_keeper.keep_warm': 'on', 'pg_keeper.priority': '0' });
      await change(warm, { 'pg_keeper.keep_warm': 'on' });
      const line = new RegExp(
        `keep_warm: this standby has read [\\d.]+ MB that ${master.name} has in memory`,
      );
      await until(`${warm.name} is warm`, () => line.test(warm.worker.log()));
      assert.doesNotMatch(never.worker.log(), /keep_warm: this standby/);
      for (const node of [warm, never])
        await change(node, { 'pg_keeper.keep_warm': 'off', 'pg_keeper.priority': '100' });
    },
  );

  step('pause, resume, maintenance and switchover work from a standby, and role follows', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const [target, other] = standbysOf(master);
    assert.ok(target !== undefined && other !== undefined);
    const through = async (node: TestNode, line: string, result: RegExp) => {
      const { code, out, err } = await run(node, ...line.split(' '));
      assert.equal(code, 0, `${line}: ${out}${err}`);
      assert.ok(err.startsWith(`${node.name} is a standby; going to the master, ${master.name} `), err);
      assert.match(out + err, result);
    };
    await through(other, 'pause', /the cluster is paused/);
    await through(other, 'resume', /the pause is over/);
    await other.server.query('select pg_wal_replay_pause()');
    await through(target, 'pause', /the cluster is paused/);
    // This standby has not replayed the pause.
    await through(other, 'resume', /the pause is over/);
    await other.server.query('select pg_wal_replay_resume()');
    await through(other, `maintenance ${other.name} on`, /is in maintenance/);
    await through(other, `maintenance ${other.name} off`, /is not in maintenance/);
    await through(other, `switchover ${target.name} --dry-run`, /would hand over/);
    await through(target, `switchover ${target.name}`, /is back as a standby/);
    await three.cluster.untilSettled(target.name);
    assert.equal((await run(target, 'role', '--is', 'master')).code, 0);
    assert.equal((await run(master, 'role', '--is', 'master')).code, 1);
    await three.assertNothingLost(target);
  });

  step(
    'an interrupted switchover command says that the request keeps running, and the request completes',
    async () => {
      const master = await three.master();
      await three.untilAllVote(master.name);
      const [target] = standbysOf(master);
      assert.ok(target !== undefined);
      const release = await holdBackend(master);
      const asked = start(['switchover', target.name, '-d', master.server.conninfo()]);
      const id = await until('the request is submitted', () => /^request (\d+): /m.exec(asked.out())?.[1]);
      asked.child.kill('SIGINT');
      assert.equal(await asked.ended, null, 'ended by the signal');
      release();
      assert.match(
        asked.out(),
        new RegExp(`^request ${id} keeps running; SELECT \\* FROM pgkeeper.requests`, 'm'),
      );
      await three.cluster.untilSettled(target.name);
      await three.assertNothingLost(target);
    },
  );

  step(
    'a node in maintenance is never promoted, and maintenance of the last candidate is refused',
    async () => {
      const master = await three.master();
      await three.untilAllVote(master.name);
      const [one, other] = standbysOf(master);
      assert.ok(one !== undefined && other !== undefined);
      const begun = await run(master, 'maintenance', one.name, 'on');
      assert.equal(begun.code, 0);
      assert.doesNotMatch(begun.err, /warning/, 'every vote is held');
      const last = await run(master, 'maintenance', other.name, 'on');
      assert.equal(last.code, 4);
      assert.match(
        last.err,
        /the last node that could replace the master[\s\S]*End the maintenance of another[\s\S]* on --accept-no-candidate/,
      );
      const never = await run(master, 'priority', other.name, '0');
      assert.equal(never.code, 0);
      assert.match(never.err, /warning: no node could replace the master now/);
      const again = await run(master, 'priority', other.name, 'default');
      assert.doesNotMatch(again.err, /warning/);
      await until('the other standby is the next master', async () => {
        const [row] = await master.server.query<{ name: string }>(
          'select name from pgkeeper.node_info where is_nextmaster',
        );
        return row?.name === other.name;
      });
      const refused = await run(master, 'switchover', one.name);
      assert.equal(refused.code, 4, refused.out + refused.err);
      assert.match(refused.err, /is in maintenance/);
      const wall = Date.now();
      await one.server.stop();
      await one.worker.untilDecision('server-lost', wall);
      await one.server.start();
      const isHeld = 'select where pgkeeper.vote_holder() = $1';
      await until(
        'the node grants its vote',
        async () => (await one.server.poll(isHeld, [master.name])).length > 0,
      );
      await until('status shows the maintenance, and the node votes again', async () => {
        const { out } = await run(master, 'status', '--json');
        const shown = JSON.parse(out) as {
          quorum: { held: number };
          nodes: readonly { name: string; state: string }[];
        };
        const { state } = shown.nodes.find(({ name }) => name === one.name) ?? {};
        return state === 'maintenance' && shown.quorum.held === 3;
      });
      const next = await three.crash(master);
      assert.equal(next.name, other.name, 'the node in maintenance was not promoted');
      assert.equal((await run(next, 'maintenance', one.name, 'off')).code, 0);
      await three.cluster.untilSettled(next.name);
      await three.assertNothingLost(next);
    },
  );

  step(
    'a paused cluster allows only a named switchover, and resume on a standby allows the failover',
    async () => {
      const master = await three.master();
      await three.untilAllVote(master.name);
      const [target] = standbysOf(master);
      assert.ok(target !== undefined);
      const paused = await run(master, 'pause');
      assert.equal(paused.code, 0, paused.err);
      const status = await run(master, 'status');
      assert.match(status.out, /the cluster is paused/);
      assert.equal((await run(master, 'check')).code, 1);
      assert.equal(
        (await run(master, 'switchover')).code,
        4,
        'no target is chosen automatically during a pause',
      );
      assert.equal((await run(master, 'switchover', target.name)).code, 0);
      await three.cluster.untilSettled(target.name);
      await three.untilAllVote(target.name);
      const [candidate, barred] = standbysOf(target);
      assert.ok(candidate !== undefined && barred !== undefined);
      assert.equal((await run(target, 'priority', barred.name, '0')).code, 0);
      const epoch = (await registryOf(target)).epoch;
      const since = performance.now();
      target.worker.freeze();
      target.server.freeze();
      await delay(2 * failoverTimeMs);
      assert.equal(three.writer.firstSince(since, target.name), null, 'no other node accepted writes');
      assert.equal((await registryOf(candidate)).epoch, epoch);
      const refusedResume = await run(barred, 'resume');
      assert.equal(refusedResume.code, 4);
      assert.match(refusedResume.err, /has priority 0, so it cannot replace the master/);
      const resumed = await run(candidate, 'resume');
      assert.equal(resumed.code, 0, resumed.err);
      const next = await three.untilTakenOver(target, since);
      target.server.thaw();
      target.worker.thaw();
      await three.cluster.untilSettled(next.name);
      assert.doesNotMatch((await run(next, 'status')).out, /paused/);
      assert.equal((await run(next, 'priority', barred.name, '100')).code, 0);
      await three.assertNothingLost(next);
    },
  );

  step('a paused master keeps running without its lease, and resume restores the normal rules', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const before = await registryOf(master);
    assert.equal((await run(master, 'pause')).code, 0);
    const wall = Date.now();
    for (const standby of standbysOf(master)) {
      standby.worker.freeze();
      standby.server.freeze();
    }
    await master.worker.untilDecision('lease-lapsed-paused', wall);
    await delay(2 * failoverTimeMs);
    const [role] = await master.server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    assert.equal(role?.standby, false, 'the master was not fenced');
    const doubted = await run(master, 'role', '--is', 'master');
    assert.deepEqual([doubted.code, doubted.out], [1, 'unknown\n'], 'without its lease it is not master');
    const late = await run(standbysOf(master)[0] ?? master, 'role', '--is', 'standby', '--timeout', '300ms');
    assert.equal(late.code, 1);
    assert.match(late.err, /no answer within 300ms/);
    for (const standby of standbysOf(master)) {
      standby.server.thaw();
      standby.worker.thaw();
    }
    await three.untilAllVote(master.name);
    const resumed = await run(master, 'resume');
    assert.equal(resumed.code, 0, resumed.err);
    await three.untilWriting();
    await three.cluster.untilSettled(master.name);
    assert.ok((await registryOf(master)).epoch >= before.epoch);
    await three.assertNothingLost(master);
  });

  step('a manual failover during a pause ends the pause', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    assert.equal((await run(master, 'pause')).code, 0);
    master.worker.killNow();
    master.server.kill();
    const [target] = standbysOf(master);
    assert.ok(target !== undefined);
    const refused = await run(target, 'switchover', target.name);
    assert.equal(refused.code, 4);
    assert.match(
      refused.err,
      new RegExp(`no master is reachable .*: the last master, ${master.name}, .*does not answer`),
    );
    assert.match(refused.err, /pgkeeper explain[\s\S]*pgkeeper failover/);
    const done = await run(target, 'failover', target.name, '--yes');
    assert.equal(done.code, 0, done.err);
    assert.match(done.err, /The cluster is paused\. This failover ends the pause/);
    await until('the pause is over', async () => {
      const [row] = await target.server.query<{ pause: string }>('select pause from pgkeeper.cluster_plan');
      return row?.pause === 'off';
    });
    master.worker.start();
    await three.cluster.untilSettled(target.name);
    await three.assertNothingLost(target);
  });
});
