/**
 * Two voters with quorum = auto (I39). Neither can tell a lost host from a cut network, so only the master may act on
 * silence. The worker that has the tie-break needs one vote, and every other needs both.
 *
 * A master gets it with both votes, and keeps it while its lease has no gap. A standby gets it from a master that
 * has handed it over (resignation.ts), or by fencing that master in time (fencing-window.ts).
 */

import { isSettled } from '../history/ranking.js';
import { linkOf, ownLink, votersOf } from '../links/links.js';
import { phases } from '../model/election-state.js';
import type { Keeper } from '../model/state.js';
import { isDegraded } from '../model/types.js';
import { mayStartFencing } from './fencing-window.js';
import { hasLease, heldVoters, isForced, isVoteGood } from './lease.js';
import { areTwoNodes, handOverName } from './two-nodes.js';

/** Call it whenever the votes or the role may have changed, and before anything counts votes. */
export function trackTieBreak(k: Keeper): void {
  k.hasTieBreak = k.settings.quorum === 'auto' && votersOf(k).length <= 2 && hasTieBreak(k);
}

function hasTieBreak(k: Keeper): boolean {
  const { role } = k;
  const leads = role.kind === 'electing' ? !phases[role.phase].undecided : k.leads && !k.isHarmless;
  if (leads && hasLease(k) && (k.hasTieBreak || isKnownToOthers(k))) return true;
  if (wentOnAlone(k)) return true;
  if (role.kind !== 'electing') return false;
  return role.cause === 'claim' ? isStillLeased(k) : isHandedOver(k) || mayStartFencing(k);
}

/** Until the other node has these voters, it may be elected by one that has been removed. */
function isKnownToOthers(k: Keeper): boolean {
  const { role, settings } = k;
  const voters = JSON.stringify(votersOf(k));
  if (role.kind === 'master' && role.establishedVoters === voters) return role.lapsedAt === null;
  return votersOf(k).every(
    ({ name }) =>
      name === settings.name || JSON.stringify(linkOf(k, name)?.observation?.registry?.voters) === voters,
  );
}

/**
 * This node was the master, and has recorded that it commits alone. It never hands over in that state, so the other
 * node can replace it only with its vote, which leaves a ballot here. So this holds across a reboot.
 */
function wentOnAlone(k: Keeper): boolean {
  const { session, observation } = ownLink(k);
  const ours = observation?.registry;
  if (session !== 'open' || !observation || !ours || observation.isRemembered || k.staleSince !== null)
    return false;
  return (
    ours.master === k.settings.name &&
    ours.epoch === k.registry?.epoch &&
    isDegraded(ours) &&
    observation.ballot <= ours.epoch &&
    isSettled(observation)
  );
}

/**
 * With sync off, nothing records that a master goes on alone. A restarted worker inherits the tie-break if the gate
 * shows that its predecessor's lease still runs.
 */
function isStillLeased(k: Keeper): boolean {
  const { role, registry, own } = k;
  if (role.kind !== 'electing' || role.round > 0 || registry?.syncWished !== 0) return false;
  return own.observation?.gate?.state === 'open' && own.observation.ballot <= registry.epoch;
}

/** The master's worker had left its hand-over on the local server when this worker took that vote. */
function isHandedOver(k: Keeper): boolean {
  const { registry, own } = k;
  if (registry === null || !isVoteGood(k, own)) return false;
  return own.vote?.resigned.includes(handOverName(registry)) === true;
}

/** True for a candidate whose only right to be promoted is a fencing_command that has yet to succeed. */
export function reliesOnFencing(k: Keeper): boolean {
  if (!k.hasTieBreak || isForced(k) || heldVoters(k).length === votersOf(k).length) return false;
  return !isHandedOver(k) && !wentOnAlone(k);
}

/** True for a standby that has not got the tie-break yet, but finds out only by taking its local vote. */
export function mayGetTieBreak({ settings, registry, role }: Keeper): boolean {
  if (settings.quorum !== 'auto' || registry === null || !areTwoNodes(registry.voters)) return false;
  return role.kind === 'electing' && role.cause === 'failover' && registry.master !== settings.name;
}
