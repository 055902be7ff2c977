/**
 * How long a holder believes in one vote, and what renews it: an answered command that has found no notice to this worker on that voter
 * (notice.ts). Each command restarts the voter's idle_session_timeout, so the voter never frees a vote before its holder has given it up.
 */
import type { Command, Heed } from '../model/effects.js';
import type { Keeper, Link, Vote } from '../model/state.js';
import { type CoreSettings, leaseMarginMs } from '../model/types.js';

/** The voter frees it after the time that was set with it, whatever the settings say by now. */
export function runsOutAt({ settings }: Keeper, vote: Vote): number {
  // The margin of a lease_ttl that was raised since may be more than all of that time.
  const leaseTtlMs = Math.min(vote.ttlMs, settings.leaseTtlMs);
  return vote.renewedAt + vote.ttlMs - leaseMarginMs({ leaseTtlMs });
}

/** How often whoever has given notice looks whether the master's worker is back. */
export function noticePollMs(settings: CoreSettings): number {
  return Math.min(250, leaseMarginMs(settings) / 2);
}

/**
 * Whether that command is to look for notices. It takes a statement more, which the many commands of an election and of a change do without;
 * and none is given on a node's own server. A notice that has stayed for two of its giver's looks is of a worker that hangs or is cut off, and is ended.
 */
export function heedOf(k: Keeper, link: Link, { kind }: Command): Heed {
  const { vote, underNoticeSince } = link;
  if (link === k.own || kind === 'release' || (vote === null && kind !== 'try-vote')) return 'no';
  if (underNoticeSince !== null)
    return k.now - underNoticeSince < 2 * noticePollMs(k.settings) ? 'ask' : 'end';
  const isJustRenewed = vote !== null && k.now - vote.renewedAt < leaseMarginMs(k.settings);
  return isJustRenewed && kind !== 'renew' ? 'no' : 'ask';
}

/** Takes in the answer to any command. `found` is missing where it has not looked for notices. */
export function ingestRenewal(k: Keeper, link: Link, sentAt: number, found?: boolean): void {
  const underNotice = link === k.own ? false : found;
  if (underNotice === undefined) return;
  link.underNoticeSince = underNotice ? (link.underNoticeSince ?? k.now) : null;
  const { vote } = link;
  if (vote === null || underNotice) return;
  vote.renewedAt = Math.max(vote.renewedAt, sentAt);
  // Where lease_ttl was lowered since, others wait no longer than that.
  vote.ttlMs = Math.min(vote.ttlMs, k.settings.leaseTtlMs);
}

/** The session that holds this vote has answered something that was asked since then: so long nobody else had it. */
export function wasHeldAt({ vote, lastAlive }: Link, at: number): boolean {
  return vote !== null && lastAlive >= at;
}
