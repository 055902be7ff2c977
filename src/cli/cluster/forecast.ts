/**
 * Predicts an election by applying the core's ranking and commit rule to a poll of the cluster. A running
 * master is treated as failed. Pure.
 */

import { showsLostWal } from '../../core/election/lost-wal.js';
import { formatLsn } from '../../core/formats/lsn.js';
import {
  type Candidate,
  candidateOf,
  compareWal,
  objectionTo,
  rank,
  restriction,
} from '../../core/history/ranking.js';
import { neededOf } from '../../core/lease/lease.js';
import { pauseOf } from '../../core/model/plan.js';
import type { Observation, Registry } from '../../core/model/types.js';
import type { Settings } from '../../settings/settings.js';
import { formatDuration } from '../../text/duration.js';
import { failureText } from '../connection/failure-text.js';
import { formatBytes } from '../terminal/output.js';
import { awaitedOf, awaitedText } from './awaited.js';
import {
  answered,
  type ClusterPoll,
  type NodePoll,
  type SyncMode,
  settingsOfNode,
  strangerText,
  syncOf,
  workerStateOf,
} from './cluster-poll.js';
import { durabilityOf, lagBlockOf, strictWithoutSync, syncModeOf } from './durability.js';
import { heldCommitsOf } from './held-commits.js';
import { hostFindings } from './host-findings.js';
import { missingCommitsText } from './missing-commits.js';
import { neverPromoted } from './never-promoted.js';
import { isOfReplay, type Obstacle, obstaclesOf, obstacleText } from './obstacles.js';
import { quorumOf, twoNodesText } from './quorum.js';
import { wayOutOf } from './way-out.js';

export interface Place {
  readonly name: string;
  /** 1 for the best candidate. Null for a node that is not a candidate. */
  readonly place: number | null;
  readonly reason: string;
}

export interface Outage {
  /** PostgreSQL crashes, and its host stays up. */
  readonly crash_ms: number;
  /** The host is down, hung or partitioned. */
  readonly silence_ms: number;
  readonly failover_time_ms: number;
  readonly fast_failover: boolean;
  /** Why a crash is detected only by the timeout. Null with fast failover. */
  readonly slow_because: string | null;
  /** The most time that fencing_command can add. */
  readonly fencing_command_ms: number;
  /** The WAL that the best candidate has received but not replayed. */
  readonly replay_bytes: number;
}

export interface Forecast {
  readonly epoch: number;
  readonly master: string | null;
  /** The master answers and is writable. */
  readonly master_alive: boolean;
  readonly would_promote: string | null;
  readonly why: string;
  readonly places: readonly Place[];
  readonly blocked_by: readonly string[];
  /** How to unblock the failover, one step per line. Null if waiting is enough. */
  readonly way_out: string | null;
  /** `blocks`: the election needs that node, and `blocked_by` has the text. */
  readonly obstacles: readonly (Obstacle & { readonly blocks: boolean })[];
  /** Set if max_failover_lag rules out every candidate. `blocked_by` and `way_out` have the texts too. */
  readonly lagging: { readonly text: string; readonly mend: string } | null;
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
  /** Other facts that the operator should know. */
  readonly warnings: readonly string[];
}

export const pausedText = 'the cluster is paused: no node is promoted until pgkeeper resume';

/** How long each candidate waits for a better-ranked one, as in core/election. */
const rankDelayMs = 250;
/** The timeout of one round of voting, as in core/election. */
const voteBoundMs = 400;
/**
 * The time to re-point the standbys, promote, and store the epoch on a majority, on an idle cluster, with a
 * margin.
 */
const promotionMs = 500;

export function forecastOf(cluster: ClusterPoll): Forecast {
  const { registry } = cluster;
  const masterNode = cluster.nodes.find((node) => node.voter.name === registry.master);
  const masterAlive = answered(masterNode)?.observation.inRecovery === false;
  const others = cluster.nodes.filter((node) => !(masterAlive && node === masterNode));
  const found = obstaclesOf(cluster);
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
  const remaining = blockedBy(cluster, blocking.length === 0 ? election : cleared, masterAlive);
  const lagging = laggingOf(cluster, first?.name, masterAlive);
  const blocked = [...blocking.map(({ text }) => text), ...remaining, ...(lagging ? [lagging.text] : [])];
  const waitsForLost = !masterAlive && (lacksVotes(cleared) || !cleared.commits.satisfied);
  const waysOut = [
    ...blocking.map(({ mend }) => mend),
    wayOutOf(cluster, cleared.active[0]?.name, waitsForLost) ?? [],
    lagging?.mend ?? [],
  ].flat();
  return {
    epoch: registry.epoch,
    master: registry.master,
    master_alive: masterAlive,
    would_promote: blocked.length === 0 ? (first?.name ?? null) : null,
    why: first === undefined ? 'no node may be promoted' : whyFirst(first, active[1], registry),
    places: others
      .filter((node) => node.voter.kind === 'node')
      .map((node) => placeOf(cluster, node, active, lasting))
      .sort((a, b) => (a.place ?? 1000) - (b.place ?? 1000)),
    blocked_by: blocked,
    way_out: waysOut.length === 0 ? null : waysOut.join('\n'),
    obstacles,
    lagging,
    votes,
    commits,
    outage: first === undefined ? null : outageOf(cluster, first, active.length),
    warnings: [
      others.flatMap(({ voter }) => (voter.kind === 'node' && missingCommitsText(cluster, voter.name)) || []),
      [...hostFindings(cluster), ...heldCommitsOf(cluster), strictWithoutSync(cluster) ?? []]
        .flat()
        .map(({ text, mend }) => `${text}; ${mend}`),
      obstacles.filter(({ blocks }) => !blocks).map(obstacleText),
      blocked.length === 0 ? (stalledCandidateText(cleared.active[0]?.name, lasting) ?? []) : [],
      (!masterAlive && blocked.length === 0 && found.length === 0 && heldUpText(cluster, first)) || [],
      strangerText(cluster) ?? [],
      twoNodesText(cluster) ?? [],
    ].flat(),
  };
}

function laggingOf(
  cluster: ClusterPoll,
  first: string | undefined,
  masterAlive: boolean,
): Forecast['lagging'] {
  const text = first === undefined ? null : lagBlockOf(cluster, first);
  if (text === null) return null;
  const mend = masterAlive
    ? 'let a standby catch up, or raise pg_keeper.max_failover_lag'
    : `bring back ${cluster.registry.master}, or give up the WAL that only it has: pgkeeper failover ${first}`;
  return { text, mend };
}

interface Election extends Pick<Forecast, 'votes' | 'commits'> {
  /** The candidates whose worker runs, best first. */
  readonly active: readonly Candidate[];
}

/** False for a former master that was restored from a backup. */
function hasAllItsWal(former: Observation, nodes: readonly NodePoll[]): boolean {
  const others = nodes.flatMap((node) => answered(node)?.observation ?? []);
  return former.diverged !== true && !others.some((other) => showsLostWal(former, other));
}

/** An election in which only `nodes` take part. */
function electionAmong(cluster: ClusterPoll, nodes: readonly NodePoll[]): Election {
  const { registry } = cluster;
  const counted = nodes.filter((node) => isCounted(node) && isVoter(registry, node));
  const ranking = rank(
    nodes.flatMap((node) => candidateFor(registry, node) ?? []),
    preferredOf(registry),
  );
  const working = ranking.filter((candidate) => workerStateOf(cluster, candidate.name) !== null);
  // If max_failover_lag rules out every candidate, the ranking still shows the operator whom to promote.
  const withinLimit = working.filter(({ name }) => lagBlockOf(cluster, name) === null);
  const active = withinLimit.length > 0 ? withinLimit : working;
  const presentNodes = new Set(
    counted.filter(({ voter }) => voter.kind === 'node').map(({ voter }) => voter.name),
  );
  const former = answered(nodes.find(({ voter }) => voter.name === registry.master))?.observation;
  const verdict = restriction(
    registry,
    presentNodes,
    former?.registry?.epoch === registry.epoch && former.readToEnd && hasAllItsWal(former, nodes),
  );
  return {
    active,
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

/** `name` ranks first. If its replay is held up, it keeps the votes until catchUpBoundMs (freeze.ts). */
function stalledCandidateText(name: string | undefined, lasting: readonly Obstacle[]): string | null {
  if (!lasting.some((one) => one.node === name && isOfReplay(one))) return null;
  return `${name} may stand for election first, which adds about 10 s to the outage; pgkeeper priority ${name} 0 prevents that`;
}

/** Worker states of a candidate whose promotion is delayed for a reason that polls cannot see. */
const heldUp: Partial<Record<string, string>> = {
  'standby:blocked': 'is in the state standby:blocked',
  'standby:electing': 'is running an election now',
};

function heldUpText(cluster: ClusterPoll, first: Candidate | undefined): string | null {
  const text = first === undefined ? undefined : heldUp[workerStateOf(cluster, first.name) ?? ''];
  if (first === undefined || text === undefined) return null;
  return `${first.name} ${text}. If that lasts, search its worker's log for election-blocked (the other nodes cannot stream from it) or fencing-command-failed (its fencing_command fails)`;
}

function isVoter(registry: Registry, node: NodePoll): boolean {
  return registry.voters.some((voter) => voter.name === node.voter.name);
}

function candidateFor(registry: Registry, node: NodePoll): Candidate | null {
  const poll = answered(node);
  return poll === null || !isVoter(registry, node)
    ? null
    : candidateOf(node.voter, poll.observation, registry);
}

/** The core prefers the first member of the synchronous set that is not the master. */
function preferredOf(registry: Registry): string | null {
  return registry.syncMembers.find((name) => name !== registry.master) ?? null;
}

/** The first criterion of the ranking in which `a` is better than `b`. */
function advantage(a: Candidate, b: Candidate, registry: Registry): string {
  if (a.formerMaster !== b.formerMaster) return `${a.name} was the last master and has its data`;
  if (a.inSyncSet !== b.inSyncSet) return `${a.name} is a member of the synchronous set, ${b.name} is not`;
  if (a.heldUp !== b.heldUp) return `replay is held up on ${b.name}, and not on ${a.name}`;
  if (a.timeline !== b.timeline) return `${a.name} is on timeline ${a.timeline}, ${b.name} on ${b.timeline}`;
  const order = compareWal(a, b);
  if (order !== 0)
    return `${a.name} has received ${formatBytes(Number(a.received - b.received))} more than ${b.name}`;
  if (a.priority !== b.priority) return `${a.name} has priority ${a.priority}, ${b.name} ${b.priority}`;
  if (a.name === preferredOf(registry))
    return `both have the same data, and ${a.name} is named first in synchronous_standby_names`;
  return `both have the same data and priority, and ${a.name} was registered first`;
}

function whyFirst(first: Candidate, second: Candidate | undefined, registry: Registry): string {
  return second === undefined
    ? `${first.name} is the only node that may be promoted`
    : advantage(first, second, registry);
}

function placeOf(
  cluster: ClusterPoll,
  node: NodePoll,
  active: readonly Candidate[],
  obstacles: readonly Obstacle[],
): Place {
  const { registry } = cluster;
  const { name } = node.voter;
  const place = active.findIndex((candidate) => candidate.name === name);
  const self = active[place];
  const better = active[place - 1];
  if (self === undefined) return { name, place: null, reason: whyNot(cluster, node, obstacles) };
  const position = `timeline ${self.timeline}, LSN ${formatLsn(self.received)}, priority ${self.priority}`;
  if (better === undefined) return { name, place: 1, reason: position };
  return { name, place: place + 1, reason: `${position}; ${advantage(better, self, registry)}` };
}

function whyNot(cluster: ClusterPoll, node: NodePoll, obstacles: readonly Obstacle[]): string {
  const { registry } = cluster;
  if (node.poll.kind === 'silent') return `cannot be reached from here: ${failureText(node.poll.failure)}`;
  const { observation } = node.poll;
  if (!isVoter(registry, node)) return 'is registered, but has no vote yet';
  const objection = objectionTo(node.voter, observation, registry);
  if (objection !== null) return objection;
  const obstacle = obstacles.find((one) => one.node === node.voter.name && one.cause !== 'other-history');
  if (obstacle !== undefined) return isOfReplay(obstacle) ? 'its replay is held up' : 'cannot vote';
  return workerStateOf(cluster, node.voter.name) === null
    ? 'has no running worker to promote it'
    : (lagBlockOf(cluster, node.voter.name) ?? 'may not be promoted');
}

function blockedBy(cluster: ClusterPoll, election: Election, masterAlive: boolean): readonly string[] {
  const { active, votes } = election;
  const { satisfied, must_be_present: need, present, awaited } = election.commits;
  const { registry } = cluster;
  const blocks: string[] = [];
  if (active.length === 0) blocks.push(neverPromoted(cluster)?.text ?? 'no node may be promoted');
  if (pauseOf(registry) !== null) blocks.push(pausedText);
  if (lacksVotes(election))
    blocks.push(
      `no majority: ${votes.reachable} of ${votes.voters} voters ${masterAlive ? 'would be left' : 'available'}, ${votes.needed} needed`,
    );
  if (!satisfied) {
    // Nothing waits while there is a master.
    const whom = awaitedText(registry, need - present, awaited);
    const waits = `${masterAlive ? 'it would wait' : 'waits'} for ${whom}`;
    blocks.push(
      registry.syncNeeded === 0
        ? `synchronous replication is degraded: only ${registry.master} has every acknowledged commit; ${waits}`
        : `acknowledged commits could be missing: ${waits}`,
    );
  }
  return blocks;
}

function outageOf(cluster: ClusterPoll, first: Candidate, candidates: number): Outage | null {
  const poll = answered(cluster.nodes.find((node) => node.voter.name === first.name));
  const settings = poll === null ? null : settingsOfNode(poll, first.name).settings;
  if (poll === null || settings === null) return null;
  const askMs = Math.min(1000, Math.max(100, settings.keepaliveTimeMs / 2));
  const failoverMs = settings.keepaliveTimeMs * settings.keepaliveCount;
  const electionMs = voteBoundMs + promotionMs + rankDelayMs * Math.max(0, candidates - 1);
  const slowBecause = slowness(settings, cluster.registry);
  const fast = slowBecause === null;
  return {
    crash_ms: (fast ? askMs : failoverMs) + electionMs,
    silence_ms: failoverMs + askMs / 2 + electionMs,
    failover_time_ms: failoverMs,
    fast_failover: fast,
    slow_because: slowBecause,
    fencing_command_ms: settings.fencingCommand === '' ? 0 : settings.commandTimeoutMs,
    replay_bytes: Number(poll.observation.received - poll.observation.replayed),
  };
}

/** With two voters a refused connection may be a network fault, so the core waits for the timeout. */
function slowness(settings: Settings, registry: Registry): string | null {
  if (!settings.fastFailover) return 'fast_failover is off';
  return registry.voters.length === 2 ? 'there are only two voters' : null;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

export function outageLines(outage: Outage): readonly string[] {
  const failover = formatDuration(outage.failover_time_ms);
  const lines = [
    outage.fast_failover
      ? `if PostgreSQL crashes: detected at once; writes resume within ${seconds(outage.crash_ms)} on a healthy network, usually much sooner`
      : `if PostgreSQL crashes: detected only by the timeout, because ${outage.slow_because}; writes resume within ${seconds(outage.crash_ms)}`,
    `if the host is down, hung or cut off: detected T = ${failover} after the last contact; writes resume within ${seconds(outage.silence_ms)}`,
  ];
  if (outage.fencing_command_ms > 0)
    lines.push(`plus fencing_command, at most ${formatDuration(outage.fencing_command_ms)}`);
  if (outage.replay_bytes > 0)
    lines.push(`plus the replay of ${formatBytes(outage.replay_bytes)} that is received but not yet applied`);
  return lines;
}
