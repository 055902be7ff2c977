/**
 * A master whose data directory was restored from a backup keeps its timeline, and writes new WAL at
 * positions that its standbys have filled already. It lacks acknowledged commits, and a standby that streams
 * from it is corrupted. Both sides compare WAL positions once for each start of the master's server.
 * A standby that finds itself ahead leaves a mark, because clients soon write the master past that position.
 */

import { aheadMark, wasAheadOf } from '../detection/following.js';
import { formatLsn } from '../formats/lsn.js';
import { hasOwnWal } from '../history/own-wal.js';
import { hasUnrecordedPromotion } from '../history/ranking.js';
import { observe, ownLink } from '../links/links.js';
import { note, type Turn } from '../links/turn.js';
import type { Keeper, Link, Standby } from '../model/state.js';
import type { Observation } from '../model/types.js';
import { retire } from '../own-server/own-server.js';
import { hasSource, leaveDeadEnd } from './leaving.js';

/** The master's side: fences the local server if a standby has WAL of this master that the server lacks. */
export function fenceIfRestored(k: Keeper, turn: Turn): void {
  const { role } = k;
  const own = ownLink(k);
  const ours = own.obs;
  if (role.kind !== 'master' && !(role.kind === 'electing' && role.cause === 'claim')) return;
  if (ours === null || ours.inRecovery || !isCurrent(own)) return;
  for (const link of k.links.values()) {
    const { obs } = link;
    if (link === own || link.witness !== null || link.comparedWithStart === ours.startedAt) continue;
    if (obs === null || !isCurrent(link)) continue;
    const isRestored =
      knowsLaterPromotion(obs, ours, k.settings.name) ||
      (compare(k, turn, own, link, link) === 'behind' && isBelieved(k, link, ours));
    if (!isRestored) continue;
    note(k, turn, 'master-behind', { peer: link.voter, theirs: positionOf(obs), ours: positionOf(ours) });
    return retire(k, turn, true);
  }
}

/**
 * A standby that once ran without standby.signal is ahead too, although the master is intact. So a standby is
 * believed only if commits wait for it (such a standby leaves R after T), or if every other standby that
 * answers is ahead as well.
 */
function isBelieved(k: Keeper, ahead: Link, ours: Observation): boolean {
  const { registry } = k;
  if (registry !== null && registry.syncNeeded > 0 && registry.syncMembers.includes(ahead.voter)) return true;
  const others = [...k.links.values()].filter(
    (link) => link !== k.own && link !== ahead && link.witness === null,
  );
  if (others.some((link) => link.comparedWithStart === ours.startedAt)) {
    ahead.comparedWithStart = ours.startedAt;
    return false;
  }
  return others.every(
    (link) => link.session === 'none' || (link.obs !== null && isAheadOnSameTimeline(link.obs, ours)),
  );
}

/**
 * The standby's side: stops streaming from such a master, whose worker may not run yet. That keeps the
 * standby's WAL intact, and synchronous commits wait. True while nothing else is to be decided.
 */
export function avoidRestoredMaster(k: Keeper, turn: Turn, role: Standby, master: Link): boolean {
  const own = ownLink(k);
  if (own.obs === null || master.obs === null || master.comparedWithStart === master.obs.startedAt)
    return false;
  if (!isCurrent(master) || !hasSource(own.obs)) return false;
  const verdict = compare(k, turn, master, own, master);
  if (verdict !== 'behind') return verdict === 'asking';
  const leftAt = role.leftAt;
  const details = { master: master.voter, theirs: positionOf(master.obs), ours: positionOf(own.obs) };
  leaveDeadEnd(k, turn, role, own.obs, aheadMark(master.obs));
  if (role.leftAt !== leftAt) note(k, turn, 'master-behind-seen', details);
  return true;
}

/**
 * A healthy master keeps writing, so it counts as behind only if its poll began after the standby's poll. A
 * good result is recorded on `peer`.
 */
function compare(
  k: Keeper,
  turn: Turn,
  master: Link,
  standby: Link,
  peer: Link,
): 'fine' | 'asking' | 'behind' {
  if (master.obs === null || standby.obs === null) return 'fine';
  if (!isAheadOnSameTimeline(standby.obs, master.obs)) {
    // A standby that is still reading its WAL after a start may turn out to have more.
    if (standby.obs.readToEnd) peer.comparedWithStart = master.obs.startedAt;
    return 'fine';
  }
  if (master.obsAt >= standby.obsDoneAt) return 'behind';
  observe(k, turn, master, 0);
  return 'asking';
}

function isAheadOnSameTimeline(standby: Observation, master: Observation): boolean {
  if (!standby.inRecovery || standby.timeline !== master.timeline) return false;
  if (standby.received <= master.received && !wasAheadOf(standby, master)) return false;
  if (standby.registry === null || standby.registry.promotionId !== master.registry?.promotionId)
    return false;
  return !hasUnrecordedPromotion(master) && standby.diverged !== true && !hasOwnWal(standby, master);
}

/** The backup is older than this node's last promotion. */
function knowsLaterPromotion({ registry }: Observation, ours: Observation, name: string): boolean {
  return registry?.master === name && (registry.promotions.at(-1)?.timeline ?? 0) > ours.timeline;
}

/** The last observation was made in the present session, so it is of the server that runs now. */
function isCurrent(link: Link): boolean {
  return link.session === 'open' && link.obsAt >= link.openedAt;
}

function positionOf({ timeline, received }: Observation): string {
  return `${timeline}:${formatLsn(received)}`;
}
