/** Faults of workers and standbys that a healthy master outlasts. T is 5 s on every machine. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import type { FaultScene } from '../support/fault-scene.js';
import { permitOf, untilPermit, untilSpared } from '../support/permit.js';
import { permitSuite, staying, stillWrites } from '../support/permit-faults.js';

async function restart(nodes: readonly TestNode[], downMs: number): Promise<void> {
  await Promise.all(nodes.map(({ server }) => server.stop()));
  await delay(downMs);
  await Promise.all(nodes.map(({ server }) => server.start()));
}

async function stall(scene: FaultScene, nodes: readonly TestNode[], ms: number): Promise<void> {
  for (const node of nodes) scene.freeze(node);
  await delay(ms);
  for (const node of nodes) scene.thaw(node);
}

permitSuite('a healthy master from init', {}, (step) => {
  step(
    'all workers are killed for 45 s',
    {},
    staying(async (scene) => {
      await Promise.all(scene.cluster.nodes.map(({ worker }) => worker.kill()));
      await stillWrites(scene, 45_000);
    }),
  );

  step(
    'all workers are stopped for 20 s',
    {},
    staying(async (scene) => {
      await Promise.all(scene.cluster.nodes.map(({ worker }) => worker.stop()));
      await stillWrites(scene, 20_000);
    }),
  );

  step(
    "the master's worker stalls for 8 s",
    { quick: true },
    staying(async (scene) => {
      scene.master.worker.freeze();
      await stillWrites(scene, 8000);
    }),
  );

  step(
    'both standbys restart, and are down for 3 s',
    { quick: true },
    staying(({ standbys }) => restart(standbys, 3000)),
  );

  step(
    "both standbys' hosts shut down, and boot 15 s later",
    {},
    staying(async (scene) => {
      await Promise.all(scene.standbys.map(({ worker }) => worker.stop()));
      await Promise.all(scene.standbys.map(({ server }) => server.stop()));
      for (const { name } of scene.standbys) scene.hosts.unplug(name);
      await delay(15_000);
      scene.hosts.heal();
      await Promise.all(scene.standbys.map(({ server }) => server.start()));
    }),
  );

  step(
    'both standbys connect again and catch up on 16 Mbit/s, while no worker runs',
    {},
    staying(async (scene) => {
      const { name, server } = scene.master;
      const session = await server.connect();
      await session.query('select pg_switch_wal()');
      await Promise.all(scene.cluster.nodes.map(({ worker }) => worker.kill()));
      await untilPermit(server, 'in-use');
      await scene.hosts.whileThrottled(name, null, '16mbit', async () => {
        await Promise.all([
          session.query(
            `select pg_logical_emit_message(true, 'test', repeat('x', 1000)) from generate_series(1, 18000)`,
          ),
          server.query('select pg_sleep(9); select pg_terminate_backend(pid) from pg_stat_replication'),
        ]).finally(() => session.end());
      });
    }),
  );

  step(
    'the last standby restarts, and is down for 3 s',
    {},
    staying(async (scene) => {
      const { server } = scene.master;
      await scene.killAll(scene.standby(0));
      const sql = 'select from pgkeeper.cluster_state where cardinality(sync_members) = 1';
      await until('R has one member', async () => (await server.poll(sql)).length > 0);
      await untilSpared(server);
      await restart([scene.standby(1)], 3000);
      await untilPermit(server, 'ready');
    }),
  );

  step(
    'all hosts stall for 8 s',
    { quick: true },
    staying((scene) => stall(scene, scene.cluster.nodes, 8000)),
  );

  step(
    'the watcher is terminated while the master has no worker',
    {},
    staying(async (scene) => {
      const { server, worker } = scene.master;
      await worker.kill();
      await delay(6000);
      await server.query('select pg_terminate_backend($1)', [(await permitOf(server)).watcher]);
      await stillWrites(scene, 7000);
    }),
  );
});

permitSuite('a healthy master from init, with hold_time = 30 s', { 'pg_keeper.hold_time': '30s' }, (step) => {
  step(
    'both standbys stall for 12 s',
    {},
    staying((scene) => stall(scene, scene.standbys, 12_000)),
  );
});
