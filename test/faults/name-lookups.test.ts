/** Nodes that are registered by name, while the name servers are slow or wrong. */
import assert from 'node:assert/strict';
import { takenOver } from '../support/fault-suite.js';
import { permitSuite, staying, stillWrites } from '../support/permit-faults.js';

permitSuite(
  'nodes from init that are registered by name',
  { 'pg_keeper.worker_grace': '15s' },
  (step) => {
    step('each lookup takes 5 s, and the master loses power', { quick: true }, async (scene) => {
      const { names, installed } = scene;
      names.isSilent = true;
      try {
        // A reload brings the trial logins forward.
        for (const { server } of scene.cluster.nodes) server.signalPostmaster('SIGHUP');
        await installed.untilPrinted(scene.standby(0), 'status', /takes \d+ s for the name lookup of n\d/);
        assert.deepEqual(await scene.master.server.query('select can_fail_over from pgkeeper.health'), [
          { can_fail_over: true },
        ]);
        scene.strike();
        await scene.powerOff(scene.master);
        return await takenOver(scene, ['master-ready']);
      } finally {
        names.isSilent = false;
      }
    });

    step('the master loses power and its name, as a container does', {}, async (scene) => {
      scene.strike();
      scene.names.list(scene.standbys.map(({ name }) => name));
      await scene.powerOff(scene.master);
      return takenOver(scene, ['master-ready']).finally(() => scene.names.list(scene.hosts.names));
    });

    step(
      "no name resolves, and the master's worker is dead",
      {},
      staying(async (scene) => {
        scene.names.list([]);
        try {
          await scene.master.worker.kill();
          await stillWrites(scene, 20_000);
          const { text } = await scene.installed.attempt(scene.master, 'status');
          assert.match(text, /the name lookup fails/);
          assert.doesNotMatch(text, /start that server/);
        } finally {
          scene.names.list(scene.hosts.names);
        }
      }),
    );
  },
  { hasNames: true },
);
