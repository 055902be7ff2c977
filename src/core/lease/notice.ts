/**
 * The word by which a standby proves that a silent master's lease is over (I21): "from now on this voter renews nothing for that node". It is a
 * lock in the standby's session on the voter, and no vote is granted to that node or renewed while it is there (renewal.ts). So a lease_ttl after
 * notices on a majority no lease is left, however the master's sessions have ended and whatever this worker has missed. It is given while T is still
 * running, so it costs no time, and is taken back at the master's next word.
 */
import { linkOf, masterLink } from '../links/links.js';
import { noticePollMs } from '../links/renewal.js';
import { note, type Turn } from '../links/turn.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';

/** Of lease_ttl: a renewal is overdue by then (1/3), and with the default of 2/3 T a notice still runs out before T. */
const overdue = 0.45;

/** The master's may be the longer one, as while people change it. */
function leaseTtlOfMasterMs(k: Keeper): number {
  return Math.max(k.settings.leaseTtlMs, masterLink(k)?.obs?.leaseTtlMs ?? 0);
}

/** With sync in effect no lease is waited for, unless an operator accepts a loss: and that takes a master which is gone for T. */
function mayWaitForLease(k: Keeper): boolean {
  const { role, registry } = k;
  const mayStand = role.kind === 'standby' || (role.kind === 'electing' && role.cause === 'failover');
  if (!mayStand || registry === null) return false;
  if (registry.syncNeeded === 0) return true;
  return k.now - Math.max(k.seenMasterAt, k.startedAt) >= failoverTimeMs(k.settings);
}

/** From when on a look that shows no newer word of the master's worker on that voter is a reason for notice; null = none is, as on its own server. */
function overdueAt(k: Keeper, { trace }: Link): number | null {
  if (trace === null || trace.master !== k.registry?.master || !mayWaitForLease(k)) return null;
  return trace.saidAt + overdue * leaseTtlOfMasterMs(k);
}

/** Whom this worker's session on that voter is to have a notice to. */
export function noticeWanted(k: Keeper, link: Link): string | null {
  const at = overdueAt(k, link);
  return at !== null && link.trace !== null && link.trace.seenAt >= at ? link.trace.master : null;
}

/** When to look at that voter for the sake of a notice: to give it in time, or to take it back. Null = there is no need. */
export function noticePollAt(k: Keeper, link: Link): number | null {
  if (link.notice !== null) return link.vote === null ? link.obsAt + noticePollMs(k.settings) : null;
  const at = overdueAt(k, link);
  return at !== null && link.obsAt < at ? at : null;
}

/** A command that leaves the session with a notice to that node, or with none, has been sent. One that stands goes on without a gap. */
export function noticeSent(link: Link, to: string | null): void {
  if (to === null) link.notice = null;
  else if (link.notice?.to !== to) link.notice = { to, givenAt: null, lastContactAt: null };
}

/** A vote is refused for a notice that its giver is about to take back, or that is about to be ended. */
export function isNoticeGoing(k: Keeper, { underNoticeSince }: Link): boolean {
  return underNoticeSince !== null && k.now - underNoticeSince < 3 * noticePollMs(k.settings);
}

export function ingestNotice(k: Keeper, turn: Turn, { voter, answer }: Arrived): void {
  const link = linkOf(k, voter);
  if (link?.underNoticeSince === k.now) note(k, turn, 'under-notice', { voter });
  if (link === undefined || link.notice === null) return;
  const { notice, trace } = link;
  if (answer.kind === 'released' && answer.hasNotice) notice.givenAt ??= k.now;
  else if (answer.kind === 'released') {
    // Somebody has that lock for a moment: once more after the next look.
    link.notice = null;
    link.trace = null;
  } else if (answer.kind === 'observed' && notice.givenAt !== null && trace?.master === notice.to) {
    if (Number.isFinite(trace.saidAt)) notice.lastContactAt ??= trace.saidAt;
  }
}

/**
 * When that node believes in the vote of this voter no more, by the notice; Infinity = there is none. T is longer than any lease_ttl. It is counted
 * from the last word where a look since the notice has shown that. Then either half is proof alone, the one if the voter's clock has not jumped,
 * the other if lease_ttl is what was last seen.
 */
export function noticeEndsAt(k: Keeper, { notice }: Link, name: string): number {
  if (notice?.to !== name || notice.givenAt === null) return Number.POSITIVE_INFINITY;
  const { givenAt, lastContactAt } = notice;
  // With sync in effect its server goes on for T, so the clock of the voter would be the only proof.
  if (k.registry?.syncNeeded !== 0) return givenAt + failoverTimeMs(k.settings);
  const byLastContact = Math.min(lastContactAt ?? givenAt, givenAt) + failoverTimeMs(k.settings);
  return Math.max(byLastContact, givenAt + leaseTtlOfMasterMs(k));
}
