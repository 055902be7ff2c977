/** Two real servers without a witness: with a fencing_command, and with each value of quorum. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { removeStaleLocks } from '../../../src/process/start-traces.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import {
  FailoverCluster,
  failoverTimeMs,
  keepaliveMs,
  registryOf,
  stepsOn,
} from '../../support/failover-cluster.js';
import { losePower } from '../../support/guards.js';

const syncNames = 'ANY 1 (n1, n2)';

const reasonsOf = (node: TestNode, wall: number) => node.worker.decisions(wall).map(({ reason }) => reason);

async function inRecovery(node: TestNode): Promise<boolean | undefined> {
  const [row] = await node.server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
  return row?.standby;
}

async function bringBack(node: TestNode): Promise<void> {
  // The killed postmaster may still be a zombie, which no real boot has.
  removeStaleLocks(node.server.dataDirectory);
  await node.server.start();
  node.worker.start();
}

describe('two nodes with a fencing_command', { concurrency: false }, () => {
  let two: FailoverCluster;
  const file = (name: string) => join(two.cluster.folder, name);
  const fenced = () =>
    existsSync(file('fenced')) ? readFileSync(file('fenced'), 'utf8').trim().split('\n') : [];

  before(async () => {
    two = await FailoverCluster.create({
      nodes: 2,
      syncNames,
      settings: {
        'pg_keeper.fencing_command':
          'test ! -e %d/../../broken && echo %n %o "$(date +%%s%%3N)" >> %d/../../fenced',
        'pg_keeper.command_timeout': '3s',
        'pg_keeper.startup_grace': '3s',
      },
    });
  });

  after(async () => {
    await two.remove();
  });

  const step = stepsOn(() => two);
  const other = (node: TestNode) => {
    const found = two.cluster.nodes.find(({ name }) => name !== node.name);
    assert.ok(found !== undefined);
    return found;
  };

  step(
    'the master degrades after the time for fencing, never runs the command, and is synchronous again when it returns',
    async () => {
      const master = await two.master();
      const standby = other(master);
      await two.untilAllVote(master.name);
      const [wall, since] = [Date.now(), performance.now()];
      await losePower(standby);
      await master.worker.untilDecision('awaits-fencing', wall);
      const status = await pgkeeper(['status', '-d', master.server.conninfo()]);
      assert.match(status.out.replaceAll(/\s+/g, ' '), /may be running its fencing_command/);
      await master.worker.untilDecision('went-async', wall);
      // T counts from the last answered poll, which can be one heartbeat before the loss.
      assert.ok(
        performance.now() - since >= 2.5 * failoverTimeMs + 3000 - keepaliveMs,
        'the master waited T for the standby, and then 1.5 T and command_timeout',
      );
      assert.deepEqual(fenced(), []);
      await two.untilWriting();
      assert.equal((await registryOf(master)).syncNeeded, 0);
      await assert.rejects(
        master.server.query(`select pgkeeper.add_witness('w1', 'host=127.0.0.1')`),
        /does not stream, and with a third voter the master would need its vote/,
      );
      await bringBack(standby);
      // add_witness waits until the restarted standby may vote. With a third voter, the master would need
      // that vote.
      await assert.rejects(
        master.server.query(`select pgkeeper.add_witness('w1', 'host=127.0.0.1 port=1')`),
        /the server does not answer/,
      );
      const votes = await standby.server.query('select pgkeeper.vote_holder() as holder');
      assert.deepEqual(votes, [{ holder: master.name }]);
      await master.worker.untilDecision('back-to-sync', wall, 60_000);
      await two.cluster.untilSettled(master.name);
      await two.assertNothingLost(master);
    },
  );

  step('after the loss of the master, fencing_command runs and the standby is promoted', async () => {
    const old = await two.master();
    const next = other(old);
    await two.untilAllVote(old.name);
    const [wall, since] = [Date.now(), performance.now()];
    await losePower(old);
    const taken = await two.untilTakenOver(old, since);
    assert.equal(taken.name, next.name);
    const promoting = await next.worker.untilDecision('promoting', wall);
    const ran = fenced().map((line) => line.split(' '));
    assert.deepEqual(
      ran.map((fields) => fields.slice(0, 2)),
      [[next.name, old.name]],
    );
    assert.ok(Number(ran[0]?.[2]) <= promoting.time, 'the command had succeeded before the promotion');
    await two.untilWriting();
    await bringBack(old);
    await two.cluster.untilSettled(next.name);
    await two.assertNothingLost(next);
    two.assertNoOverlap(since);
  });

  step("if only the master's server crashes, its worker restarts it and no commit is lost", async () => {
    const old = await two.master();
    await two.untilAllVote(old.name);
    const { epoch } = await registryOf(old);
    const since = performance.now();
    old.server.kill();
    await until('a client writes again', () => two.writer.firstSince(since + 500), 60_000);
    const master = await two.master();
    await two.cluster.untilSettled(master.name);
    assert.ok((await registryOf(master)).epoch > epoch, 'an election took place');
    await two.assertNothingLost(master);
    two.assertNoOverlap(since);
  });

  step('after a failed fencing_command, the standby waits for the command that it names', async () => {
    const old = await two.master();
    const next = other(old);
    await two.untilAllVote(old.name);
    writeFileSync(file('broken'), '');
    const [wall, since] = [Date.now(), performance.now()];
    await losePower(old);
    await next.worker.untilDecision('fencing-command-failed', wall, 60_000);
    const { msg } = await next.worker.untilDecision('no-tie-break', wall, 60_000);
    // By now the master could have committed alone.
    rmSync(file('broken'));
    await delay(2 * failoverTimeMs);
    assert.ok(!reasonsOf(next, wall).includes('promoting'));
    assert.equal(await inRecovery(next), true);
    assert.equal(two.writer.firstSince(since, old.name), null, 'no node accepted a write');
    writeFileSync(file('broken'), '');
    const command = /run: pgkeeper (.*)$/.exec(msg)?.[1]?.split(' ') ?? [];
    const forced = await pgkeeper([...command, '--yes', '-d', next.server.conninfo()]);
    assert.equal(forced.code, 0, forced.out + forced.err);
    assert.equal((await two.untilTakenOver(old, since)).name, next.name);
    await two.assertNothingLost(next);
  });
});

describe('two nodes, quorum = survivor', { concurrency: false }, () => {
  let two: FailoverCluster;

  before(async () => {
    two = await FailoverCluster.create({ nodes: 2, syncNames, settings: { 'pg_keeper.quorum': 'survivor' } });
  });

  after(async () => {
    await two.remove();
  });

  stepsOn(() => two)('the workers warn of two masters, and the standby replaces a lost host', async () => {
    const old = two.node('n1');
    for (const { worker } of two.cluster.nodes) await worker.untilDecision('two-nodes');
    assert.match((await pgkeeper(['check', '-d', old.server.conninfo()])).out, /two\s+masters/);
    await two.untilAllVote('n1');
    const since = performance.now();
    await losePower(old);
    await two.assertNothingLost(await two.untilTakenOver(old, since));
  });
});

describe('two nodes, quorum = strict', { concurrency: false }, () => {
  let two: FailoverCluster;

  before(async () => {
    two = await FailoverCluster.create({
      nodes: 2,
      syncNames,
      settings: { 'pg_keeper.quorum': 'strict', 'pg_keeper.startup_grace': '3s' },
    });
  });

  after(async () => {
    await two.remove();
  });

  const step = stepsOn(() => two);

  step('check and status warn that strict allows no failover with two nodes', async () => {
    const on = ['-d', two.node('n1').server.conninfo()];
    assert.match(
      (await pgkeeper(['status', ...on])).out,
      /^! two nodes without a witness and quorum = strict/m,
    );
    const check = await pgkeeper(['check', ...on]);
    assert.equal(check.code, 1);
    assert.match(check.out, /if either node fails,\s+there\s+is\s+no\s+majority\s+and\s+writes\s+stop/);
  });

  step(
    'the standby is not promoted while the master is down and says why, and both recover afterwards',
    async () => {
      const [old, standby] = [two.node('n1'), two.node('n2')];
      await two.untilAllVote('n1');
      const [wall, since] = [Date.now(), performance.now()];
      await losePower(old);
      await standby.worker.untilDecision('no-majority', wall, 60_000);
      await delay(2 * failoverTimeMs);
      assert.ok(!reasonsOf(standby, wall).includes('promoting'));
      assert.equal(await inRecovery(standby), true);
      const explained = await pgkeeper(['explain', '-d', standby.server.conninfo()]);
      assert.match(explained.out, /No\s+node\s+can\s+be\s+promoted/);
      assert.match(explained.out, /no majority: 1 of 2 voters available, 2 needed/);
      await bringBack(old);
      await two.untilTakenOver({ ...old, name: '' }, since);
      const master = await two.master();
      await two.cluster.untilSettled(master.name);
      await two.assertNothingLost(master);
    },
  );

  step('the master accepts no writes while the standby is down, and recovers when it returns', async () => {
    const master = await two.master();
    const standby = two.node(master.name === 'n1' ? 'n2' : 'n1');
    await two.untilAllVote(master.name);
    const wall = Date.now();
    await losePower(standby);
    await master.worker.untilDecision('lease-lapsed', wall);
    await until('the master has become a standby', async () => (await inRecovery(master)) === true, 60_000);
    const since = performance.now();
    await delay(2 * failoverTimeMs);
    assert.equal(two.writer.firstSince(since), null, 'no node accepted a write');
    assert.ok(
      !reasonsOf(master, wall).includes('went-async'),
      'the master does not degrade without a majority',
    );
    await bringBack(standby);
    await two.untilWriting();
    const next = await two.master();
    await two.cluster.untilSettled(next.name);
    await two.assertNothingLost(next);
  });
});

describe('three nodes, two of them lost', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: { 'pg_keeper.startup_grace': '3s' },
    });
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);

  /** Powers off every node but `left`, and checks that it does nothing unsafe for longer than any timeout. */
  async function loseAllBut(left: TestNode): Promise<void> {
    const gone = three.cluster.nodes.filter(({ name }) => name !== left.name);
    const wall = Date.now();
    await Promise.all(gone.map(losePower));
    await until(
      'the remaining node is a standby without a master',
      async () => {
        const [row] = await left.server.query<{ state: string }>(
          'select state from pgkeeper.status where name = $1 and pg_is_in_recovery()',
          [left.name],
        );
        return row !== undefined && /^(standby:(alone|electing)|fenced)/.test(row.state);
      },
      60_000,
    );
    const since = performance.now();
    const { epoch } = await registryOf(left);
    await delay(2 * failoverTimeMs);
    assert.equal(await inRecovery(left), true, 'the remaining node stays read-only');
    assert.equal(three.writer.firstSince(since), null, 'no node accepted a write');
    assert.equal((await registryOf(left)).epoch, epoch);
    const reasons = reasonsOf(left, wall);
    assert.ok(!reasons.includes('promoting') && !reasons.includes('went-async'), reasons.join());
    const on = ['-d', left.server.conninfo()];
    const explained = await pgkeeper(['explain', ...on]);
    assert.match(explained.out, /no majority: 1 of 3 voters available, 2 needed/);
    const status = await pgkeeper(['status', ...on]);
    for (const { name } of gone) {
      assert.match(explained.out, new RegExp(`${name}: not promoted, cannot be reached`));
      assert.match(status.out, new RegExp(`^! ${name} cannot be reached from here`, 'm'));
    }
    // A second node makes a majority. Writes resume once the servers with the last commits are back.
    for (const node of gone) await bringBack(node);
    await three.untilWriting();
    const master = await three.master();
    await three.cluster.untilSettled(master.name);
    await three.assertNothingLost(master);
    await three.untilAllVote(master.name);
  }

  step('a remaining master blocks commits, becomes a standby, and stays one', async () => {
    await three.untilAllVote('n1');
    await loseAllBut(three.node('n1'));
  });

  step('a remaining standby stays a standby', async () => {
    const master = await three.master();
    const left = three.cluster.nodes.find(({ name }) => name !== master.name);
    assert.ok(left !== undefined);
    await loseAllBut(left);
  });
});
