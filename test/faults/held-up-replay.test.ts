/**
 * The master's host dies while replay is delayed or blocked on standbys. `explain` must predict the outcome.
 */
import assert from 'node:assert/strict';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { blockReplay, findingsOn, forecastOn, untilReplayWaits } from '../support/advice.js';
import { installation } from '../support/failover-cluster.js';
import { faultSuite, takenOver } from '../support/fault-suite.js';

const settings = { max_standby_streaming_delay: '-1' };
const whyNot = installation.major < 15 ? 'the workers are superusers on PostgreSQL 14' : null;

async function setDelay(node: TestNode, delay: string): Promise<void> {
  await node.server.query(`alter system set recovery_min_apply_delay = '${delay}'`);
  await node.server.query('select pg_reload_conf()');
  if (delay !== '0') await untilReplayWaits(node, 'RecoveryApplyDelay');
}

faultSuite(
  'delayed or blocked replay on three hosts',
  { nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings },
  (step) => {
    step('one standby is delayed by an hour, and the master’s host dies', {}, async (scene) => {
      await setDelay(scene.standby(1), '1h');
      assert.equal((await scene.crashMaster('host')).would_promote, null);
      await scene.lasting(6000);
      await scene.followAdvice();
      return takenOver(scene, ['master-ready']);
    });

    step(
      'a superuser’s query blocks replay on both standbys, and the master’s host dies',
      { whyNot },
      async (scene) => {
        await blockReplay(scene.master, scene.standbys);
        assert.equal((await scene.crashMaster('host')).would_promote, null);
        await scene.lasting(6000);
        await scene.followAdvice();
        return takenOver(scene, ['master-ready']);
      },
    );
  },
);

faultSuite(
  'delayed replay outside the synchronous set',
  { nodes: 3, syncNames: 'FIRST 1 (n1, n2)' },
  (step) => {
    step('the delayed standby is needed for the majority, and the master’s host dies', {}, async (scene) => {
      const [next, delayed] = [scene.cluster.node('n2'), scene.cluster.node('n3')];
      await setDelay(delayed, '1h');
      assert.equal((await scene.crashMaster('host')).would_promote, null);
      // n2 leaves recovery, but acknowledges nothing before a majority follows it.
      await until(
        'n2 is promoted, with its commits on hold',
        async () => (await forecastOn(next)).master === 'n2',
      );
      const sync = (await findingsOn(next)).filter(({ topic }) => topic === 'sync');
      assert.match(sync[0]?.text ?? '', /commits on n2 wait: .*n3 has recovery_min_apply_delay = 1h/);
      assert.doesNotMatch(JSON.stringify(sync), /pg_hba/);
      await scene.followAdvice();
      return takenOver(scene, ['master-ready']);
    });
  },
);

faultSuite('delayed replay on five hosts', { nodes: 5, syncNames: 'ANY 2 (n1, n2, n3, n4, n5)' }, (step) => {
  step('a delayed standby is not needed, and the master’s host dies', {}, async (scene) => {
    const delayed = scene.standby(0);
    await setDelay(delayed, '1h');
    const found = (await findingsOn(scene.master)).find(({ topic }) => topic === 'recovery_min_apply_delay');
    assert.equal(found?.level, 'warning');
    assert.notEqual((await scene.crashMaster('host')).would_promote, null);
    const expected = await takenOver(scene, ['master-ready']);
    await setDelay(delayed, '0');
    return expected;
  });
});
