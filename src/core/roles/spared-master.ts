/**
 * A master whose lease has lapsed while its server has a permit (I37). It sets no commit hold and changes nothing.
 * It collects votes, and resumes in its epoch if they show that nobody was elected meanwhile.
 */
import { claimUnderHold, enterReclaim, failClaim } from '../election/election-round.js';
import { newLapsedMaster } from '../election/new-master.js';
import { hasLaterTimeline, wouldShowLaterEpoch } from '../election/overtaken.js';
import { hasLease, heldLinks, heldVoters, neededVotes, noteLapse } from '../lease/lease.js';
import { isOutvoted } from '../lease/outvoted.js';
import { sampleEveryMs } from '../lease/permit.js';
import { linkOf, observe, seenSince, votersOf } from '../links/links.js';
import { note, type Turn, wake } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, type Voter } from '../model/types.js';

/** For a worker that finds a permit on its server, after its own start or with a new session. */
export function enterSpared(k: Keeper): void {
  k.leads = false;
  k.role = { ...newLapsedMaster(k), usesPermit: true };
}

/** Call it while the permit is valid, from the lapse until the master has resumed. It may change the role. */
export function decideSpared(k: Keeper, turn: Turn, m: Master): void {
  if (m.lapsedAt === null) {
    m.lapsedAt = k.now;
    k.leads = false;
    noteLapse(k, turn, 'staying master while the standbys confirm its WAL, and asking for the votes again');
  }
  m.usesPermit = true;
  wake(k, turn, k.now + sampleEveryMs(k));
  if (!hasLease(k)) return;
  // Until the last grant, another node may have had a majority.
  const since = Math.max(m.lapsedAt, ...heldLinks(k).map(({ vote }) => vote?.grantedAt ?? k.now));
  const awaited = heldLinks(k).filter((link) => !seenSince(link, since));
  for (const link of awaited) observe(k, turn, link, 0);
  const unchanged = heldVoters(k).filter((voter) => showsNoElection(k, voter, since));
  if (unchanged.length >= neededVotes(k)) return resume(k, turn, m);
  if (awaited.length > 0) return;
  for (const { voter, observation } of heldLinks(k))
    if (observation !== null && isOutvoted(k, observation))
      note(k, turn, 'outvoted', { voter, ballot: observation.ballot });
  claimUnderHold(k, turn, k.now);
}

function voteCounts(k: Keeper): { readonly held: number; readonly voters: number } {
  return { held: heldVoters(k).length, voters: votersOf(k).length };
}

function showsNoElection(k: Keeper, voter: Voter, since: number): boolean {
  const link = linkOf(k, voter.name);
  if (!link?.observation || !seenSince(link, since) || isOutvoted(k, link.observation)) return false;
  return (
    wouldShowLaterEpoch(k, voter) && (voter.kind === 'witness' || !hasLaterTimeline(k, link.observation))
  );
}

function resume(k: Keeper, turn: Turn, m: Master): void {
  note(k, turn, 'lease-kept', { ...voteCounts(k), epoch: k.registry?.epoch ?? 0 });
  m.lapsedAt = null;
  m.usesPermit = false;
  k.leads = true;
  // The members get T again, because they have just restarted, or nobody has watched them.
  for (const name of k.registry?.syncMembers ?? []) m.streamingAt.set(name, k.now);
}

/** The permit is gone. The master claims for what is left of T since its last renewal, as without a permit. */
export function endSparing(k: Keeper, turn: Turn, m: Master): void {
  const { registry, settings } = k;
  if (registry?.master !== settings.name)
    return failClaim(k, turn, `${registry?.master ?? 'nobody'} is master of epoch ${registry?.epoch}`);
  if (k.now < m.leaseUntil - settings.leaseTtlMs + failoverTimeMs(settings))
    return enterReclaim(k, turn, m.leaseUntil);
  failClaim(k, turn, 'it did not get a majority of the votes before its permit ended');
}
