/**
 * Predicts an election by applying the core's ranking and commit rule to a poll of the cluster. A running
 * master is treated as failed. Pure.
 */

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
import { neededOf } from '../../../core/lease/lease.js';
import { pauseOf } from '../../../core/model/plan.js';
import type { Observation, Registry } from '../../../core/model/types.js';
import {
  answered,
  answerOf,
  type ClusterPoll,
  masterOf,
  type NodePoll,
  type SyncMode,
  syncOf,
  unknownVoters,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import { durabilityOf, lagBlockOf, syncModeOf } from '../../polls/durability.js';
import { quorumOf } from '../../polls/quorum.js';
import type { Advice } from '../finding.js';
import { awaitedOf, awaitedText } from './awaited.js';
import { neverPromoted } from './never-promoted.js';
import { type Obstacle, obstaclesOf } from './obstacles.js';
import type { Outage } from './outage.js';
import { outageOf } from './outage.js';
import type { Rank } from './ranks.js';
import { isVoter, rankedNode, whyFirst } from './ranks.js';
import { staleBlockOf } from './stale-candidate.js';
import { wayOutOf } from './way-out.js';

/** A reason why no node would be promoted. */
export interface Blocker {
  readonly code:
    | 'obstacle'
    | 'no-candidate'
    | 'paused'
    | 'no-majority'
    | 'missing-commits'
    | 'lagging'
    | 'stale'
    | 'maintenance';
  readonly text: string;
}

export interface Forecast {
  readonly epoch: number;
  readonly master: string | null;
  /** The master answers and is writable. */
  readonly master_alive: boolean;
  readonly would_promote: string | null;
  readonly why: string;
  readonly places: readonly Rank[];
  readonly blockers: readonly Blocker[];
  /** How to unblock the failover, one step per line. Null if waiting is enough. */
  readonly way_out: string | null;
  /** `blocks`: the election needs that node, and `blockers` has the text. */
  readonly obstacles: readonly (Obstacle & { readonly blocks: boolean })[];
  /** Set if max_failover_lag rules out every candidate. `blockers` and `way_out` have the texts too. */
  readonly lagging: Advice | null;
  /** The same if stale data are all that blocks the election. */
  readonly stale: Advice | null;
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
  readonly outage: Outage | null;
  /** The voters without a free connection, if `blockers` may exist only because they could not be polled. */
  readonly unknown: readonly string[];
  /** The node that would rank first if no node had an obstacle. */
  readonly firstWithoutObstacles: string | null;
}

export function forecastOf(
  cluster: ClusterPoll,
  found: readonly Obstacle[] = obstaclesOf(cluster),
): Forecast {
  const { registry } = cluster;
  const masterAlive = masterOf(cluster) !== null;
  const others = cluster.nodes.filter(({ voter }) => !(masterAlive && voter.name === registry.master));
  const lasting = found.filter(
    ({ node, lasting }) => lasting && others.some(({ voter }) => voter.name === node),
  );
  const isUsable = ({ voter }: NodePoll) => !lasting.some(({ node }) => node === voter.name);
  const election = electionAmong(cluster, others.filter(isUsable));
  const { active, votes, commits } = election;
  const [first] = active;
  // What is still missing once the operator has removed every obstacle.
  const cleared = electionAmong(cluster, others);
  const obstacles = found.map((one) => ({
    ...one,
    blocks: lasting.includes(one) && isNeeded(registry, one.node, election, cleared),
  }));
  const blocking = obstacles.filter(({ blocks }) => blocks);
  // Report causes only. Votes and commits that are missing because of an obstacle return with its fix.
  const remaining = blockersOf(cluster, blocking.length === 0 ? election : cleared, masterAlive);
  const lagging = laggingOf(cluster, first?.name, masterAlive);
  const stale = lacksVotes(election) || !commits.satisfied ? null : election.stale;
  const blockers = [
    ...blocking.map(({ text }): Blocker => ({ code: 'obstacle', text })),
    ...remaining,
    ...(lagging === null ? [] : [{ code: 'lagging', text: lagging.text } as const]),
    ...(stale === null ? [] : [{ code: 'stale', text: stale.text } as const]),
  ];
  const unpolled = unknownVoters(cluster);
  const mayHaveVotes = votes.reachable + unpolled.length >= votes.needed;
  const unknown = mayHaveVotes && blockers.length > 0 && blockers.every(isOfAbsence) ? unpolled : [];
  const waitsForLost = !masterAlive && (lacksVotes(cleared) || !cleared.commits.satisfied);
  const waysOut = [
    ...blocking.map(({ fix }) => fix),
    wayOutOf(cluster, cleared.active[0]?.name, waitsForLost) ?? [],
    lagging?.fix ?? [],
    stale?.fix ?? [],
  ].flat();
  return {
    epoch: registry.epoch,
    master: registry.master,
    master_alive: masterAlive,
    would_promote: blockers.length === 0 ? (first?.name ?? null) : null,
    why: whyFirst(active, registry),
    places: others
      .filter((node) => node.voter.kind === 'node')
      .map((node) => rankedNode(cluster, node, active, lasting))
      .sort((a, b) => (a.place ?? 1000) - (b.place ?? 1000)),
    blockers,
    way_out: waysOut.length === 0 ? null : waysOut.join('\n'),
    obstacles,
    lagging,
    stale,
    votes,
    commits,
    outage: first === undefined ? null : outageOf(cluster, first, active.length),
    unknown,
    firstWithoutObstacles: cleared.active[0]?.name ?? null,
  };
}

function isOfAbsence({ code }: Blocker): boolean {
  return code === 'no-candidate' || code === 'no-majority' || code === 'missing-commits';
}

export function unknownText({ unknown }: Pick<Forecast, 'unknown'>): string {
  return `whether a failover would succeed is unknown: got no session on ${unknown.join(', ')}`;
}

function laggingOf(
  cluster: ClusterPoll,
  first: string | undefined,
  masterAlive: boolean,
): Forecast['lagging'] {
  const text = first === undefined ? null : lagBlockOf(cluster, first);
  if (text === null) return null;
  const fix = masterAlive
    ? 'let a standby catch up, or raise pg_keeper.max_failover_lag'
    : `bring back ${cluster.registry.master}, or give up the WAL that only it has: pgkeeper failover ${first}`;
  return { text, fix };
}

interface Election extends Pick<Forecast, 'votes' | 'commits' | 'stale'> {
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
function electionAmong(cluster: ClusterPoll, nodes: readonly NodePoll[]): Election {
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
      needed: neededOf(registry, quorumOf(cluster, active[0]?.name ?? null)),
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

function lacksVotes({ votes }: Election): boolean {
  return votes.reachable < votes.needed;
}

/** Whether `election` lacks something that `node` would bring: a vote, acknowledged commits, a candidate. */
function isNeeded(registry: Registry, node: string, election: Election, cleared: Election): boolean {
  return (
    (lacksVotes(election) && registry.voters.some(({ name }) => name === node)) ||
    (!election.commits.satisfied && election.commits.awaited.includes(node)) ||
    (election.active.length === 0 && cleared.active.some(({ name }) => name === node))
  );
}

function candidateFor(registry: Registry, node: NodePoll): Candidate | null {
  const poll = answered(node);
  return poll === null || !isVoter(registry, node)
    ? null
    : candidateOf(node.voter, poll.observation, registry);
}

function blockersOf(cluster: ClusterPoll, election: Election, masterAlive: boolean): readonly Blocker[] {
  const { active, votes } = election;
  const { satisfied, must_be_present: need, present, awaited } = election.commits;
  const { registry } = cluster;
  const blockers: Blocker[] = [];
  const add = (code: Blocker['code'], text: string): number => blockers.push({ code, text });
  if (active.length === 0) add('no-candidate', neverPromoted(cluster)?.text ?? 'no node may be promoted');
  if (pauseOf(registry) !== null)
    add('paused', 'the cluster is paused: no node is promoted until pgkeeper resume');
  if (lacksVotes(election))
    add(
      'no-majority',
      `no majority: ${votes.reachable} of ${votes.voters} voters ${masterAlive ? 'would be left' : 'available'}, ${votes.needed} needed`,
    );
  if (!satisfied) {
    // Nothing waits while there is a master.
    const whom = awaitedText(registry, need - present, awaited);
    const waits = `${masterAlive ? 'it would wait' : 'waits'} for ${whom}`;
    add(
      'missing-commits',
      registry.syncNeeded === 0
        ? `synchronous replication is degraded: only ${registry.master} has every acknowledged commit; ${waits}`
        : `acknowledged commits could be missing: ${waits}`,
    );
  }
  return blockers;
}
