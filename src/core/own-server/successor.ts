/** Whether the other voters could replace this master. Its worker asks that before it stops its server. */

import { objectionTo, restriction } from '../history/ranking.js';
import { neededVotes } from '../lease/lease.js';
import { linkOf, ownLink, votersOf } from '../links/links.js';
import { isPaused } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import type { Observation, Registry, Voter } from '../model/types.js';

export interface PolledVoter {
  readonly voter: Voter;
  readonly observation: Observation;
}

/** The other voters that answer, each with its last poll. */
export function otherVoters(k: Keeper): readonly PolledVoter[] {
  return votersOf(k).flatMap((voter) => {
    const link = linkOf(k, voter.name);
    const observation = link?.session === 'open' && link !== ownLink(k) ? link.observation : null;
    return observation === null ? [] : [{ voter, observation }];
  });
}

/** True if `others` are a majority without this node, have every acknowledged commit, and include a candidate. */
export function hasSuccessor(k: Keeper, registry: Registry, others = otherVoters(k)): boolean {
  return (
    others.length >= neededVotes(k) &&
    restriction(registry, new Set(others.map(({ voter }) => voter.name)), false).satisfied &&
    others.some(({ voter, observation }) => objectionTo(voter, observation, registry) === null)
  );
}

/** True if a successor exists, and a standby has the WAL that the last poll of the local server showed. */
export function isReplaceable(k: Keeper): boolean {
  const { observation: ours } = ownLink(k);
  if (k.registry === null || ours === null || isPaused(k) || !hasSuccessor(k, k.registry)) return false;
  return otherVoters(k).some(
    ({ voter, observation }) => voter.kind === 'node' && observation.received >= ours.received,
  );
}
