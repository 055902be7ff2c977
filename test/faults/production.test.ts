/** Faults of a loaded master in a cluster from `init` and `join`. That master has one core to itself. */
import { installation } from '../support/failover-cluster.js';
import type { FaultScene } from '../support/fault-scene.js';
import { faultSuite, takenOver } from '../support/fault-suite.js';
import { gateFolder, whyNoGate } from '../support/gate-module.js';
import { pinToCores, withLoad } from '../support/server-load.js';

const loads = [
  ['1,000 idle sessions', 'idle', 1000],
  ['20 running queries', 'queries', 20],
] as const;

const faults = [
  ['cut off', 'lease-lapsed', ({ hosts, master }: FaultScene) => hosts.isolate(master.name)],
  ['worker stalled', 'master-ready', ({ master }: FaultScene) => master.worker.freeze()],
  [
    'postmaster stopped',
    'server-frozen',
    ({ master }: FaultScene) => master.server.signalPostmaster('SIGSTOP'),
  ],
] as const;

for (const hasGate of [false, true]) {
  const whyNot = hasGate && gateFolder(installation) === null ? whyNoGate : null;
  const suffix = `${hasGate ? 'with' : 'without'} the gate`;
  // A stalled worker costs the master its server after worker_grace, which a case must not wait 60 s for.
  const settings = {
    max_connections: '1100',
    'pg_keeper.worker_grace': '10s',
  };
  const cluster = { nodes: 3, syncNames: 'ANY 1 (*)', isInstalled: true, gate: hasGate, settings };
  faultSuite(`a busy master from init, ${suffix}`, cluster, (step) => {
    for (const [title, kind, clients] of loads)
      for (const [fault, code, inject] of faults) {
        const quick = hasGate && kind === 'queries' && code === 'server-frozen';
        step(`master with ${title}: ${fault}; ${suffix}`, { quick, whyNot }, (scene) => {
          pinToCores(scene.cluster.nodes, [scene.master]);
          return withLoad([scene.master], kind, clients, async () => {
            await scene.untilWriting(scene.master);
            scene.strike();
            inject(scene);
            return takenOver(scene, [code, 'master-ready']);
          });
        });
      }
  });
}
