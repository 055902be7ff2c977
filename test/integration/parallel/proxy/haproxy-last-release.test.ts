/** The haproxy.cfg of the last release and today's, side by side, in front of workers of both releases. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { until } from '../../../../src/testbed/until.js';
import { program } from '../../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../../support/failover-cluster.js';
import { startListeners, TestHaproxy } from '../../../support/haproxy.js';
import { connectTo, nodeAt } from '../../../support/one-address.js';
import { lastRelease, ReleasedProgram, whyNoNodesOf } from '../../../support/released-program.js';
import { whyMissing } from '../../../support/shipped-config.js';
import { skipLoudly } from '../../../support/skip.js';

describe(`files and workers of ${lastRelease} beside new ones`, { concurrency: false }, () => {
  const why = whyNoNodesOf(lastRelease) || whyMissing('haproxy');
  const released = why === null ? ReleasedProgram.build(lastRelease) : null;
  if (released === null) {
    test('haproxy', (context) => skipLoudly(context, why ?? 'the history of this repository is not here'));
    return;
  }
  let three: FailoverCluster;
  const proxies: TestHaproxy[] = [];

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      program: released.path,
      release: released,
    });
    await startListeners(three.cluster);
    proxies.push(await TestHaproxy.start(three.cluster, released.haproxyCfg));
    proxies.push(await TestHaproxy.start(three.cluster));
  });

  after(async () => {
    for (const proxy of proxies) proxy.remove();
    await three?.remove();
    released.end();
  });

  const step = stepsOn(() => three);

  async function assertRoutesTo(master: TestNode): Promise<void> {
    for (const { write, read } of proxies) {
      assert.equal(await nodeAt(write), master.name);
      await until('reads go to a standby', async () => (await nodeAt(read)) !== master.name);
    }
  }

  async function freezeMaster(): Promise<void> {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await assertRoutesTo(old);
    const sessions = await Promise.all(proxies.map(({ write }) => connectTo(write)));
    const since = performance.now();
    old.worker.freeze();
    old.server.freeze();
    await Promise.all(sessions.map((one) => assert.rejects(one.query('select 1'), /terminated|ECONNRESET/)));
    const next = await three.untilTakenOver(old, since);
    await assertRoutesTo(next);
    old.worker.thaw();
    old.server.thaw();
    await three.cluster.untilSettled(next.name);
  }

  step(
    'with old workers, both files end the sessions on a frozen master, and find its successor',
    freezeMaster,
  );

  step('sessions outlast the upgrade of each worker', async () => {
    const master = await three.master();
    const sessions = await Promise.all(proxies.map(({ write }) => connectTo(write)));
    for (const { worker } of three.cluster.nodes) {
      await three.untilAllVote(master.name);
      assert.equal(await worker.stop(), 0);
      worker.program = program;
      worker.start();
      await three.cluster.untilSettled(master.name);
      await assertRoutesTo(master);
    }
    for (const session of sessions) await session.query('select 1').finally(() => session.end());
  });

  step('with new workers, both files do the same', freezeMaster);
});
