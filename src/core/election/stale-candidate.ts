/** Keeps a node with stale data from being promoted, and notices when its data are current again (I36). */

import { streamsFrom } from '../detection/suspicion.js';
import { hasCaughtUp, mayPromoteStale } from '../history/stale-data.js';
import { heldVoters, neededVotes } from '../lease/lease.js';
import { linkOf, livingMaster, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { note, randomBetween, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, type Registry } from '../model/types.js';
import { abandon, formerMasterIsHere } from './election-round.js';

const catchUpPollMs = 200;

/** A replica is never elected, and must stream before it can become a node. */
export function trackStaleData(k: Keeper, turn: Turn): void {
  if (k.staleSince === null) return;
  const { kind } = k.role;
  if (kind === 'master' || kind === 'replica' || (kind === 'standby' && pollCatchUp(k, turn, k.staleSince))) {
    k.staleSince = null;
    turn.effects.push({ kind: 'clear-stale' });
  }
}

function pollCatchUp(k: Keeper, turn: Turn, staleSince: number): boolean {
  const [own, master] = [ownLink(k), livingMaster(k)];
  const source = voterNamed(k, master?.voter ?? '');
  if (!master?.observation || source === undefined || own.observation === null) return false;
  if (!streamsFrom(own.observation, source)) return false;
  // Most nodes catch up just after their start. The heartbeat is enough for the others.
  if (k.now - own.openedAt < failoverTimeMs(k.settings))
    for (const link of [own, master]) observe(k, turn, link, catchUpPollMs);
  const since = Math.max(own.openedAt, staleSince);
  return (
    seenSince(own, since) &&
    seenSince(master, since) &&
    hasCaughtUp(k.settings.name, own.observation, master.observation)
  );
}

/** Abandons the election of a stale node, unless it is safe. `here` is the candidate and the nodes re-pointed to it. */
export function withdrawIfStale(
  k: Keeper,
  turn: Turn,
  e: Election,
  registry: Registry,
  here: ReadonlySet<string>,
): boolean {
  // With sync off, every failover may lose commits, so the request itself is the consent.
  const hasConsent = e.lossAccepted || (e.byOperator && registry.syncWished === 0);
  if (k.staleSince === null || e.cause === 'claim' || hasConsent) return false;
  const isCurrent = (name: string): boolean =>
    name !== k.settings.name && linkOf(k, name)?.observation?.isStale !== true;
  const evidence = {
    // Only the election of a pair gets this far without a majority whose WAL was compared.
    voters: neededVotes(k) === 1 ? here.size : heldVoters(k).length,
    hasCurrentNode: formerMasterIsHere(k, e, registry, here) || [...here].some(isCurrent),
  };
  if (mayPromoteStale(k.registry ?? registry, evidence)) return false;
  const absent = votersOf(k).filter(({ kind, name }) => kind === 'node' && !here.has(name));
  const awaited = absent.map(({ name }) => name).join(', ');
  note(k, turn, 'election-stale', { awaited });
  abandon(k, turn, e, randomBetween(k, 500, 1500), awaited);
  return true;
}
