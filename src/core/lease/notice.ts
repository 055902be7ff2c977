/**
 * A notice lets a standby prove that a silent master's lease has ended (I21). It is a lock in the standby's
 * session on a voter. While it is there, the voter neither grants nor renews a vote for that master
 * (links/renewal.ts). So lease_ttl after notices are on a majority, no lease is left. That holds however the
 * master's sessions ended, and whatever this worker has missed.
 *
 * The notice is given while T is still running, so it does not delay a failover. It is withdrawn at the
 * master's next contact.
 */
import { linkOf, masterLink } from '../links/links.js';
import { noticePollMs } from '../links/renewal.js';
import { note, type Turn } from '../links/turn.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';

/**
 * A fraction of lease_ttl. A renewal is due at 1/3, so by then it is overdue. With the default lease_ttl of
 * 2/3 T, a notice given then still runs out before T.
 */
const overdue = 0.45;

/** The master's lease_ttl may be longer than the local one, for example while operators change it. */
function leaseTtlOfMasterMs(k: Keeper): number {
  return Math.max(k.settings.leaseTtlMs, masterLink(k)?.observation?.leaseTtlMs ?? 0);
}

/**
 * With sync in effect a candidate waits for the lease only if an operator accepts a loss. That requires the
 * master to have been gone for T.
 */
function mayWaitForLease(k: Keeper): boolean {
  const { role, registry } = k;
  const mayStand = role.kind === 'standby' || (role.kind === 'electing' && role.cause === 'failover');
  if (!mayStand || registry === null) return false;
  if (registry.syncNeeded === 0) return true;
  return k.now - Math.max(k.seenMasterAt, k.startedAt) >= failoverTimeMs(k.settings);
}

/**
 * The time from which a poll that shows no newer contact of the master's worker calls for a notice. Null = no
 * notice applies, for example on the master's own server.
 */
function overdueAt(k: Keeper, { trace }: Link): number | null {
  if (trace === null || trace.master !== k.registry?.master || !mayWaitForLease(k)) return null;
  return trace.loggedAt + overdue * leaseTtlOfMasterMs(k);
}

/** The node to which this worker should give notice on that voter; null = none. */
export function noticeWanted(k: Keeper, link: Link): string | null {
  const at = overdueAt(k, link);
  return at !== null && link.trace !== null && link.trace.seenAt >= at ? link.trace.master : null;
}

/** When to poll that voter in order to give a notice in time, or to withdraw it. Null = no poll is needed. */
export function noticePollAt(k: Keeper, link: Link): number | null {
  if (link.notice !== null) return link.vote === null ? link.observedAt + noticePollMs(k.settings) : null;
  const at = overdueAt(k, link);
  return at !== null && link.observedAt < at ? at : null;
}

/**
 * Records that a command has set or cleared the notice. A notice to the same node continues without a gap.
 */
export function noticeSent(link: Link, to: string | null): void {
  if (to === null) link.notice = null;
  else if (link.notice?.to !== to) link.notice = { to, givenAt: null, lastContactAt: null };
}

/** Whether the vote is refused because of a notice that will soon be withdrawn or terminated. */
export function isNoticeEnding(k: Keeper, { underNoticeSince }: Link): boolean {
  return underNoticeSince !== null && k.now - underNoticeSince < 3 * noticePollMs(k.settings);
}

export function ingestNotice(k: Keeper, turn: Turn, { voter, answer }: Arrived): void {
  const link = linkOf(k, voter);
  if (link?.underNoticeSince === k.now) note(k, turn, 'under-notice', { voter });
  if (link === undefined || link.notice === null) return;
  const { notice, trace } = link;
  if (answer.kind === 'released' && answer.hasNotice) notice.givenAt ??= k.now;
  else if (answer.kind === 'released') {
    // Another session holds that lock for a moment. Try again after the next poll.
    link.notice = null;
    link.trace = null;
  } else if (answer.kind === 'observed' && notice.givenAt !== null && trace?.master === notice.to) {
    if (Number.isFinite(trace.loggedAt)) notice.lastContactAt ??= trace.loggedAt;
  }
}

/**
 * When the notice proves that `name` no longer trusts this voter's vote; Infinity = there is no notice. T
 * exceeds every lease_ttl, so notice + T is always safe. If a poll after the notice has shown the last
 * contact, the later of two deadlines is enough. Last contact + T is safe unless the voter's clock jumped.
 * Notice + lease_ttl is safe unless lease_ttl changed.
 */
export function noticeEndsAt(k: Keeper, { notice }: Link, name: string): number {
  if (notice?.to !== name || notice.givenAt === null) return Number.POSITIVE_INFINITY;
  const { givenAt, lastContactAt } = notice;
  // With sync in effect the master's server keeps running for T. An earlier deadline would rest on the
  // voter's clock alone.
  if (k.registry?.syncNeeded !== 0) return givenAt + failoverTimeMs(k.settings);
  const byLastContact = Math.min(lastContactAt ?? givenAt, givenAt) + failoverTimeMs(k.settings);
  return Math.max(byLastContact, givenAt + leaseTtlOfMasterMs(k));
}
