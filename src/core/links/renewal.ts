/**
 * How long a holder trusts a vote, and what renews it: an answered command that found no notice to this
 * worker on that voter (lease/notice.ts). Each command restarts the voter's idle_session_timeout, so the
 * voter never frees a vote before its holder has given it up.
 */
import type { Command, NoticeCheck } from '../model/effects.js';
import type { Keeper, Link, Vote } from '../model/state.js';
import { type CoreSettings, leaseMarginMs } from '../model/types.js';

/** The voter applies the lease_ttl that was set with the vote, even if the setting has changed since. */
export function voteExpiresAt({ settings }: Keeper, vote: Vote): number {
  // If lease_ttl has been raised since, its margin could exceed the vote's whole lifetime.
  const leaseTtlMs = Math.min(vote.ttlMs, settings.leaseTtlMs);
  return vote.renewedAt + vote.ttlMs - leaseMarginMs({ leaseTtlMs });
}

/** How often a worker that has given notice polls to see whether the master's worker is back. */
export function noticePollMs(settings: CoreSettings): number {
  return Math.min(250, leaseMarginMs(settings) / 2);
}

/**
 * Whether that command should check for notices. The check costs an extra statement, so the rapid commands of
 * an election or a sync change skip it. The local server never carries a notice to its own node. A notice
 * that outlasts two of its holder's polls belongs to a hung or cut-off worker, whose session is terminated.
 */
export function noticeCheckFor(k: Keeper, link: Link, { kind }: Command): NoticeCheck {
  const { vote, underNoticeSince } = link;
  if (link === k.own || kind === 'release' || (vote === null && kind !== 'try-vote')) return 'no';
  if (underNoticeSince !== null)
    return k.now - underNoticeSince < 2 * noticePollMs(k.settings) ? 'ask' : 'end';
  const isJustRenewed = vote !== null && k.now - vote.renewedAt < leaseMarginMs(k.settings);
  return isJustRenewed && kind !== 'renew' ? 'no' : 'ask';
}

/** Handles the answer to any command. `found` is missing if the command did not check for notices. */
export function ingestRenewal(k: Keeper, link: Link, sentAt: number, found?: boolean): void {
  const underNotice = link === k.own ? false : found;
  if (underNotice === undefined) return;
  link.underNoticeSince = underNotice ? (link.underNoticeSince ?? k.now) : null;
  const { vote } = link;
  if (vote === null || underNotice) return;
  vote.renewedAt = Math.max(vote.renewedAt, sentAt);
  // If lease_ttl has been lowered since, other nodes wait only for the lower value.
  vote.ttlMs = Math.min(vote.ttlMs, k.settings.leaseTtlMs);
}

/**
 * Whether the session that holds this vote answered a command sent at or after `at`. If so, no other worker
 * had taken the vote by then.
 */
export function wasHeldAt({ vote, lastAlive }: Link, at: number): boolean {
  return vote !== null && lastAlive >= at;
}
