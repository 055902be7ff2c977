/**
 * The word by which a former master spares the others the wait for its lease (I21): "my server acknowledges nothing until I have a majority again".
 * It is a lock in this worker's session on each voter, and goes where the worker gets that vote. So who finds it on a majority, and has those
 * votes, knows that it is still true: no time enters into that, and nothing is concluded from what a worker has not done.
 */
import { isUndecided, isUnderHold } from './election/election-round.js';
import { isAskedToPromote } from './history/ranking.js';
import { votesAnotherByItsName } from './history/same-voter.js';
import { ownLink } from './links/links.js';
import type { Keeper } from './model/state.js';
import { failoverTimeMs } from './model/types.js';

/** Before anything may be sent in a role: a vote that is given back takes the word along. */
export function trackResignation(k: Keeper): void {
  k.isHarmless = isHarmless(k) ?? k.isHarmless;
  k.lastOwnRow = ownLink(k).obs?.registry ?? k.lastOwnRow;
  k.resigns = k.isHarmless && mayBeWaitedFor(k) && !votesAnotherByItsName(k);
}

/** Can the own server acknowledge only after this worker has won a majority? Null = nothing new is known. */
function isHarmless(k: Keeper): boolean | null {
  const { role } = k;
  switch (role.kind) {
    case 'master':
      return false;
    case 'electing':
      if (!isUndecided(role)) return false;
      return role.cause === 'claim' ? role.giveUpAt === null && isUnderHold(k, role) : isPlainStandby(k);
    case 'down':
      if (role.server === 'crashed' || role.server === 'retired' || role.server === 'starting') return true;
      return role.wasMaster ? false : isPlainStandby(k);
    case 'rejoining':
      return true;
    case 'starting':
    case 'idle':
    case 'standby':
      return isPlainStandby(k);
  }
}

/** What the worker before has asked of that server may not show yet. Its lease is over after T. */
function isPlainStandby(k: Keeper): boolean | null {
  const { obs } = ownLink(k);
  if (obs === null) return null;
  if (!obs.inRecovery || isAskedToPromote(obs)) return false;
  const isKnown = k.role.kind === 'standby' || k.role.kind === 'down';
  return isKnown && k.now - k.startedAt >= failoverTimeMs(k.settings) ? true : null;
}

/** Others go by the row that they know, or by the ballot of a promotion that has written none. A cluster at rest has no such locks. */
function mayBeWaitedFor({ role, registry, settings, links }: Keeper): boolean {
  if (registry?.master === settings.name || (role.kind === 'down' && role.wasMaster)) return true;
  for (const { session, obs } of links.values())
    if (session === 'open' && obs?.registry?.master === settings.name) return true;
  return false;
}
