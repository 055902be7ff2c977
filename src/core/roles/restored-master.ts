/**
 * A master whose data directory was restored from a backup keeps its timeline, and writes new WAL at
 * positions that its standbys have filled already. It lacks acknowledged commits, and a standby that streams
 * from it is corrupted. Both sides compare WAL positions once for each start of the master's server, and
 * the WAL itself where the master is ahead of a standby that does not stream.
 * A standby that finds itself ahead leaves a mark, because clients soon write the master past that position.
 */

import { aheadMark, wasAheadOf } from '../detection/following.js';
import { compareContent, hasOtherWal, isSameSpan, walVerdict } from '../detection/wal-comparison.js';
import { formatLsn } from '../formats/lsn.js';
import { hasOwnWal } from '../history/own-wal.js';
import { objectionTo } from '../history/ranking.js';
import { observe, ownLink, voterNamed } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { Keeper, Link, Standby } from '../model/state.js';
import { compareRegistry, type Observation, pollTimeoutMs } from '../model/types.js';
import { retire } from '../own-server/own-server.js';
import { hasSource, leaveDeadEnd } from './leaving.js';

/** The master's side: fences the local server if a standby has WAL of this master that the server lacks. */
export function fenceIfRestored(k: Keeper, turn: Turn): void {
  const { role } = k;
  const own = ownLink(k);
  const ours = own.observation;
  if (role.kind !== 'master' && !(role.kind === 'electing' && role.cause === 'claim')) return;
  if (ours === null || ours.inRecovery || !isCurrent(own)) return;
  const nodes = [...k.links.values()].filter((link) => link !== own && link.witness === null);
  for (const link of nodes) if (isCurrent(link)) compareContent(k, turn, own, link);
  const peer =
    nodes.find((link) => isAheadOfMaster(k, turn, link, ours)) ?? passedStandby(k, turn, nodes, ours);
  if (!peer?.observation) return;
  note(k, turn, 'master-behind', {
    peer: peer.voter,
    theirs: positionOf(peer.observation),
    ours: positionOf(ours),
  });
  retire(k, turn, true);
}

function isAheadOfMaster(k: Keeper, turn: Turn, link: Link, ours: Observation): boolean {
  if (link.comparedWithStart === ours.startedAt || link.observation === null || !isCurrent(link))
    return false;
  return (
    knowsLaterPromotion(link.observation, ours, k.settings.name) ||
    (compare(k, turn, k.own, link, link) === 'behind' && isBelieved(k, link, ours))
  );
}

/**
 * A standby that can replace a master which has written past it. Every node that answers must speak against
 * the master: one that has its new WAL would win the election, and overwrite the others' WAL. A master that
 * was left in place stays, because it goes on to acknowledge commits of its own.
 */
function passedStandby(k: Keeper, turn: Turn, nodes: readonly Link[], ours: Observation): Link | undefined {
  const { registry, own } = k;
  if (registry === null || own.comparedWithStart === ours.startedAt) return undefined;
  const answering = nodes.filter((link) => link.session === 'open' || mayAnswerSoon(k, turn, link));
  const votes = answering.map((link) => speaksAgainst(link, ours, answering.length > 1));
  if (!votes.includes(true)) return undefined;
  if (votes.includes(false)) own.comparedWithStart = ours.startedAt;
  if (!votes.every((vote) => vote === true)) return undefined;
  return answering.find(({ voter: name, observation }) => {
    const voter = voterNamed(k, name);
    if (voter === undefined || !observation?.registry || observation.received > ours.received) return false;
    return (
      objectionTo(voter, observation, registry) === null &&
      compareRegistry(observation.registry, registry) >= 0
    );
  });
}

/** True during one poll deadline of the first attempt to connect. */
function mayAnswerSoon(k: Keeper, turn: Turn, { session, failure, openingSince }: Link): boolean {
  if (failure !== null) return false;
  return session === 'none' || !due(k, turn, openingSince + pollTimeoutMs(k.settings));
}

/** Whether the node still has WAL that the master should have. Null while that is not known. */
function speaksAgainst(link: Link, ours: Observation, isOneOfSeveral: boolean): boolean | null {
  const { observation } = link;
  if (observation === null || !isCurrent(link) || !observation.readToEnd) return null;
  if (isAheadOnSameTimeline(observation, ours)) return true;
  if (!isSameSpan(observation, ours) || observation.fenced || observation.walReceiver?.status === 'streaming')
    return false;
  const verdict = walVerdict(link, ours);
  if (verdict === null || verdict === 'asking') return null;
  if (verdict === 'restored' || (verdict === 'cold-copy' && isOneOfSeveral)) return true;
  if (verdict !== 'overwritten' && wasAheadOf(observation, ours)) return true;
  return verdict === 'failed' ? null : false;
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
    (link) =>
      link.session === 'none' || (link.observation !== null && isAheadOnSameTimeline(link.observation, ours)),
  );
}

/**
 * The standby's side: stops streaming from such a master, whose worker may not run yet. That keeps the
 * standby's WAL intact, and synchronous commits wait. True while nothing else is to be decided.
 */
export function avoidRestoredMaster(k: Keeper, turn: Turn, role: Standby, master: Link): boolean {
  const own = ownLink(k);
  if (
    own.observation === null ||
    master.observation === null ||
    !isCurrent(master) ||
    !hasSource(own.observation)
  )
    return false;
  compareContent(k, turn, master, own);
  if (hasOtherWal(own, master.observation)) {
    const isRestored = walVerdict(own, master.observation) === 'restored';
    leaveDeadEnd(k, turn, role, own.observation, isRestored ? aheadMark(master.observation) : undefined);
    return true;
  }
  if (master.comparedWithStart === master.observation.startedAt) return false;
  const verdict = compare(k, turn, master, own, master);
  if (verdict !== 'behind') return verdict === 'asking';
  const leftAt = role.leftAt;
  const details = {
    master: master.voter,
    theirs: positionOf(master.observation),
    ours: positionOf(own.observation),
  };
  leaveDeadEnd(k, turn, role, own.observation, aheadMark(master.observation));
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
  if (master.observation === null || standby.observation === null) return 'fine';
  if (!isAheadOnSameTimeline(standby.observation, master.observation)) {
    // A standby that is still reading its WAL after a start may turn out to have more.
    if (standby.observation.readToEnd) peer.comparedWithStart = master.observation.startedAt;
    return 'fine';
  }
  if (master.observedAt >= standby.observationDoneAt) return 'behind';
  observe(k, turn, master, 0);
  return 'asking';
}

/** During a switch of the segment, a standby can be ahead of what a healthy master has flushed (P54). */
function isAheadOnSameTimeline(standby: Observation, master: Observation): boolean {
  const end = master.inserted ?? master.received;
  return standby.received > end && isSameSpan(standby, master) && !hasOwnWal(standby, master);
}

/** The backup is older than this node's last promotion. */
function knowsLaterPromotion({ registry }: Observation, ours: Observation, name: string): boolean {
  return registry?.master === name && (registry.promotions.at(-1)?.timeline ?? 0) > ours.timeline;
}

/** The last observation was made in the present session, so it is of the server that runs now. */
function isCurrent(link: Link): boolean {
  return link.session === 'open' && link.observedAt >= link.openedAt;
}

function positionOf({ timeline, received }: Observation): string {
  return `${timeline}:${formatLsn(received)}`;
}
