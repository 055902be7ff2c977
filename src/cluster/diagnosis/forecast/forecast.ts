/** Predicts a failover from a poll of the cluster and its findings. A running master is treated as failed. Pure. */

import { pauseOf } from '../../../core/model/plan.js';
import type { Registry } from '../../../core/model/types.js';
import { failureText } from '../../connection/failure-text.js';
import { type ClusterPoll, masterOf, type NodePoll, unknownVoters } from '../../polls/cluster-poll.js';
import { lagBlockOf } from '../../polls/durability.js';
import { type Advice, type Finding, shortFix } from '../finding.js';
import { awaitedText } from './awaited.js';
import { type Election, electionAmong, lacksVotes } from './election.js';
import { neverPromoted } from './never-promoted.js';
import { type Obstacle, obstaclesOf } from './obstacles.js';
import type { Outage } from './outage.js';
import { outageOf } from './outage.js';
import type { Rank } from './ranks.js';
import { rankedNode, whyFirst } from './ranks.js';
import { verdictOf } from './verdict.js';
import { awaitsOperator, slowHostsFix, wayOutOf } from './way-out.js';

/** A reason why no node would be promoted. */
export interface Blocker {
  readonly code:
    | 'obstacle'
    | 'finding'
    | 'no-candidate'
    | 'paused'
    | 'no-majority'
    | 'missing-commits'
    | 'lagging'
    | 'stale'
    | 'maintenance';
  readonly text: string;
}

export interface Forecast extends Pick<Election, 'votes' | 'commits'> {
  readonly epoch: number;
  readonly master: string | null;
  /** The master answers and is writable. */
  readonly master_alive: boolean;
  /** The one answer of `health`, `explain`, `check`, the metrics and the dashboard. Null if it is unknown. */
  readonly can_fail_over: boolean | null;
  /** Why it is false or unknown. */
  readonly reason: string | null;
  /** It is also named if it would then refuse the clients. */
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
  readonly outage: Outage | null;
  /** The voters without a free connection, if `blockers` may exist only because they could not be polled. */
  readonly unknown: readonly string[];
  /** The node that would rank first if no node had an obstacle. */
  readonly firstWithoutObstacles: string | null;
}

export function forecastOf(
  cluster: ClusterPoll,
  found: readonly Obstacle[] = obstaclesOf(cluster),
  findings: readonly Finding[] = [],
): Forecast {
  const { registry } = cluster;
  const masterAlive = masterOf(cluster) !== null;
  const others = cluster.nodes.filter(({ voter }) => !(masterAlive && voter.name === registry.master));
  const lasting = found.filter(
    ({ node, lasting }) => lasting && others.some(({ voter }) => voter.name === node),
  );
  const isUsable = ({ voter }: NodePoll) => !lasting.some(({ node }) => node === voter.name);
  const election = electionAmong(cluster, others.filter(isUsable));
  const { votes, commits } = election;
  // What is still missing once the operator has removed every obstacle.
  const cleared = electionAmong(cluster, others);
  const obstacles = found.map((one) => ({
    ...one,
    blocks: lasting.includes(one) && isNeeded(registry, one.node, election, cleared),
  }));
  const blocking = obstacles.filter(({ blocks }) => blocks);
  // Report causes only. Votes and commits that are missing because of an obstacle return with its fix.
  const remaining = blockersOf(cluster, blocking.length === 0 ? election : cleared, masterAlive);
  const lagging = laggingOf(cluster, election.active[0]?.name, masterAlive);
  const stale = lacksVotes(election) || !commits.satisfied ? null : election.stale;
  const polled = [
    ...blocking.map(({ text }): Blocker => ({ code: 'obstacle', text })),
    ...remaining,
    ...(lagging === null ? [] : [{ code: 'lagging', text: lagging.text } as const]),
    ...(stale === null ? [] : [{ code: 'stale', text: stale.text } as const]),
  ];
  const verdict = verdictOf(
    cluster,
    others.filter(isUsable),
    election.active,
    polled.length > 0 ? [] : findings,
  );
  const active = election.active.filter(({ name }) => !verdict.unfit.has(name));
  const [first] = active;
  const blockers = [
    ...polled,
    ...verdict.blocking.map(({ sentence }): Blocker => ({ code: 'finding', text: sentence })),
  ];
  const unpolled = unknownVoters(cluster);
  const mayHaveVotes = votes.reachable + unpolled.length >= votes.needed;
  const unknown = mayHaveVotes && blockers.length > 0 && blockers.every(isOfAbsence) ? unpolled : [];
  // Only a new master proves that nothing else is in the way.
  const pending = masterAlive || blockers.length > 0 ? [] : ['no master is in sight yet'];
  const doubts = unknown.length > 0 ? [noSessionText(cluster, unknown)] : [...pending, ...verdict.doubts];
  const waitsForLost = !masterAlive && (lacksVotes(cleared) || !cleared.commits.satisfied);
  // Slow servers look lost, and no estimate of the outage holds for them.
  const lacksCpu = findings.some(({ code }) => code === 'lacks-cpu');
  const waysOut = [
    lacksCpu && waitsForLost ? slowHostsFix : [],
    ...blocking.map(({ fix }) => fix),
    ...new Set(verdict.blocking.flatMap((one) => shortFix(one) ?? [])),
    wayOutOf(cluster, cleared.active[0]?.name, waitsForLost) ?? [],
    lagging?.fix ?? [],
    stale?.fix ?? [],
  ].flat();
  return {
    epoch: registry.epoch,
    master: registry.master,
    master_alive: masterAlive,
    can_fail_over: doubts.length > 0 ? null : blockers.length === 0,
    reason:
      doubts.length > 0
        ? `whether a failover would succeed is unknown: ${doubts.join('; ')}`
        : blockers.map(({ text }) => text).join('; ') || null,
    would_promote:
      polled.length === 0 && verdict.blocking.every(({ failover }) => failover === 'clients')
        ? (first?.name ?? null)
        : null,
    why: whyFirst(active, registry),
    places: others
      .filter((node) => node.voter.kind === 'node')
      .map((node) => rankedNode(cluster, node, active, lasting))
      .map((rank) => ({ ...rank, reason: verdict.unfit.get(rank.name) ?? rank.reason }))
      .sort((a, b) => (a.place ?? 1000) - (b.place ?? 1000)),
    blockers,
    way_out: waysOut.length === 0 ? null : waysOut.join('\n'),
    obstacles,
    lagging,
    stale,
    votes,
    commits,
    outage: first === undefined || lacksCpu ? null : outageOf(cluster, first, active.length),
    unknown,
    firstWithoutObstacles: cleared.active[0]?.name ?? null,
  };
}

function isOfAbsence({ code }: Blocker): boolean {
  return code === 'no-candidate' || code === 'no-majority' || code === 'missing-commits';
}

function noSessionText({ nodes }: ClusterPoll, names: readonly string[]): string {
  const errors = nodes.flatMap(({ voter, poll }) =>
    poll.kind === 'silent' && names.includes(voter.name) ? failureText(poll.failure) : [],
  );
  return `got no session on ${names.join(', ')} (${[...new Set(errors)].join('; ')})`;
}

function laggingOf(
  cluster: ClusterPoll,
  first: string | undefined,
  masterAlive: boolean,
): Forecast['lagging'] {
  const text = first === undefined ? null : lagBlockOf(cluster, first);
  if (text === null) return null;
  const fix = masterAlive
    ? 'let a standby catch up, or raise pg_keeper.max_failover_lag with pgkeeper set'
    : `bring back ${cluster.registry.master}, or give up the WAL that only it has: pgkeeper failover ${first}`;
  return { text, fix };
}

/** Whether `election` lacks something that `node` would bring: a vote, acknowledged commits, a candidate. */
function isNeeded(registry: Registry, node: string, election: Election, cleared: Election): boolean {
  return (
    (lacksVotes(election) && registry.voters.some(({ name }) => name === node)) ||
    (!election.commits.satisfied && election.commits.awaited.includes(node)) ||
    (election.active.length === 0 && cleared.active.some(({ name }) => name === node))
  );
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
  if (lacksVotes(election)) {
    const left = awaitsOperator(cluster);
    const why = left === null ? '' : `, because ${left} cannot tell a lost host from a failed network`;
    add(
      'no-majority',
      `no majority: ${votes.reachable} of ${votes.voters} voters ${masterAlive ? 'would be left' : 'available'}, ${votes.needed} needed${why}`,
    );
  }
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
