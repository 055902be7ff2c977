/** Voters in force follow what add_node and del_node ask for: one at a time, each on a majority before the next. */

import { isAskedToPromote } from '../history/ranking.js';
import { isSameVoter } from '../history/same-voter.js';
import { canSpare, isVoteGood, majorityOf, neededOf, neededVotes } from '../lease/lease.js';
import { keepsRow } from '../lease/witness.js';
import { linkOf, ownLink, votersOf } from '../links/links.js';
import { due, isIdle, note, send, type Turn } from '../links/turn.js';
import type { Master, Successors } from '../model/master-state.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, holdNames, type Registry, type Voter } from '../model/types.js';
import { flushedBy } from './established.js';

export function decideMembership(k: Keeper, turn: Turn, m: Master): void {
  const { registry } = k;
  const own = ownLink(k);
  if (registry === null || m.change !== null || !isIdle(own)) return;
  if (m.pending === null && m.establishedVersion === registry.version) {
    if (!outdateFailoverRequests(k, turn, m) && !changeVoters(k, turn, m, registry))
      writeFlags(k, turn, m, registry);
  } else if (isHeldUp(k, turn, m, registry)) removeVoters(k, turn, m, registry);
}

/**
 * While this server was down an operator may have said so on a standby, in a session that is still open. That word counts for one version of the
 * row (I29), so the same row is written once more.
 */
function outdateFailoverRequests(k: Keeper, turn: Turn, m: Master): boolean {
  return m.beganPausedAt === k.registry?.version && write(k, turn, votersOf(k));
}

/**
 * The row gets to no majority for T, but the voters in it are those of a row that did. Then one of them may be what holds it up: a witness that is
 * another server now, beside a node that must be copied and whose vote is needed until somebody else votes.
 */
function isHeldUp(
  k: Keeper,
  turn: Turn,
  { pending, establishedVoters }: Master,
  registry: Registry,
): boolean {
  if (pending?.version !== registry.version) return false;
  return (
    due(k, turn, pending.since + failoverTimeMs(k.settings)) &&
    JSON.stringify(registry.voters) === establishedVoters
  );
}

/** Rows in which the voters are the nodes as they are registered: asked for in every step, and hardly ever otherwise. */
const settled = new WeakMap<Registry, boolean>();

function isSettledMembership(registry: Registry): boolean {
  const known = settled.get(registry);
  if (known !== undefined) return known;
  const { voters, nodes } = registry;
  const wished = (voter: Voter) => nodes.find((node) => isSameVoter(node, voter));
  const answer = voters.length === nodes.length && voters.every((voter) => isAsWished(voter, wished(voter)));
  settled.set(registry, answer);
  return answer;
}

/** Reached in the same way, too. */
function isAsWished(voter: Voter, wished: Voter | undefined): boolean {
  if (wished === undefined) return false;
  const { conninfo, seqno, database } = wished;
  return voter.conninfo === conninfo && voter.seqno === seqno && voter.database === database;
}

function changeVoters(k: Keeper, turn: Turn, m: Master, registry: Registry): boolean {
  if (isSettledMembership(registry)) return false;
  const voters = votersOf(k);
  const removed = removeVoters(k, turn, m, registry);
  if (removed !== null) return removed;
  const changed = registry.nodes.find((node) => {
    const voter = voters.find((candidate) => candidate.name === node.name);
    return voter !== undefined && !isAsWished(voter, node);
  });
  if (changed !== undefined) {
    // Its session begins anew, and may not come about: a wrong conninfo must not cost the majority, nor two right ones at once. Where every vote
    // is needed at all times, as with two nodes, waiting would not help.
    const canWait = changed.name !== k.settings.name && voters.length > neededVotes(k);
    if (canWait && !canSpare(k, changed)) return false;
    return write(
      k,
      turn,
      voters.map((voter) => (voter.name === changed.name ? changed : voter)),
    );
  }
  for (const node of registry.nodes) {
    if (voters.some((voter) => voter.name === node.name)) continue;
    const next = [...voters, node];
    if (has(k, m, node, registry) && carries(k, m, next, registry) && write(k, turn, next)) {
      note(k, turn, 'voter-added', {
        voter: node.name,
        voters: next.length,
        needed: neededOf({ ...registry, voters: next }, k.settings.quorum),
      });
      return true;
    }
  }
  return false;
}

/** Null = nobody is to be removed; else whether something was done for it. */
function removeVoters(k: Keeper, turn: Turn, m: Master, registry: Registry): boolean | null {
  const removed = votersOf(k).filter(
    (voter) => voter.name !== k.settings.name && !registry.nodes.some((wished) => isSameVoter(wished, voter)),
  );
  // Any of them: without one that votes the others may be no majority, and without one that is gone they are.
  return removed.length === 0 ? null : removed.some((voter) => removeVoter(k, turn, m, registry, voter));
}

/**
 * The present row: who streams and has it gets what is written next, and a witness that keeps it is told. A node that was cut off
 * a moment ago shows as streaming for a while: without the present row it could be elected by a witness that has left since.
 */
function has(k: Keeper, m: Master, voter: Voter, registry: Registry): boolean {
  if (voter.kind === 'witness') return keepsRow(k, voter, registry);
  return flushedBy(k, m.pending?.lsn ?? m.establishedLsn).has(voter.name);
}

/** Overlapping majorities: before a set is written a majority of it votes for this master and can flush what it writes. */
function carries(k: Keeper, m: Master, voters: readonly Voter[], registry: Registry): boolean {
  // Strict also where two nodes alone would need one: half of the old set must not be left with its majority.
  const needed = majorityOf(voters, 'strict');
  const held = voters.filter((voter) => {
    const link = linkOf(k, voter.name);
    return link !== undefined && isVoteGood(k, link);
  });
  const flushing = voters.filter((voter) => has(k, m, voter, registry));
  return held.length >= needed && flushing.length >= needed;
}

/** In force, not only asked for. */
export function isVoter(k: Keeper, name: string): boolean {
  return votersOf(k).some((voter) => voter.name === name);
}

/** Do the others carry on without that voter? */
export function canLeave(k: Keeper, m: Master, name: string): boolean {
  const { registry } = k;
  if (registry === null) return false;
  return carries(
    k,
    m,
    votersOf(k).filter((voter) => voter.name !== name),
    registry,
  );
}

/** First out of R (master-sync does that), its overrides reset while its vote is held, then out of the voters. */
function removeVoter(k: Keeper, turn: Turn, m: Master, registry: Registry, removed: Voter): boolean {
  if (registry.syncNeeded > 0 && registry.syncMembers.includes(removed.name)) return false;
  const link = removed.kind === 'node' ? linkOf(k, removed.name) : undefined;
  // Who is writable keeps the hold, or the commits that wait there would succeed; and who was asked to promote may still leave recovery.
  if (
    link?.obs?.inRecovery &&
    isVoteGood(k, link) &&
    link.obs.names === holdNames &&
    !isAskedToPromote(link.obs)
  ) {
    if (send(k, turn, link, { kind: 'set-names', names: null })) link.obs = { ...link.obs, names: '' };
    return true;
  }
  const next = votersOf(k).filter((voter) => voter.name !== removed.name);
  if (!carries(k, m, next, registry) || !write(k, turn, next)) return false;
  note(k, turn, 'voter-removed', {
    voter: removed.name,
    voters: next.length,
    needed: neededOf({ ...registry, voters: next }, k.settings.quorum),
  });
  return true;
}

function write(k: Keeper, turn: Turn, voters: readonly Voter[]): boolean {
  return send(k, turn, ownLink(k), { kind: 'write-voters', voters: voters.map(withoutPlan) });
}

/** What is planned for a node is looked up in the nodes: a copy would be out of date. */
function withoutPlan(voter: Voter): Voter {
  const { maintenance: _m, priority: _p, pause: _q, request: _r, ...rest } = voter;
  return rest;
}

/** is_nextmaster: first living node of the wish, else the lowest seqno that lives. is_sync: the wished nodes. */
function writeFlags(k: Keeper, turn: Turn, m: Master, registry: Registry): void {
  const wished = m.wishedMembers;
  const heirs = successorsOf(k, m, registry);
  const aliveSince = k.now - failoverTimeMs(k.settings);
  const next =
    heirs.names.find((name) => (m.streamingAt.get(name) ?? Number.NEGATIVE_INFINITY) > aliveSince) ?? null;
  if (m.flagsSent !== '' && m.flagsSent === heirs.told && heirs.next === next) return;
  const key = JSON.stringify([next, wished, [...heirs.names].sort()]);
  m.successors = { ...heirs, next, told: key };
  if (key === m.flagsSent) return;
  if (!send(k, turn, ownLink(k), { kind: 'write-flags', nextMaster: next, syncNames: wished })) return;
  m.flagsSent = key;
  note(k, turn, 'next-master', { next: next ?? 'nobody' });
}

/** Who would be the next master, best first: the wished standbys, then the rest by seqno. */
function successorsOf(k: Keeper, m: Master, registry: Registry): Successors {
  const { wishedMembers: wished } = m;
  if (m.successors?.nodes === registry.nodes && m.successors.wished === wished) return m.successors;
  const standbys = registry.nodes.filter(
    ({ kind, name, maintenance, priority }) =>
      kind === 'node' && name !== k.settings.name && maintenance !== true && priority !== 0,
  );
  const bySeqno = [...standbys].sort((a, b) => a.seqno - b.seqno).map((node) => node.name);
  const inWish = wished.filter((name) => bySeqno.includes(name));
  return {
    nodes: registry.nodes,
    wished,
    names: [...new Set([...inWish, ...bySeqno])],
    next: null,
    told: '',
  };
}

export function ingestMembership(m: Master, { command, answer }: Arrived): void {
  if (answer.kind === 'busy' && (command.kind === 'write-voters' || command.kind === 'write-flags'))
    m.flagsSent = '';
}
