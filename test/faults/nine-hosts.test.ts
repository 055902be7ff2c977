/** Nine hosts on a machine that is too small for them. Every election must still end with one promotion. */
import assert from 'node:assert/strict';
import { faultSuite, takenOver } from '../support/fault-suite.js';

faultSuite('nine hosts', { nodes: 9, syncNames: 'ANY 4 (*)', clientSlowdown: 10 }, (step) => {
  for (const round of ['first', 'second', 'third'])
    step(`the ${round} crash of the master`, {}, async (scene) => {
      scene.strike();
      scene.master.server.kill();
      const expected = await takenOver(scene, ['master-crashed', 'master-ready']);
      assert.equal(scene.decided('promoted'), 1);
      return expected;
    });

  step('master cut off from the other eight', {}, async (scene) => {
    scene.strike();
    scene.hosts.isolate(scene.master.name);
    return takenOver(scene, ['master-suspected', 'master-ready']);
  });
});
