/** Zones of random runs, and the faults that hit a whole zone. */
import type { Cluster, Topology } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import type { Random } from '../model/random.js';
import type { Fault } from './fault-plan.js';
import { cutBetween, type Effect, machines } from './network-faults.js';
import { boot } from './process-faults.js';

/** Three clusters of ten have two or three zones. Most of those use auto_sync, and a third of those are strict. */
export function withZones(topology: Topology, random: Random): Topology {
  if (!random.chance(0.3)) return topology;
  const names = ['a', 'b', 'c'].slice(0, Math.min(topology.nodes, random.pick([2, 2, 3])));
  const zones = Array.from({ length: topology.nodes }, (_, i) => names[i] ?? random.pick(names));
  if (random.chance(0.2)) return { ...topology, zones };
  const zoneMode = random.chance(1 / 3) ? 'strict' : 'auto';
  return {
    ...topology,
    zones,
    desiredSync: '',
    settings: { ...topology.settings, autoSync: true, zoneMode },
  };
}

/** Turns one fault of five into a fault of the target's zone. */
export function withZoneFaults(faults: readonly Fault[], random: Random): readonly Fault[] {
  const kinds = ['zone-power-off', 'zone-isolate', 'zone-cut'] as const;
  return faults.map((fault) => (random.chance(0.2) ? { ...fault, kind: random.pick(kinds) } : fault));
}

function zoneAround(cluster: Cluster, host: Host): readonly Host[] {
  return cluster.hosts.filter(({ name }) => cluster.zoneOf(name) === cluster.zoneOf(host.name));
}

export const zoneEffects = {
  // In half of the faults, the hosts fail one after the other.
  'zone-power-off': (cluster, host, { choice, forMs }) => {
    const hosts = zoneAround(cluster, host);
    const apartMs = (Math.max(0, choice - 0.5) * forMs) / hosts.length;
    let isOver = false;
    const powerOff = (each: Host): void => each.whenAwake(() => isOver || cluster.healed || each.powerOff());
    for (const [i, each] of hosts.entries()) cluster.world.after(i * apartMs, () => powerOff(each));
    return () => {
      isOver = true;
      for (const each of hosts) boot(cluster, each);
    };
  },
  'zone-isolate': (cluster, host) => cutBetween(cluster, zoneAround(cluster, host), machines(cluster)),
  // Both sides still reach the witnesses.
  'zone-cut': (cluster, host) => cutBetween(cluster, zoneAround(cluster, host), cluster.hosts),
} satisfies Record<string, Effect>;
