/** Plans a run in which some hosts are replicas, and operators move them and make nodes of them. */
import { Random } from '../model/random.js';
import { type RunOptions, topologyOf } from '../runs/run.js';

export function withReplicaHosts(seed: number): Omit<RunOptions, 'workerClass'> {
  const random = new Random(seed, 21);
  const topology = topologyOf(seed);
  const replicas = Array.from({ length: random.integer(1, 3) }, (_, i) => {
    // An upstream is a node or an earlier replica, so there is no cycle.
    const upstream = random.chance(0.4) ? null : `n${random.integer(1, topology.nodes + i)}`;
    return { upstream, isDelayed: random.chance(0.2) };
  });
  const options = { seed, topology: { ...topology, nodes: topology.nodes + replicas.length, replicas } };
  if (random.chance(0.5)) return options;
  return { ...options, operationKinds: ['make-node', 'make-replica', 'set-upstream', 'switchover'] };
}
