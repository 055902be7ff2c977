/**
 * Changes the voters as add_node and del_node ask: one at a time, each change established before the next.
 */

import { isAskedToPromote } from '../history/ranking.js';
import { isSameVoter } from '../history/same-voter.js';
import { canSpare, isVoteGood, majorityOf, neededOf, neededVotes } from '../lease/lease.js';
import { awaitsWithdrawal } from '../lease/permit.js';
import { storesClusterState } from '../lease/witness.js';
import { linkOf, ownLink, votersOf } from '../links/links.js';
import { due, isIdle, note, send, type Turn } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Master } from '../model/master-state.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, holdNames, type Registry, type Voter } from '../model/types.js';
import { flushedBy } from './established.js';

export function decideMembership(k: Keeper, turn: Turn, m: Master): void {
  const { registry } = k;
  const own = ownLink(k);
  if (registry === null) return;
  const mustRecordAlone = isAloneUnrecorded(k, m, registry);
  if (m.change !== null || !isIdle(own)) return;
  if (m.pending === null && m.establishedVersion === registry.version) {
    if (mustRecordAlone) write(k, turn, votersOf(k));
    else if (!outdateFailoverRequests(k, turn, m) && !changeVoters(k, turn, m, registry))
      writeFlags(k, turn, m, registry);
  } else if (isHeldUp(k, turn, m, registry)) removeVoters(k, turn, m, registry);
}

/**
 * True if no standby has streamed for T, and the version is still the one from before. With sync off, only a
 * newer version on a witness shows a returning standby that the master went on without it (I14).
 */
function isAloneUnrecorded(k: Keeper, m: Master, registry: Registry): boolean {
  if (registry.syncWished > 0 || !registry.voters.some(({ kind }) => kind === 'witness')) return false;
  const streamedAt = Math.max(...registry.nodes.map(({ name }) => m.streamingAt.get(name) ?? m.since));
  if (k.now - streamedAt > failoverTimeMs(k.settings)) return m.lastStreamedVersion === registry.version;
  m.lastStreamedVersion = registry.version;
  return false;
}

/**
 * While this server was down, an operator may have made a failover request on a standby, in a session that is
 * still open. A request applies to one version of the cluster state (I29), so writing a new version voids it.
 */
function outdateFailoverRequests(k: Keeper, turn: Turn, m: Master): boolean {
  return m.beganPausedAt === k.registry?.version && write(k, turn, votersOf(k));
}

/**
 * True if the cluster state has reached no majority for T, but has the same voters as an established one. One
 * of those voters may be the obstacle. An example is a witness that was replaced by another server, together
 * with a node that needs a fresh copy but whose vote cannot be spared yet.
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

/**
 * Caches whether the voters equal the registered nodes. Every step asks, and the answer is nearly always yes.
 */
const settled = new WeakMap<Registry, boolean>();

function isSettledMembership(registry: Registry): boolean {
  const known = settled.get(registry);
  if (known !== undefined) return known;
  const { voters, nodes } = registry;
  const registered = (voter: Voter) => nodes.find((node) => isSameVoter(node, voter));
  const answer =
    voters.length === nodes.length && voters.every((voter) => isAsRegistered(voter, registered(voter)));
  settled.set(registry, answer);
  return answer;
}

/** True if the voter also has the registered conninfo, seqno and database. */
function isAsRegistered(voter: Voter, registered: Voter | undefined): boolean {
  if (registered === undefined) return false;
  const { conninfo, seqno, database } = registered;
  return voter.conninfo === conninfo && voter.seqno === seqno && voter.database === database;
}

function changeVoters(k: Keeper, turn: Turn, m: Master, registry: Registry): boolean {
  if (isSettledMembership(registry) || awaitsWithdrawal(k)) return false;
  const voters = votersOf(k);
  const removed = removeVoters(k, turn, m, registry);
  if (removed !== null) return removed;
  const changed = registry.nodes.find((node) => {
    const voter = voters.find((candidate) => candidate.name === node.name);
    return voter !== undefined && !isAsRegistered(voter, node);
  });
  if (changed !== undefined) {
    // The voter's session is reopened, which may fail. So wait until its vote can be spared: neither a wrong
    // conninfo nor two changes at once may cost the majority. Waiting is useless if every vote is always
    // needed, as with two nodes.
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

/** Null = no voter is to be removed. Otherwise, whether a step towards a removal was taken. */
function removeVoters(k: Keeper, turn: Turn, m: Master, registry: Registry): boolean | null {
  const removed = votersOf(k).filter(
    (voter) =>
      voter.name !== k.settings.name && !registry.nodes.some((registered) => isSameVoter(registered, voter)),
  );
  // Try each of them. Removing a live voter may leave no majority, while removing a dead one does leave one.
  return removed.length === 0 ? null : removed.some((voter) => removeVoter(k, turn, m, registry, voter));
}

/**
 * True if the voter has the present cluster state, and so will get the next one. Streaming alone is not
 * enough: a node that was just cut off still shows as streaming. Without the present cluster state it could
 * be elected by a witness that has left since.
 */
function has(k: Keeper, m: Master, voter: Voter, registry: Registry): boolean {
  if (voter.kind === 'witness') return storesClusterState(k, voter, registry);
  return flushedBy(k, m.pending?.lsn ?? m.establishedLsn).has(voter.name);
}

/**
 * Before a set of voters is written, a majority of it must vote for this master and receive its writes. That
 * makes the old and the new majorities overlap.
 */
function carries(k: Keeper, m: Master, voters: readonly Voter[], registry: Registry): boolean {
  // Strict even for two nodes, which would need only one vote: half of the old set must not keep a majority.
  const needed = majorityOf(voters);
  const held = voters.filter((voter) => {
    const link = linkOf(k, voter.name);
    return link !== undefined && isVoteGood(k, link);
  });
  const flushing = voters.filter((voter) => has(k, m, voter, registry));
  return held.length >= needed && flushing.length >= needed;
}

/** True if the node is a voter in force, and not merely registered. */
export function isVoter(k: Keeper, name: string): boolean {
  return votersOf(k).some((voter) => voter.name === name);
}

/** Would the other voters be a working majority without this one? */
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

/**
 * Removes a voter in three steps: it leaves R (master-sync.ts), its commit hold is lifted while its vote is
 * held, and it leaves the voters.
 */
function removeVoter(k: Keeper, turn: Turn, m: Master, registry: Registry, removed: Voter): boolean {
  if (registry.syncNeeded > 0 && registry.syncMembers.includes(removed.name)) return false;
  const link = removed.kind === 'node' ? linkOf(k, removed.name) : undefined;
  // A writable server keeps the commit hold, or its waiting commits would succeed. So does a server that was
  // asked to promote, because it may still leave recovery.
  if (
    link?.observation?.inRecovery &&
    isVoteGood(k, link) &&
    link.observation.names === holdNames &&
    !isAskedToPromote(link.observation)
  ) {
    if (send(k, turn, link, { kind: 'set-names', names: null }))
      link.observation = { ...link.observation, names: '' };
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

/**
 * Drops maintenance, priority, pause, request and zone. They are read from the nodes, and a copy would go stale.
 */
function withoutPlan(voter: Voter): Voter {
  const { maintenance: _m, priority: _p, pause: _q, request: _r, zone: _z, ...rest } = voter;
  return rest;
}

/** Writes is_nextmaster (from the worker's diagnosis) and is_sync (the nodes of the desired configuration). */
function writeFlags(k: Keeper, turn: Turn, m: Master, registry: Registry): void {
  const { desiredMembers: syncNames } = m;
  // A busy worker makes no new diagnosis.
  const streamedAt = m.streamingAt.get(m.nextMaster ?? '') ?? k.now;
  const isGone =
    k.now - streamedAt > failoverTimeMs(k.settings) && k.links.get(m.nextMaster ?? '')?.session !== 'open';
  const nextMaster = isGone ? null : m.nextMaster;
  // add_node and del_node write is_sync too.
  const key = JSON.stringify([{ nextMaster }, syncNames, registry.nodes.map(({ seqno }) => seqno)]);
  if (key !== m.flagsSent && send(k, turn, ownLink(k), { kind: 'write-flags', nextMaster, syncNames }))
    m.flagsSent = key;
}

/** No election reads the flag. */
export function ingestNextMaster(
  k: Keeper,
  turn: Turn,
  { name, epoch }: Extract<KeeperEvent, { kind: 'next-master' }>,
): void {
  if (k.role.kind !== 'master' || epoch !== k.registry?.epoch || name === k.role.nextMaster) return;
  k.role.nextMaster = name;
  note(k, turn, 'next-master', { next: name ?? 'nobody' });
}

export function ingestMembership(m: Master, { command, answer }: Arrived): void {
  if (answer.kind === 'busy' && (command.kind === 'write-voters' || command.kind === 'write-flags'))
    m.flagsSent = '';
}
