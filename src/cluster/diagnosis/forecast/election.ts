/** Applies the core's ranking and commit rule to some nodes of a poll. Pure. */

import { preferredOf } from '../../../core/election/candidacy.js';
import { showsLostWal } from '../../../core/election/lost-wal.js';
import {
  type Candidate,
  candidateOf,
  compareWal,
  rank,
  restriction,
  standbysKeepingUp,
} from '../../../core/history/ranking.js';
import type { Observation, Registry } from '../../../core/model/types.js';
import {
  answered,
  answerOf,
  type ClusterPoll,
  masterOf,
  type NodePoll,
  type SyncMode,
  syncOf,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import { durabilityOf, lagBlockOf, syncModeOf } from '../../polls/durability.js';
import { votesToElect } from '../../polls/quorum.js';
import type { Advice } from '../finding.js';
import { awaitedOf } from './awaited.js';
import { isVoter } from './ranks.js';
import { staleBlockOf } from './stale-candidate.js';

export interface Election {
  readonly votes: { readonly voters: number; readonly needed: number; readonly reachable: number };
  readonly commits: {
    readonly members: readonly string[];
    readonly needed: number;
    readonly must_be_present: number;
    readonly present: number;
    /** No acknowledged commit can be missing. */
    readonly satisfied: boolean;
    readonly awaited: readonly string[];
    readonly sync: SyncMode;
    readonly sync_mode: 'auto' | 'strict';
    /** That of the best candidate; null = off. */
    readonly max_failover_lag_bytes: number | null;
  };
  /** Set if stale data keep the best candidate from being promoted. */
  readonly stale: Advice | null;
  /** The candidates whose worker runs, best first. */
  readonly active: readonly Candidate[];
}

/** False for a former master that was restored from a backup. */
function hasAllItsWal(former: Observation, nodes: readonly NodePoll[]): boolean {
  const others = nodes.flatMap((node) => answered(node)?.observation ?? []);
  return former.diverged !== true && !others.some((other) => showsLostWal(former, other));
}

/** Which of the standbys that keep up has the last bytes is chance, so a forecast treats them as equal. */
function withEqualWal(cluster: ClusterPoll, candidates: readonly Candidate[]): readonly Candidate[] {
  const master = masterOf(cluster);
  const names = master === null ? [] : standbysKeepingUp(master.observation);
  const [best] = candidates.filter(({ name }) => names.includes(name)).sort((a, b) => compareWal(b, a));
  return candidates.map((one) =>
    best !== undefined && names.includes(one.name) ? { ...one, received: best.received } : one,
  );
}

/** An election in which only `nodes` take part. */
export function electionAmong(cluster: ClusterPoll, nodes: readonly NodePoll[]): Election {
  const { registry } = cluster;
  const counted = nodes.filter((node) => isCounted(node) && isVoter(registry, node));
  const ranking = rank(
    withEqualWal(
      cluster,
      nodes.flatMap((node) => candidateFor(registry, node) ?? []),
    ),
    preferredOf(registry),
  );
  const working = ranking.filter((candidate) => workerStateOf(cluster, candidate.name) !== null);
  // If max_failover_lag rules out every candidate, the ranking still shows the operator whom to promote.
  const withinLimit = working.filter(({ name }) => lagBlockOf(cluster, name) === null);
  const active = withinLimit.length > 0 ? withinLimit : working;
  const presentNodes = new Set(
    counted.filter(({ voter }) => voter.kind === 'node').map(({ voter }) => voter.name),
  );
  const former = answerOf({ nodes }, registry.master)?.observation;
  const verdict = restriction(
    registry,
    presentNodes,
    former?.registry?.epoch === registry.epoch && former.readToEnd && hasAllItsWal(former, nodes),
  );
  return {
    active,
    stale: staleBlockOf(cluster, counted, active[0]?.name ?? ''),
    votes: {
      voters: registry.voters.length,
      needed: votesToElect(cluster, active[0]?.name ?? null),
      reachable: counted.length,
    },
    commits: {
      members: registry.syncMembers,
      needed: registry.syncNeeded,
      must_be_present: verdict.need,
      present: verdict.have,
      satisfied: verdict.satisfied,
      awaited: awaitedOf(registry, verdict, presentNodes),
      sync: syncOf(registry),
      sync_mode: syncModeOf(cluster),
      max_failover_lag_bytes: durabilityOf(cluster, active[0]?.name ?? '')?.maxFailoverLagBytes ?? null,
    },
  };
}

/** An election counts no voter that has no cluster state, or whose WAL cannot be compared with that of others. */
function isCounted(node: NodePoll): boolean {
  const observation = answered(node)?.observation;
  return observation?.registry != null && observation.diverged !== true;
}

export function lacksVotes({ votes }: Election): boolean {
  return votes.reachable < votes.needed;
}

function candidateFor(registry: Registry, node: NodePoll): Candidate | null {
  const poll = answered(node);
  return poll === null || !isVoter(registry, node)
    ? null
    : candidateOf(node.voter, poll.observation, registry);
}
