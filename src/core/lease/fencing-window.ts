/**
 * Lets the standby of a pair replace a silent master by fencing_command (I40). That is safe only until the master has
 * committed alone. So a master with a fencing_command first shows the commit hold, and then waits for a time that it
 * has published. The standby's command counts if it succeeds within that time of a poll that showed no hold.
 */

import { linkOf, ownLink, votersOf } from '../links/links.js';
import { due, type Turn } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import { isInMaintenance } from '../model/plan.js';
import type { Arrived, Keeper } from '../model/state.js';
import { holdNames, isDegraded, type Registry } from '../model/types.js';
import { isPair } from './lease.js';
import { areTwoNodes } from './two-nodes.js';

/** The two clocks may run at different rates. */
const trustedShare = 0.95;
/** A command that ends too late would only power off the one master. */
const shareNeededToStart = 1 / 3;

export function ingestFencingWindow(k: Keeper, { voter, sentAt, answer }: Arrived): void {
  if (voter !== k.registry?.master || answer.kind !== 'observed') return;
  const { registry, inRecovery, names, fencingWaitMs = 0, isRemembered } = answer.observation;
  const waits =
    registry?.master === voter &&
    isRegistered(registry, k.settings.name) &&
    !isDegraded(registry) &&
    !inRecovery &&
    !isRemembered &&
    names !== holdNames;
  k.fencingWindow = waits
    ? {
        epoch: registry.epoch,
        startBy: sentAt + (1 - shareNeededToStart) * fencingWaitMs,
        until: sentAt + trustedShare * fencingWaitMs,
      }
    : null;
}

/** A higher ballot on the local server shows that the master has had both votes since, and then need not wait. */
export function mayStartFencing({ settings, registry, fencingWindow, own, now }: Keeper): boolean {
  if (!settings.fencingCommand || registry === null || !isPair(registry) || registry.master === settings.name)
    return false;
  return (
    fencingWindow?.epoch === registry.epoch &&
    now < fencingWindow.startBy &&
    own.observation !== null &&
    own.observation.ballot <= registry.epoch
  );
}

function isRegistered({ nodes }: Registry, name: string): boolean {
  return nodes.some((node) => node.name === name);
}

function standbyOf(k: Keeper): string {
  return votersOf(k).find(({ name }) => name !== k.settings.name)?.name ?? '';
}

/** How long this master must show the commit hold before it records that it goes on alone; 0 = not at all. */
export function fencingWaitMs(k: Keeper): number {
  if (k.registry === null || !areTwoNodes(votersOf(k)) || isDegraded(k.registry)) return 0;
  const standby = standbyOf(k);
  const isOut = (registry: Registry | null | undefined): boolean =>
    !!registry && (isInMaintenance(registry, standby) || !isRegistered(registry, standby));
  // A standby that knows that it may not stand runs no command.
  if ([ownLink(k), linkOf(k, standby)].every((link) => isOut(link?.observation?.registry))) return 0;
  return Math.max(k.settings.fencingWaitMs ?? 0, k.formerFencingWaitEndsAt - k.now, 0);
}

/**
 * True while a standby that does not know of its removal may still fence this master. As the only voter, the master
 * would come back beside it. The removal closes the standby's window as the commit hold does.
 */
export function awaitsRemovedStandby(k: Keeper, turn: Turn, m: Master): boolean {
  const waitMs = k.registry === null || isRegistered(k.registry, standbyOf(k)) ? 0 : fencingWaitMs(k);
  m.removalSeenAt = waitMs === 0 ? null : (m.removalSeenAt ?? k.now);
  return m.removalSeenAt !== null && !due(k, turn, m.removalSeenAt + waitMs);
}
