/** Clusters of two voters with quorum = auto, and their power switches. */
import type { Cluster, Topology } from '../model/cluster.js';
import type { Random } from '../model/random.js';
import { boot } from './process-faults.js';

/**
 * Two of three clusters with two nodes have no witness, and half of those with three nodes may shrink to two voters.
 * A third of all these have a fencing_command.
 */
export function asPair(topology: Topology, random: Random): Topology {
  const { nodes, settings } = topology;
  if (nodes > 3 || !random.chance(nodes === 2 ? 0.85 : 0.5)) return topology;
  const fencingWaitMs = 1.5 * settings.keepaliveTimeMs * settings.keepaliveCount + 3000;
  return {
    ...topology,
    mayBecomePair: true,
    witnesses: nodes === 2 && random.chance(0.8) ? 0 : topology.witnesses,
    settings: {
      ...settings,
      quorum: 'auto',
      ...(random.chance(1 / 3) && { fencingCommand: true, fencingWaitMs }),
    },
  };
}

/** The command powers the old master's host off. It boots again after `offMs`. */
export function installPowerSwitches(cluster: Cluster, offMs: () => number): void {
  const { hosts, world } = cluster;
  for (const host of hosts)
    host.powerSwitch = (name) => {
      const target = hosts.find((one) => one.name === name);
      if (!target?.powered) return;
      target.powerOff();
      world.after(offMs(), () => boot(cluster, target));
    };
}

/** Some switches take far longer than the master waits for them. */
export function drawPowerSwitches(cluster: Cluster, random: Random): void {
  installPowerSwitches(cluster, () => random.pick([500, 5000, 30_000]));
  const waitMs = cluster.topology.settings.fencingWaitMs ?? 0;
  for (const host of cluster.hosts) if (random.chance(0.2)) host.hookMs = random.between(0, 1.5 * waitMs);
}
