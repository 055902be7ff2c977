/** Standbys that an operator has stopped. Commits do not wait T for them, as they do for a lost one. */

import { isSameName } from '../formats/standby-names.js';
import { linkOf, observe, ownLink } from '../links/links.js';
import type { Turn } from '../links/turn.js';
import { isInMaintenance } from '../model/plan.js';
import type { Keeper, Link } from '../model/state.js';
import type { Observation, Registry } from '../model/types.js';
import { spansZones } from '../model/zones.js';

/** A server that shuts down ends its sessions and its WAL receiver together. */
const streamEndsMs = 1000;
const pollMs = 10;

/**
 * True if a node is down, and is in maintenance or was shut down cleanly. A clean shutdown counts only across
 * zones, where a commit may need every standby. An election then need not wait for that node either.
 */
export function isTakenDown(k: Keeper, registry: Registry, observation: Observation, name: string): boolean {
  const link = linkOf(k, name);
  if (link?.session === 'open') return false;
  if (!isInMaintenance(registry, name) && !isShutDown(k, registry, link)) return false;
  return !observation.replication.some((sender) => isSameName(sender.name, name));
}

/** Polls the local server until it shows that the stream of such a member has ended, because commits wait. */
export function watchShutdowns(k: Keeper, turn: Turn, registry: Registry, observation: Observation): void {
  const isEnding = (name: string): boolean => {
    const link = linkOf(k, name);
    if (link === undefined || link.session === 'open' || k.now - link.cutAt > streamEndsMs) return false;
    return isShutDown(k, registry, link) && !isTakenDown(k, registry, observation, name);
  };
  if (registry.syncMembers.some(isEnding)) observe(k, turn, ownLink(k), pollMs);
}

/** The last member gets T as without zones, because a degraded cluster cannot fail over. */
function isShutDown(k: Keeper, registry: Registry, link: Link | undefined): boolean {
  if (link?.cut !== 'planned-stop' || !spansZones(registry)) return false;
  return registry.syncMembers.some((name) => linkOf(k, name)?.session === 'open');
}
