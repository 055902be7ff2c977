/** Faults that cost a master its role although it has a permit. Its worker is dead, so watcher and guard decide. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import type { FaultScene } from '../support/fault-scene.js';
import { takenOver } from '../support/fault-suite.js';
import { holdBackend } from '../support/held-backend.js';
import { untilSpared } from '../support/permit.js';
import { permitSuite } from '../support/permit-faults.js';
import { assertSafe } from '../support/safety.js';

const faults: Record<string, (scene: FaultScene) => unknown> = {
  async 'is cut off'({ hosts, master }) {
    hosts.isolate(master.name);
    const commit = master.server.query('set synchronous_commit = local; create table unconfirmed ()');
    assertSafe(
      await commit.then(
        () => false,
        () => true,
      ),
      'a local commit was acknowledged without the lease',
    );
  },
  crashes: ({ master }) => master.server.kill(),
  freezes: ({ master }) => master.server.freeze(),
  'has its postmaster stopped': ({ master }) => master.server.signalPostmaster('SIGSTOP'),
  // The guard may kill the new postmaster while pg_ctl waits for it.
  'is restarted': ({ master }) => master.server.restart().catch(() => undefined),
  async 'takes 8 s for a clean stop'({ master }) {
    const release = await holdBackend(master);
    const before = master.worker.decisions().length;
    master.server.signalPostmaster('SIGINT');
    await delay(8000);
    assert.deepEqual(master.worker.decisions().slice(before), []);
    release();
  },
};

// No case may end by worker_grace instead.
permitSuite('a master from init without its worker', { 'pg_keeper.worker_grace': '10min' }, (step) => {
  for (const [title, inject] of Object.entries(faults))
    step(`a master without its worker ${title}`, { quick: title === 'is cut off' }, async (scene) => {
      const { server, worker } = scene.master;
      await untilSpared(server);
      await worker.kill();
      await until('the guard spares the server', () => scene.decided('guard-spares-server') > 0);
      await scene.untilWriting(scene.master);
      scene.strike();
      await inject(scene);
      // The guard notices a crash at once, so it may still find processes to kill.
      const mayBeDown = ['crashes', 'is restarted'].includes(title) || title.endsWith('clean stop');
      await until(
        'the guard has fenced the server',
        () =>
          scene.decided('guard-ended-server') + (mayBeDown ? scene.decided('guard-fenced-server') : 0) > 0,
      );
      if (title.endsWith('clean stop')) assert.equal(scene.decided('guard-ends-server'), 0);
      return takenOver(scene, ['master-ready']);
    });
});
