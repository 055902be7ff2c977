/**
 * A switchover as the nodes without the lease see it. The target starts its election as soon as the master
 * has stopped, and the former master lets it go first. In a pause no other node stands.
 */
import { isConnected, linkOf, masterLink, observe, ownLink, seenSince } from '../links/links.js';
import type { Turn } from '../links/turn.js';
import { forbidsPromotion, handoverIn, isHandedTo, isInMaintenance } from '../model/plan.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, type LinkFailure, type Observation } from '../model/types.js';

const stopped: ReadonlySet<LinkFailure> = new Set<LinkFailure>(['planned-stop', 'shutting-down', 'refused']);

/** True if the master's session ended with the announced stop, or its server is a standby by now. */
function hasStopped(master: Link): boolean {
  if (isConnected(master)) return master.observation?.inRecovery === true;
  return (
    (master.cut !== null && stopped.has(master.cut)) ||
    (master.failure !== null && stopped.has(master.failure))
  );
}

/**
 * True if this epoch's master handed over to this node and has stopped. This only skips the wait: the node
 * still needs the votes.
 */
export function isMyTurn(k: Keeper, turn: Turn): boolean {
  const master = masterLink(k);
  if (master === undefined || master.voter === k.settings.name || !hasStopped(master)) return false;
  const own = ownLink(k);
  // The cluster state that names the target arrived just before the stop, so read it again.
  if (!seenSince(own, master.cutAt)) observe(k, turn, own, 0);
  return (
    isHandedTo(own.observation?.registry ?? null, k.settings.name) && isHandedTo(k.registry, k.settings.name)
  );
}

/**
 * Until when this former master lets the switchover's target go first. It stops waiting if the target is
 * lost.
 */
export function yieldsUntil(k: Keeper): number {
  const handover = handoverIn(k.registry);
  if (handover === null || handover.target === null || handover.target === k.settings.name)
    return Number.NEGATIVE_INFINITY;
  const link = linkOf(k, handover.target);
  if (link === undefined || (link.session === 'none' && link.failure !== null))
    return Number.NEGATIVE_INFINITY;
  const known = k.yields?.epoch === handover.epoch ? k.yields.until : null;
  return known ?? k.startedAt + failoverTimeMs(k.settings);
}

/** True if this node may not stand for election now, whatever became of the master. */
export function isOutOfTurn(k: Keeper, ours: Observation): boolean {
  const { registry } = k;
  if (registry === null || isInMaintenance(registry, k.settings.name)) return true;
  return forbidsPromotion(registry, k.settings.name, ours);
}
