/** Which node a switchover prefers if no target is named. The worker and the commands share this order. Pure. */

import { priorityOf } from '../model/plan.js';
import type { Registry } from '../model/types.js';
import { isInHomeZone } from '../model/zones.js';

/** Returns pg_keeper.priority of that node's server. */
type PrioritySetting = (name: string) => number;

/**
 * Negative if `a` is the better target. Members of R come first, because they have every commit already. Then the
 * master's zone decides, and then the priority.
 */
export function compareTargets(registry: Registry, a: string, b: string, settingOf: PrioritySetting): number {
  const { syncMembers } = registry;
  return (
    Number(syncMembers.includes(b)) - Number(syncMembers.includes(a)) ||
    Number(isInHomeZone(registry, b)) - Number(isInHomeZone(registry, a)) ||
    priorityOf(registry, b, settingOf(b)) - priorityOf(registry, a, settingOf(a))
  );
}

/** The `avoided` nodes come last. Among equal nodes, the one that was registered first. */
export function bestTarget(
  registry: Registry,
  names: readonly string[],
  settingOf: PrioritySetting,
  avoided: readonly string[] = [],
): string | null {
  const seqnoOf = (name: string): number => registry.nodes.find((node) => node.name === name)?.seqno ?? 0;
  const sorted = [...names].sort(
    (a, b) => compareTargets(registry, a, b, settingOf) || seqnoOf(a) - seqnoOf(b),
  );
  return sorted.find((name) => !avoided.includes(name)) ?? sorted[0] ?? null;
}
