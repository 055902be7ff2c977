/** Whether an election that the poll allows would still succeed with the faults that the findings show. Pure. */

import { type Candidate, standbysKeepingUp } from '../../../core/history/ranking.js';
import { type Ability, abilityOf, isProven } from '../../../text/failover-effect.js';
import { answered, type ClusterPoll, masterOf, type NodePoll, nodeOf } from '../../polls/cluster-poll.js';
import type { Finding } from '../finding.js';
import { electionAmong, lacksVotes } from './election.js';

export interface Verdict {
  /** The proven faults, if no failover would work with them. */
  readonly blocking: readonly Finding[];
  /** Why it is unknown whether one would. */
  readonly doubts: readonly string[];
  /** The candidates that would not be promoted, each with the reason. */
  readonly unfit: ReadonlyMap<string, string>;
}

/** `voters` would take part in the election, and `candidates` are its ranking. */
export function verdictOf(
  cluster: ClusterPoll,
  voters: readonly NodePoll[],
  candidates: readonly Candidate[],
  findings: readonly Finding[],
): Verdict {
  const present = voters.filter((one) => answered(one) !== null);
  const isPresent = (name: string | null): boolean =>
    name === null || present.some(({ voter }) => voter.name === name);
  const faults = findings.filter(
    ({ failover, node, peers }) =>
      abilityOf(failover) !== undefined && isPresent(node) && (peers?.some(isPresent) ?? true),
  );
  if (faults.length === 0) return { blocking: [], doubts: [], unfit: new Map() };
  const names = candidates.map(({ name }) => name);
  const proven = faults.filter(({ failover }) => isProven(failover));
  const { outcomes, unfit } = electionWith(cluster, present, names, proven);
  if (!outcomes.includes(true)) return { blocking: proven, doubts: [], unfit };
  const isCertain = !outcomes.includes(false);
  if (isCertain && !electionWith(cluster, present, names, faults).outcomes.includes(false))
    return { blocking: [], doubts: [], unfit };
  const chance = isCertain ? [] : ['it depends on which standby gets the last WAL'];
  return { blocking: [], doubts: [...chance, ...faults.map(({ sentence }) => sentence)], unfit };
}

/**
 * Any standby that keeps up may get the master's last bytes. It then wins, or the winner has to stream them from it.
 * `outcomes` says for each of them whether clients could write afterwards.
 */
function electionWith(
  cluster: ClusterPoll,
  voters: readonly NodePoll[],
  candidates: readonly string[],
  faults: readonly Finding[],
): Pick<Verdict, 'unfit'> & { readonly outcomes: readonly boolean[] } {
  const faultOf = (name: string, ability: Ability, peer = name): Finding | undefined =>
    faults.find(
      ({ node, failover, peers }) =>
        (node ?? name) === name &&
        abilityOf(failover) === ability &&
        (peers?.includes(peer) ?? (peer === name || nodeOf(cluster, peer)?.voter.kind === 'node')),
    );
  const canFollow = (name: string, upstream: string): boolean =>
    name === upstream ||
    !(
      faultOf(name, 'election') ||
      faultOf(name, 'following', upstream) ||
      faultOf(upstream, 'upstream', name)
    );
  const whyUnfit = (name: string): string | undefined => {
    const own = faultOf(name, 'election') ?? faultOf(name, 'promotion');
    if (own !== undefined) return own.text;
    const missing = voters.filter(({ voter }) => !canFollow(voter.name, name));
    const election = electionAmong(
      cluster,
      voters.filter((one) => !missing.includes(one)),
    );
    return lacksVotes(election) || !election.commits.satisfied
      ? `needs ${missing.map(({ voter }) => voter.name).join(', ')}, which could not follow it`
      : undefined;
  };
  const unfit = new Map<string, string>();
  for (const name of candidates) {
    const why = whyUnfit(name);
    if (why !== undefined) unfit.set(name, why);
  }
  const fit = candidates.filter((name) => !unfit.has(name));
  const isBlocked = faults.some(({ failover }) => abilityOf(failover) === 'failover');
  const works = (ahead: string): boolean => {
    const winner = fit.includes(ahead) ? ahead : fit.find((name) => canFollow(name, ahead));
    return !isBlocked && winner !== undefined && faultOf(winner, 'clients') === undefined;
  };
  const master = masterOf(cluster);
  const keepingUp = master === null ? [] : standbysKeepingUp(master.observation);
  const mayBeAhead = voters.map(({ voter }) => voter.name).filter((name) => keepingUp.includes(name));
  return { unfit, outcomes: (mayBeAhead.length > 0 ? mayBeAhead : fit.slice(0, 1)).map(works) };
}
