/** Reports whether the master's commits are in two zones, and whether they wait for that. */

import { note, type Turn } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import type { Registry } from '../model/types.js';
import { isInOtherZone, isInTwoZones, isZoneStrict, spansZones } from '../model/zones.js';
import { syncStateOf } from './sync-plan.js';

type IsLost = (name: string) => boolean;

/** Call only with an established cluster state that synchronous_standby_names matches. */
export function noteZones(k: Keeper, turn: Turn, m: Master, registry: Registry, isLost: IsLost): void {
  const problem = problemOf(k, m, registry, isLost);
  if (problem === m.zoneProblem) return;
  if (problem !== null) note(k, turn, problem);
  else if (isInTwoZones(registry, k.settings.name, syncStateOf(registry))) note(k, turn, 'two-zones');
  else if (m.zoneProblem === 'zone-wait')
    note(k, turn, 'commits-resumed', { why: 'the settings have changed' });
  m.zoneProblem = problem;
}

function problemOf(k: Keeper, m: Master, registry: Registry, isLost: IsLost): Master['zoneProblem'] {
  const isStrict = isZoneStrict(k.settings, registry);
  if (!isStrict && !spansZones(registry)) return null;
  if (registry.syncWished === 0) return isStrict || m.zoneProblem === null ? null : 'one-zone';
  const { name: master } = k.settings;
  const { syncMembers, syncNeeded, nodes } = registry;
  // A removed node has no zone any more, and is about to leave R.
  if (syncNeeded > 0 && syncMembers.some((member) => !nodes.some(({ name }) => name === member)))
    return m.zoneProblem;
  const isPromised = isInTwoZones(registry, master, syncStateOf(registry));
  if (!isStrict) return isPromised ? null : 'one-zone';
  const isServed = syncMembers.some((name) => isInOtherZone(registry, master, name) && !isLost(name));
  return isPromised && isServed ? null : 'zone-wait';
}
