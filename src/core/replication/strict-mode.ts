/**
 * The strict modes, which apply while sync is configured. With sync_mode = strict, the master never acknowledges
 * a commit alone. With zone_mode = strict, it acknowledges none that is in its own zone only.
 *
 * The guarantees rest on one rule, in `namesFor`: the master sets the commit hold in place of a value that
 * would allow such a commit. The cluster state changes as in any other cluster, so elections need not know the
 * modes. This file avoids such a set where it can, and reports why commits wait.
 */

import { isReplaced } from '../history/same-voter.js';
import { linkOf } from '../links/links.js';
import { note, type Turn } from '../links/turn.js';
import type { SyncState } from '../model/effects.js';
import type { DesiredSync, Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, isStrict, type Registry } from '../model/types.js';
import { isInTwoZones, isZoneStrict } from '../model/zones.js';

export function neverCommitsAlone({ settings, registry }: Keeper): boolean {
  return isStrict(settings) || isZoneStrict(settings, registry);
}

/** True if zone_mode = strict holds commits under this synchronous set. */
export function waitsForOtherZone({ settings, registry }: Keeper, sync: SyncState): boolean {
  return (
    registry !== null && isZoneStrict(settings, registry) && !isInTwoZones(registry, settings.name, sync)
  );
}

/**
 * Keeps R and k while the members that strict mode needs are merely away. Commits wait either way, but
 * the promise stays true, so a member that returns can replace a master that was lost meanwhile.
 *
 * A member that has answered for T without streaming leaves R as usual. It may need a rewind or a copy, and
 * may not be listed during that. So does one in whose name another server would release the commits.
 */
export function keepAbsentMembers(
  k: Keeper,
  m: Master,
  registry: Registry,
  desiredSync: DesiredSync,
  desired: SyncState,
): SyncState {
  const { syncMembers: members, syncNeeded: needed } = registry;
  if (!neverCommitsAlone(k) || needed === 0 || needed > desiredSync.needed) return desired;
  const kept = { ...desired, members, needed };
  if (desired.needed > 0 && (!waitsForOtherZone(k, desired) || waitsForOtherZone(k, kept))) return desired;
  const isAway = (name: string) => {
    const link = linkOf(k, name);
    if (link === undefined || !desiredSync.members.includes(name) || isReplaced(registry, name)) return false;
    if (m.disputed.has(name)) return false;
    return link.session !== 'open' || k.now - link.openedAt < failoverTimeMs(k.settings);
  };
  const stays = (name: string): boolean => desired.needed > 0 && desired.members.includes(name);
  return members.every((name) => stays(name) || isAway(name)) ? kept : desired;
}

/** Logs when commits begin and cease to wait for a missing standby, and when strict mode has no effect. */
export function noteStrictMode(k: Keeper, turn: Turn, m: Master, lost: (name: string) => boolean): void {
  const problem = isStrict(k.settings) ? problemOf(k, m, lost) : null;
  if (problem === m.strictProblem) return;
  if (m.strictProblem === 'commits-wait')
    note(k, turn, 'commits-resumed', {
      why: isStrict(k.settings) && problem === null ? 'a standby is back' : 'the settings have changed',
    });
  if (problem !== null) note(k, turn, problem);
  m.strictProblem = problem;
}

function problemOf(
  { registry }: Keeper,
  m: Master,
  lost: (name: string) => boolean,
): Master['strictProblem'] {
  if (registry === null) return null;
  if (registry.syncWished === 0) return m.desiredSyncText === '' ? 'strict-without-sync' : null;
  return registry.syncNeeded === 0 || registry.syncMembers.every(lost) ? 'commits-wait' : null;
}
