/**
 * Two hosts from `init` and `join`, with no option. Each has a client that writes to the local server only, so a
 * second master would show. Every case ends by counting the acknowledged rows on both nodes.
 */
import assert from 'node:assert/strict';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { auditRows } from '../../src/testbed/writer.js';
import type { FaultScene } from '../support/fault-scene.js';
import { type Expected, faultSuite, takenOver } from '../support/fault-suite.js';

function assertWroteNothing(scene: FaultScene, { name }: TestNode): void {
  const rows = scene.all.filter(({ server, sentAt }) => server === name && sentAt > scene.since);
  assert.equal(rows.length, 0, `${name} has acknowledged rows`);
}

async function goesOnAlone(scene: FaultScene): Promise<void> {
  await until('the master commits alone', () => scene.decided('went-async') > 0, 60_000);
  await scene.untilWriting(scene.master);
  await scene.lasting(4000);
  assertWroteNothing(scene, scene.standby(0));
}

async function untilStandbyWaits(scene: FaultScene, wall: number): Promise<void> {
  const standby = scene.standby(0);
  const { msg } = await standby.worker.untilDecision('no-tie-break', wall, 60_000);
  assert.match(msg, new RegExp(`pgkeeper failover ${standby.name} --accept-data-loss$`));
  await scene.lasting(4000);
  assertWroteNothing(scene, standby);
}

const cases: Record<string, (scene: FaultScene) => Promise<Expected>> = {
  "the master's server crashes": (scene) => {
    scene.master.server.kill();
    return takenOver(scene, ['master-ready']);
  },
  "the master's server is stopped": async (scene) => {
    await scene.master.server.stop();
    return takenOver(scene, ['server-stopped', 'master-ready']);
  },
  "the master's host is lost, and returns": async (scene) => {
    const wall = Date.now();
    await scene.powerOff(scene.master);
    await untilStandbyWaits(scene, wall);
    scene.powerOn(scene.master);
    return { master: 'either', codes: ['master-ready'] };
  },
  "the standby's server crashes": async (scene) => {
    scene.standby(0).server.kill();
    await scene.untilWriting(scene.master);
    return { master: 'same', codes: [] };
  },
  "the standby's host is lost": async (scene) => {
    await scene.powerOff(scene.standby(0));
    await goesOnAlone(scene);
    scene.powerOn(scene.standby(0));
    return { master: 'same', codes: ['went-async', 'back-to-sync'] };
  },
  'the network is cut': async (scene) => {
    const wall = Date.now();
    scene.hosts.isolate(scene.master.name);
    await goesOnAlone(scene);
    await untilStandbyWaits(scene, wall);
    return { master: 'same', codes: ['went-async', 'back-to-sync'] };
  },
  'a master that is alone reboots': async (scene) => {
    scene.hosts.isolate(scene.master.name);
    await goesOnAlone(scene);
    await scene.killAll(scene.master);
    scene.master.worker.start();
    await scene.untilWriting(scene.master);
    assertWroteNothing(scene, scene.standby(0));
    return { master: 'either', codes: ['went-async', 'master-ready'] };
  },
};

faultSuite('two hosts without a witness', { nodes: 2, syncNames: 'ANY 1 (*)', isInstalled: true }, (step) => {
  for (const [title, run] of Object.entries(cases))
    step(title, { quick: true }, async (scene) => {
      const expected = await run(scene);
      await scene.untilWhole();
      const rows = scene.all;
      for (const { name, server } of scene.cluster.nodes)
        await until(
          `${name} has all ${rows.length} rows`,
          async () => (await auditRows(rows, server)).length === 0,
        );
      return expected;
    });
});
