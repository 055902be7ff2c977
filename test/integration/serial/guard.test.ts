/**
 * If a master's worker cannot act, the guard kills the server when the lease expires, and another node takes
 * over. This cluster has no commit gate, so the guard is its only fence. It also keeps the main paths tested that way.
 */
import assert from 'node:assert/strict';

import { readFileSync, writeFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, leaseTtlMs, stepsOn } from '../../support/failover-cluster.js';
import { guardsOf, killGuards } from '../../support/guards.js';
import { RemovableProgram } from '../../support/removable-program.js';

/** Runs `pgkeeper check` on the node, and returns the levels of its findings about the guard. */
async function guardFinding(node: TestNode): Promise<readonly string[]> {
  const { dataDirectory } = node.server;
  const { out } = await pgkeeper(['check', '--json', '-D', dataDirectory, '-d', node.server.conninfo()]);
  const { findings } = JSON.parse(out) as { findings: readonly { topic: string; level: string }[] };
  return findings.filter(({ topic }) => topic === 'guard').map(({ level }) => level);
}

describe('the guard of a master', {
  concurrency: false,
  skip: process.platform === 'linux' ? false : 'the guard needs Linux',
}, () => {
  const removable = new RemovableProgram();
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      program: removable.path,
      gate: false,
    });
  });

  after(async () => {
    await three.remove();
    removable.end();
  });

  const step = stepsOn(() => three);

  step('the master and every standby have a guard', async () => {
    await three.untilAllVote('n1');
    for (const node of three.cluster.nodes)
      await until(`the guard of ${node.name} runs`, () => guardsOf(node).length === 1);
  });

  step('a killed worker that restarts in time reuses its guard, and no failover happens', async () => {
    const master = await three.master();
    const [guard] = guardsOf(master);
    await master.worker.kill();
    await delay(300);
    master.worker.start();
    await three.untilAllVote(master.name);
    assert.deepEqual(guardsOf(master), [guard], 'the same guard');
    assert.equal((await three.master()).name, master.name);
  });

  step(
    'if the worker is killed and stays down, the guard kills the server and failover loses nothing',
    async () => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const pinned = three.pin(old);
      await until('the pinned client writes', () => pinned.acknowledged.length > 5);
      const since = performance.now();
      await old.worker.kill();
      const next = await three.untilTakenOver(old, since);
      assert.equal(old.server.isRunning(), false);
      three.assertNoOverlap(since, pinned);
      await three.assertNothingLost(next);
      old.worker.start();
      await three.untilAllVote(next.name);
    },
  );

  step(
    'if the worker hangs, another node takes over, and the worker rejoins its server when it resumes',
    async () => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const pinned = three.pin(old);
      await until('the pinned client writes', () => pinned.acknowledged.length > 5);
      const since = performance.now();
      old.worker.freeze();
      const next = await three.untilTakenOver(old, since);
      three.assertNoOverlap(since, pinned);
      old.worker.thaw();
      await three.untilAllVote(next.name);
      await three.assertNothingLost(next);
    },
  );

  step('a switchover and a crash lose nothing, and the old masters rejoin', async () => {
    const old = await three.master();
    await three.untilStreamingBySlot();
    const since = performance.now();
    const { code, out, err } = await pgkeeper(['switchover', '-d', old.server.conninfo()]);
    assert.equal(code, 0, out + err);
    const next = await three.untilTakenOver(old, since);
    await three.untilAllVote(next.name);
    const last = await three.crash(next);
    await three.untilAllVote(last.name);
    await three.assertNothingLost(last);
  });

  step('a guard that dies is replaced', async () => {
    const master = await three.master();
    const [guard] = guardsOf(master);
    assert.ok(guard !== undefined);
    process.kill(guard, 'SIGKILL');
    await until('a new guard runs', () => guardsOf(master).some((pid) => pid !== guard));
  });

  step('a worker that is stopped and restarted reuses its guard, and no failover happens', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const guards = guardsOf(master);
    const at = Date.now();
    assert.equal(await master.worker.stop(), 0);
    assert.equal(master.worker.decisions(at).filter(({ reason }) => reason === 'master-left').length, 1);
    master.worker.start();
    await three.untilAllVote(master.name);
    assert.equal(guards.length, 1);
    assert.deepEqual(guardsOf(master), guards, 'the same guard');
    assert.equal((await three.master()).name, master.name);
    assert.equal(master.worker.decisions(at).filter(({ reason }) => reason === 'server-lost').length, 0);
  });

  step(
    'if the worker is stopped and stays down, the guard kills the server and another node takes over',
    async () => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const pinned = three.pin(old);
      await until('the pinned client writes', () => pinned.acknowledged.length > 5);
      const since = performance.now();
      assert.equal(await old.worker.stop(), 0);
      await delay(leaseTtlMs / 2);
      assert.equal(old.server.isRunning(), true, 'the server runs until the lease expires');
      const next = await three.untilTakenOver(old, since);
      assert.equal(old.server.isRunning(), false);
      assert.ok(performance.now() - since > leaseTtlMs / 2);
      three.assertNoOverlap(since, pinned);
      await three.assertNothingLost(next);
      await until('the guard is gone', () => guardsOf(old).length === 0);
      old.worker.start();
      await three.untilAllVote(next.name);
    },
  );

  step('the guard is already armed when the worker is killed right after a promotion', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    const others = three.cluster.nodes.filter(({ name }) => name !== old.name);
    const at = Date.now();
    old.server.kill();
    const promoting = await until(
      'another server has left recovery',
      () => others.find(({ worker }) => worker.decisions(at).some(({ reason }) => reason === 'promoted')),
      30_000,
      1,
    );
    promoting.worker.killNow();
    await until('the promoted server is killed', () => !promoting.server.isRunning(), 30_000, 5);
    promoting.worker.start();
    await three.untilWriting();
    const next = await three.master();
    await three.assertNothingLost(next);
    await three.untilAllVote(next.name);
  });

  step('stopping the worker of a standby leaves the server running', async () => {
    const master = await three.master();
    const standby = three.cluster.nodes.find(({ name }) => name !== master.name);
    assert.ok(standby !== undefined);
    const at = Date.now();
    assert.equal(await standby.worker.stop(), 0);
    assert.deepEqual(
      standby.worker.decisions(at).filter(({ reason }) => reason === 'master-left'),
      [],
    );
    await delay(failoverTimeMs + 1000);
    assert.equal(standby.server.isRunning(), true);
    standby.worker.start();
    await three.untilAllVote(master.name);
  });

  step('if worker and guard are killed together, the next worker starts a new guard', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    // A running worker would start another guard between the two kills.
    master.worker.freeze();
    for (const pid of guardsOf(master)) process.kill(pid, 'SIGKILL');
    await master.worker.kill();
    assert.deepEqual(guardsOf(master), []);
    master.worker.start();
    await until('there is a guard', () => guardsOf(master).length === 1);
    await three.untilAllVote(master.name);
    assert.equal((await three.master()).name, master.name);
  });

  step('the guard inherits the oom_score_adj of its worker', async () => {
    const master = await three.master();
    const [guard] = guardsOf(master);
    assert.ok(guard !== undefined && master.worker.pid !== null);
    // Raising the value needs no privilege.
    writeFileSync(`/proc/${master.worker.pid}/oom_score_adj`, '123');
    process.kill(guard, 'SIGKILL');
    const [next] = await until('a new guard runs', () => {
      const found = guardsOf(master).filter((pid) => pid !== guard);
      return found.length > 0 ? found : undefined;
    });
    assert.equal(readFileSync(`/proc/${next}/oom_score_adj`, 'utf8').trim(), '123');
  });

  step('the guard still kills the server after the pgkeeper program was removed from disk', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await until('the master has a guard', () => guardsOf(old).length === 1);
    removable.remove();
    // Kill the standbys' guards, which would otherwise keep running after a promotion.
    for (const node of three.cluster.nodes) if (node !== old) killGuards(node);
    const since = performance.now();
    await old.worker.kill();
    const next = await three.untilTakenOver(old, since);
    assert.equal(old.server.isRunning(), false);
    await three.assertNothingLost(next);
    // The new master cannot start a guard. It keeps running and logs a warning.
    await until('the worker logs that it has no guard', () =>
      readFileSync(next.worker.logPath, 'utf8').includes('this master has no guard'),
    );
    assert.equal((await three.master()).name, next.name);
    assert.deepEqual(await guardFinding(next), ['warning']);
    removable.bring();
    await until('the new master has a guard again', () => guardsOf(next).length === 1);
    assert.deepEqual(await guardFinding(next), ['ok']);
    old.worker.start();
    await three.untilAllVote(next.name);
    assert.deepEqual(await guardFinding(old), [], 'check reports nothing about the guard of a standby');
  });

  step('after the registry is dropped, the guard exits and every server keeps running', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const { code, err } = await pgkeeper(['migrate', '--down', '-d', master.server.conninfo()]);
    assert.equal(code, 0, err);
    await until('the worker logs that its node was removed', () =>
      readFileSync(master.worker.logPath, 'utf8').includes('"reason":"removed"'),
    );
    for (const { worker } of three.cluster.nodes) assert.equal(await worker.stop(), 0);
    await until('the guard is gone', () => guardsOf(master).length === 0);
    await delay(failoverTimeMs + 1000);
    for (const { server } of three.cluster.nodes) assert.equal(server.isRunning(), true);
    const [row] = await master.server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    assert.equal(row?.standby, false);
  });
});

describe('a single-node cluster', {
  skip: process.platform === 'linux' ? false : 'the guard needs Linux',
}, () => {
  test('keeps running when its worker is killed, because no other node can become master', async () => {
    const one = await FailoverCluster.create({ nodes: 1 });
    try {
      await one.node('n1').worker.kill();
      await delay(failoverTimeMs + 1000);
      await one.untilWriting();
    } finally {
      await one.remove();
    }
  });
});
