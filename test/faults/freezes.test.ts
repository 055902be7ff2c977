/** Frozen hosts: server, worker and guard are stopped with SIGSTOP and continued later. */
import { type Expected, faultSuite, takenOver } from '../support/fault-suite.js';

const unchanged: Expected = { master: 'same', codes: [] };

faultSuite('freezes on three hosts', { nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' }, (step) => {
  step('master frozen for 1 s: shorter than the lease', {}, async (scene) => {
    await scene.freezeFor([scene.master], 1000);
    return unchanged;
  });

  step('master frozen for 2.5 s: longer than the lease, shorter than T', {}, async (scene) => {
    await scene.freezeFor([scene.master], 2500);
    return { master: 'either', codes: ['lease-lapsed'] };
  });

  step('master frozen until 2 s after the failover', { quick: true }, async (scene) => {
    scene.strike();
    scene.freeze(scene.master);
    return takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed']);
  });

  step(
    'master frozen through a failover; its server resumes 1 s before its worker and guard',
    {},
    async (scene) => {
      scene.strike();
      scene.freeze(scene.master);
      const expected = await takenOver(scene, ['master-ready']);
      scene.master.server.thaw();
      await scene.lasting(1000);
      return expected;
    },
  );

  step('only the master’s server frozen; its worker keeps running', {}, async (scene) => {
    scene.strike();
    scene.master.server.freeze();
    return takenOver(scene, ['server-frozen', 'master-ready']);
  });

  step('both standbys frozen for 1 s', {}, async (scene) => {
    await scene.freezeFor(scene.standbys, 1000);
    return unchanged;
  });

  step('one standby frozen for 6 s', {}, async (scene) => {
    await scene.freezeFor([scene.standby(0)], 6000);
    return { master: 'same', codes: ['node-lost'] };
  });

  step('both standbys frozen for 6 s', {}, async (scene) => {
    await scene.freezeFor(scene.standbys, 6000);
    return { master: 'either', codes: ['lease-lapsed'] };
  });

  step('all three hosts frozen for 6 s', {}, async (scene) => {
    await scene.freezeFor(scene.cluster.nodes, 6000);
    return { master: 'either', codes: [] };
  });

  step('master frozen through a failover, and again 0.3 s after it resumes', {}, async (scene) => {
    const { master } = scene;
    scene.strike();
    scene.freeze(master);
    const expected = await takenOver(scene, ['master-ready']);
    scene.thaw(master);
    await scene.lasting(300);
    scene.freeze(master);
    await scene.lasting(3000);
    return expected;
  });
});
