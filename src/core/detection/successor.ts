/**
 * Whether this standby could replace the master now. It is a forecast, and no election reads it. It only decides
 * whether a master that still commits may be ended (I37).
 */
import { objectionTo, restriction } from '../history/ranking.js';
import { neededVotes } from '../lease/lease.js';
import { isSurvivorPair } from '../lease/two-nodes.js';
import { hasStoredState } from '../lease/witness.js';
import { linkOf, seenSince, votersOf } from '../links/links.js';
import { forbidsPromotion } from '../model/plan.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, type Voter } from '../model/types.js';

/** The voters on which an election without the master could count, this node included. */
function usableVoters(k: Keeper): readonly Voter[] {
  const since = k.now - failoverTimeMs(k.settings) / 2;
  return votersOf(k).filter((voter) => {
    const link = linkOf(k, voter.name);
    if (voter.name === k.registry?.master || k.unfitVoters.includes(voter.name)) return false;
    if (!link?.observation || !seenSince(link, since) || !hasStoredState(k, voter)) return false;
    return voter.kind === 'witness' || (link.observation.inRecovery && link.observation.diverged !== true);
  });
}

export function couldTakeOver(k: Keeper): boolean {
  const { registry, settings } = k;
  const { observation } = k.own;
  if (registry === null || !observation?.inRecovery) return false;
  const voters = usableVoters(k);
  const self = voters.find(({ name }) => name === settings.name);
  return (
    self !== undefined &&
    voters.length >= neededVotes(k) &&
    objectionTo(self, observation, registry) === null &&
    !forbidsPromotion(registry, self.name, observation) &&
    restriction(registry, new Set(voters.map(({ name }) => name)), false).satisfied
  );
}

/**
 * True if the master's streams must not keep this node from an election: for T its address has accepted no
 * connection, and a majority has not heard its worker. Its permit would otherwise last for ever, and so would the
 * keepalive messages that it sends once it is fenced. The kernel of a starved master still accepts connections.
 */
export function ignoresStreams(k: Keeper, master: Link | undefined): boolean {
  const since = k.now - failoverTimeMs(k.settings);
  if ((master?.unacceptedSince ?? k.now) > since || isSurvivorPair(k)) return false;
  // With sync off, new WAL shows a master that nothing has stopped, and that an election would not stop either.
  if (k.registry?.syncNeeded === 0 && (k.walProgress?.at ?? k.now) > since) return false;
  const unheard = usableVoters(k).filter(({ name }) => (linkOf(k, name)?.masterWorkerAt ?? k.now) <= since);
  return unheard.length >= neededVotes(k) && couldTakeOver(k);
}
