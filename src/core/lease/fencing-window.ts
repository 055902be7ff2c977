/**
 * Lets the standby of a pair replace a silent master by fencing_command (I40). That is safe only until the master has
 * committed alone. So a master with a fencing_command first shows the commit hold, and then waits for a time that it
 * has published. The standby's command counts if it succeeds within that time of a poll that showed no hold.
 */

import { isSameVoter } from '../history/same-voter.js';
import { linkOf, ownLink, votersOf } from '../links/links.js';
import { due, type Turn } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import { isInMaintenance } from '../model/plan.js';
import type { Arrived, Keeper } from '../model/state.js';
import { holdNames, isDegraded, type Registry } from '../model/types.js';
import { areTwoNodes, isPair } from './two-nodes.js';

/** The two clocks may run at different rates. */
const trustedShare = 0.95;
/** A command that ends too late would only power off the one master. */
const shareNeededToStart = 1 / 3;

export function ingestFencingWindow(k: Keeper, { voter, sentAt, answer }: Arrived): void {
  if (voter !== k.registry?.master || answer.kind !== 'observed') return;
  const { registry, inRecovery, names, fencingWaitMs, isRemembered } = answer.observation;
  const waits =
    registry?.master === voter &&
    isSettledPair(registry) &&
    !isDegraded(registry) &&
    !inRecovery &&
    !isRemembered &&
    names !== holdNames;
  if (!waits) k.fencingWindow = null;
  // A host's worker may die just before its server. The window that this worker has promised then still holds.
  else if (fencingWaitMs !== undefined)
    k.fencingWindow = {
      epoch: registry.epoch,
      startBy: sentAt + (1 - shareNeededToStart) * fencingWaitMs,
      until: sentAt + trustedShare * fencingWaitMs,
    };
}

/** A higher ballot on the local server shows that the master has had both votes since, and then need not wait. */
export function mayStartFencing({ settings, registry, fencingWindow, own, now }: Keeper): boolean {
  if (
    !settings.fencingCommand ||
    registry === null ||
    !isSettledPair(registry) ||
    registry.master === settings.name
  )
    return false;
  return (
    fencingWindow?.epoch === registry.epoch &&
    now < fencingWindow.startBy &&
    own.observation !== null &&
    own.observation.ballot <= registry.epoch
  );
}

/** No voter is about to come or go. */
function isSettledPair(registry: Registry): boolean {
  const { voters, nodes } = registry;
  return isPair(registry) && voters.every((voter) => nodes.some((node) => isSameVoter(node, voter)));
}

/** Until when the standby may fence this master, if its window was closed at `since`. */
export function fencingEndsAt(k: Keeper, since: number): number {
  if (k.registry === null || !areTwoNodes(votersOf(k)) || isDegraded(k.registry)) return since;
  const standby = votersOf(k).find(({ name }) => name !== k.settings.name)?.name ?? '';
  const isOut = (registry: Registry | null | undefined): boolean =>
    !!registry && (isInMaintenance(registry, standby) || !isSettledPair(registry));
  // A standby that knows that it may not stand runs no command.
  if ([ownLink(k), linkOf(k, standby)].every((link) => isOut(link?.observation?.registry))) return since;
  return Math.max(since + (k.settings.fencingWaitMs ?? 0), k.formerFencingWaitEndsAt);
}

/**
 * True while a standby that does not know of a change of the voters may still fence this master. With other voters,
 * the master would come back beside it. The change closes the standby's window as the commit hold does.
 */
export function awaitsFencingBeforeChange(k: Keeper, turn: Turn, m: Master): boolean {
  const isChanging = k.registry !== null && areTwoNodes(k.registry.voters) && !isSettledPair(k.registry);
  m.pairChangedAt = isChanging ? (m.pairChangedAt ?? k.now) : null;
  return m.pairChangedAt !== null && !due(k, turn, fencingEndsAt(k, m.pairChangedAt));
}
