/** The master's worker is killed, stalled or restarted, with and without its guard. */
import { failoverTimeMs } from '../support/failover-cluster.js';
import { faultSuite, takenOver } from '../support/fault-suite.js';
import { guardsOf } from '../support/guards.js';

function signalGuards(
  scene: { readonly master: Parameters<typeof guardsOf>[0] },
  signal: NodeJS.Signals,
): void {
  for (const pid of guardsOf(scene.master)) process.kill(pid, signal);
}

// The worker's absence of 2 T must end within worker_grace.
const settings = { 'pg_keeper.worker_grace': `${4 * failoverTimeMs}ms` };
const cluster = { nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings };

faultSuite('failures of the master’s worker', cluster, (step) => {
  step('worker killed and restarted at once', {}, async (scene) => {
    scene.strike();
    await scene.master.worker.kill();
    scene.master.worker.start();
    await scene.lasting(3000);
    return { master: 'same', codes: ['lease-kept'] };
  });

  step('worker killed and not restarted; the guard kills the server', {}, async (scene) => {
    scene.strike();
    await scene.master.worker.kill();
    return takenOver(scene, ['master-ready', 'server-found-fenced']);
  });

  step('worker and guard killed, no worker for 6 s', {}, async (scene) => {
    scene.strike();
    signalGuards(scene, 'SIGKILL');
    await scene.master.worker.kill();
    await scene.lasting(6000);
    return { master: 'same', codes: ['lease-kept'] };
  });

  step('worker and guard killed, and the host cut off', { quick: true }, async (scene) => {
    scene.strike();
    signalGuards(scene, 'SIGKILL');
    await scene.master.worker.kill();
    scene.hosts.isolate(scene.master.name);
    const expected = await takenOver(scene, ['master-suspected', 'master-ready']);
    // The old master is now reachable and still writable, with no worker or guard to fence it.
    scene.hosts.heal();
    await scene.lasting(4000);
    return expected;
  });

  step('worker and guard killed, then the server', {}, async (scene) => {
    await scene.crashMaster('host');
    return takenOver(scene, ['master-ready']);
  });

  step('worker stalled for 1 s: shorter than the lease', {}, async (scene) => {
    scene.strike();
    scene.master.worker.freeze();
    await scene.lasting(1000);
    scene.master.worker.thaw();
    await scene.lasting(2000);
    return { master: 'same', codes: [] };
  });

  step('worker stalled until the guard kills the server', {}, async (scene) => {
    scene.strike();
    scene.master.worker.freeze();
    return takenOver(scene, ['master-ready']);
  });

  step('worker and guard stalled for 6 s', {}, async (scene) => {
    scene.strike();
    signalGuards(scene, 'SIGSTOP');
    scene.master.worker.freeze();
    await scene.lasting(6000);
    // The code depends on whether the worker or the guard runs first after the stall.
    return { master: 'either', codes: [] };
  });

  step('all three workers killed at once, and restarted after 1 s', {}, async (scene) => {
    scene.strike();
    await Promise.all(scene.cluster.nodes.map(({ worker }) => worker.kill()));
    await scene.lasting(1000);
    for (const { worker } of scene.cluster.nodes) worker.start();
    await scene.lasting(2000);
    return { master: 'same', codes: ['lease-kept'] };
  });

  step('workers of both standbys killed, and the master crashes', {}, async (scene) => {
    for (const { worker } of scene.standbys) await worker.kill();
    await scene.crashMaster('server');
    await scene.lasting(3000);
    return { master: 'either', codes: ['server-crashed'] };
  });
});
