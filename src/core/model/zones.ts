/**
 * Zones: groups of voters that can be lost together, such as data centres. Pure.
 *
 * Zones are read from the registered nodes only. A stored cluster state may have stale copies in its
 * voters. A node without a zone counts as in the master's zone, so it never stands for a second one.
 */
import type { SyncState } from './effects.js';
import type { CoreSettings, Registry } from './types.js';

type Nodes = Pick<Registry, 'nodes'>;

export function zoneOf({ nodes }: Nodes, name: string | null): string | null {
  return nodes.find((node) => node.name === name)?.zone ?? null;
}

/** True if a node has a zone. Those of witnesses change nothing in the protocol. */
export function hasZones({ nodes }: Nodes): boolean {
  return nodes.some(({ kind, zone }) => zone !== undefined && kind === 'node');
}

/** True if the nodes are in at least two zones. */
export function spansZones({ nodes }: Nodes): boolean {
  const first = nodes.find(({ kind, zone }) => zone !== undefined && kind === 'node')?.zone;
  if (first === undefined) return false;
  return nodes.some(({ kind, zone = first }) => zone !== first && kind === 'node');
}

export function isInOtherZone(registry: Nodes, master: string | null, name: string): boolean {
  const [home, zone] = [zoneOf(registry, master), zoneOf(registry, name)];
  return home !== null && zone !== null && zone !== home;
}

/** True if the node shares the zone of the last master, and other nodes do not. Such a node leads first. */
export function isInHomeZone(registry: Registry, name: string): boolean {
  const { master } = registry;
  return spansZones(registry) && zoneOf(registry, master) !== null && !isInOtherZone(registry, master, name);
}

/** Every commit is in two zones if the members of R in the master's zone are too few to confirm it. */
export function isInTwoZones(
  registry: Nodes,
  master: string | null,
  { members, needed }: Pick<SyncState, 'members' | 'needed'>,
): boolean {
  return needed > members.filter((name) => !isInOtherZone(registry, master, name)).length;
}

/** Whether the cluster state promises every commit in two zones. Null unless a node has a zone. */
export function areCommitsInTwoZones(registry: Registry): boolean | null {
  const { master, syncMembers: members, syncNeeded: needed } = registry;
  return hasZones(registry) ? isInTwoZones(registry, master, { members, needed }) : null;
}

/** The k with which every commit leaves the master's zone. It is 0 if no standby votes in another zone. */
export function neededForTwoZones(registry: Registry, master: string | null): number {
  if (!spansZones(registry)) return 0;
  const voting = registry.nodes.filter(
    ({ kind, name }) => kind === 'node' && registry.voters.some((voter) => voter.name === name),
  );
  const atHome = voting.filter(({ name }) => !isInOtherZone(registry, master, name)).length;
  return atHome < voting.length ? atHome : 0;
}

/** zone_mode = strict has no effect until a node has a zone. */
export function isZoneStrict(settings: Pick<CoreSettings, 'zoneMode'>, registry: Nodes | null): boolean {
  return settings.zoneMode === 'strict' && registry !== null && hasZones(registry);
}
