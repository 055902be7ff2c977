/**
 * Asks whether the master has the WAL that a standby has replayed (I31). Positions cannot show that once the
 * master is ahead. Only a standby that does not stream is compared, so a running cluster pays nothing.
 */

import { hasUnrecordedPromotion } from '../history/ranking.js';
import { masterLink } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { ComparedServer } from '../model/effects.js';
import type { KeeperEvent } from '../model/events.js';
import type { Keeper, Link } from '../model/state.js';
import { type Observation, pollTimeoutMs, startupPolls, type WalVerdict } from '../model/types.js';
import { followsNobody } from './following.js';

/** Why the master lacks WAL of a standby, for each verdict that says so. */
export const otherWalCauses: Partial<Record<WalVerdict, string>> = {
  restored: 'the master was restored or lost writes',
  'cold-copy': 'one of them was started from a copy of the stopped master',
  differs: 'the master was restored, or the standby ran without standby.signal',
  overwritten:
    'the master was restored, or the standby ran without standby.signal; streaming has overwritten that WAL, so a restart or promotion of the standby loses it',
};

/** True if both servers write or replay the WAL of the same promotion. */
export function isSameSpan(standby: Observation, master: Observation): boolean {
  if (!standby.inRecovery || standby.timeline !== master.timeline) return false;
  if (standby.registry === null || standby.registry.promotionId !== master.registry?.promotionId)
    return false;
  return !hasUnrecordedPromotion(master) && standby.diverged !== true;
}

/** The verdict on these two polls. Null if none was asked for. */
export function walVerdict(
  { observation, walComparison }: Link,
  master: Observation,
): WalVerdict | 'asking' | null {
  if (observation === null || walComparison === null) return null;
  return walComparison.subject === subjectOf(observation, master) ? walComparison.verdict : null;
}

/** True if the master lacks WAL that this standby has replayed. Streaming would overwrite that WAL (P47). */
export function hasOtherWal(standby: Link, master: Observation): boolean {
  const verdict = walVerdict(standby, master);
  return verdict !== null && verdict in otherWalCauses;
}

/**
 * The standbys whose WAL is being compared or differs, and that still follow a server. Only a missing slot keeps
 * such a standby from streaming until it is pointed at nobody.
 */
export function standbysInDoubt(k: Keeper): readonly string[] {
  const master = masterLink(k)?.observation ?? null;
  if (master === null) return [];
  const isInDoubt = (link: Link, standby: Observation): boolean =>
    link.walComparison?.verdict === 'asking' ||
    hasOtherWal(link, master) ||
    (isSameSpan(standby, master) && standby.walReceiver === null && standby.received > master.received);
  return [...k.links.values()]
    .filter(
      (link) =>
        link.observation !== null && !followsNobody(link.observation) && isInDoubt(link, link.observation),
    )
    .map(({ voter }) => voter);
}

/** Starts a comparison, unless there is one for these polls. A failed one is repeated. */
export function compareContent(k: Keeper, turn: Turn, master: Link, standby: Link): void {
  const { observation, walComparison: last } = standby;
  if (observation === null || master.observation === null || last?.verdict === 'asking') return;
  if (
    observation.walReceiver?.status === 'streaming' ||
    observation.fenced ||
    !isSameSpan(observation, master.observation)
  )
    return;
  const isAtEnd =
    observation.readToEnd && (observation.waitsForWal || observation.replayed >= observation.received);
  if (!isAtEnd || observation.received > master.observation.received) return;
  const subject = subjectOf(observation, master.observation);
  if (last?.subject === subject && (last.verdict !== 'failed' || !due(k, turn, last.retryAt))) return;
  const retryAt = k.now + k.settings.keepaliveTimeMs;
  standby.walComparison = {
    subject,
    master: master.voter,
    verdict: 'asking',
    retryAt,
    loggedVerdict: last?.loggedVerdict,
  };
  turn.effects.push({
    kind: 'compare-wal',
    voter: standby.voter,
    master: serverOf(k, master, master.observation),
    standby: serverOf(k, standby, observation),
    timeline: observation.timeline,
    received: observation.received,
    timeoutMs: startupPolls * pollTimeoutMs(k.settings),
  });
}

export function ingestWalComparison(
  k: Keeper,
  turn: Turn,
  { voter, verdict }: Extract<KeeperEvent, { kind: 'wal-compared' }>,
): void {
  const comparison = k.links.get(voter)?.walComparison;
  if (comparison?.verdict !== 'asking') return;
  comparison.verdict = verdict;
  if (verdict === 'failed' || verdict === comparison.loggedVerdict) return;
  comparison.loggedVerdict = verdict;
  const why = otherWalCauses[verdict];
  if (why !== undefined) note(k, turn, 'wal-differs', { standby: voter, master: comparison.master, why });
}

function subjectOf(standby: Observation, master: Observation): string {
  return [master.startedAt, master.inRecovery, standby.startedAt, standby.received, standby.replayed].join();
}

function serverOf(k: Keeper, link: Link, { startedAt }: Observation): ComparedServer {
  return { conninfo: link === k.own ? null : link.conninfo, database: link.database, startedAt };
}
