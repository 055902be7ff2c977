/**
 * A master with the load of production, on one core that its worker and guard share with every backend. Sync is off
 * and there is no gate, so only the kill keeps it from acknowledging beside its successor.
 */
import assert from 'node:assert/strict';
import { discardClient } from '../../src/postgres/client/connect.js';
import { faultSuite, takenOver } from '../support/fault-suite.js';
import { pinToCores, withLoad } from '../support/server-load.js';

/** T is 5 s, as after `init`. */
const cluster = {
  nodes: 3,
  syncNames: '',
  keepaliveTime: '1s',
  keepaliveCount: 5,
  settings: { max_connections: '2100' },
};

const loads = [
  ['2,000 idle sessions', 'idle', 2000],
  ['20 running queries', 'queries', 20],
] as const;

faultSuite('a busy master without synchronous replication', cluster, (step) => {
  for (const [title, kind, clients] of loads)
    for (const isHung of [false, true]) {
      const name = `sync off: master with ${title} cut off${isHung ? ', and its worker stalled' : ''}`;
      step(name, { quick: isHung === (kind === 'idle') }, (scene) => {
        const { master } = scene;
        pinToCores(scene.cluster.nodes, [master]);
        return withLoad([master], kind, clients, async () => {
          await scene.untilWriting(master);
          scene.strike();
          if (isHung) master.worker.freeze();
          scene.hosts.isolate(master.name);
          return takenOver(scene, ['master-ready']);
        });
      });
    }

  step('sync off: master cut off while every server holds 100,000 locks', {}, async (scene) => {
    const sessions = await Promise.all(scene.cluster.nodes.map(({ server }) => server.connect()));
    try {
      for (const session of sessions)
        await session.query('select count(pg_advisory_lock(g)) from generate_series(1, 100000) g');
      await scene.lasting(3000);
      assert.equal(scene.decided('lease-lapsed'), 0, 'the locks alone do not cost the lease');
      scene.strike();
      scene.hosts.isolate(scene.master.name);
      return await takenOver(scene, ['master-ready']);
    } finally {
      sessions.forEach(discardClient);
    }
  });
});
