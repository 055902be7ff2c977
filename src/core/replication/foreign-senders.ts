/**
 * PostgreSQL knows a standby only by its application_name, so a copy of a node can confirm commits in that
 * node's name (I33). The master therefore checks each WAL sender against polls of the node's own server.
 *
 * Only positive evidence counts. Addresses are never compared, and a node that does not answer is not judged.
 * So a node that has moved, is slow, or streams through NAT keeps its place.
 */

import { isPointedAt } from '../detection/following.js';
import { hasOtherWal, walVerdict } from '../detection/wal-comparison.js';
import { slotNameOf } from '../formats/slot-names.js';
import { isSameName } from '../formats/standby-names.js';
import { matchesNodeName } from '../formats/worker-names.js';
import { isOtherHistory } from '../history/ranking.js';
import { isReplaced } from '../history/same-voter.js';
import { linkOf, observe, ownLink, voterNamed } from '../links/links.js';
import { due, isIdle, note, send, type Turn } from '../links/turn.js';
import type { Master, Sender } from '../model/master-state.js';
import { openRequest } from '../model/plan.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { failoverTimeMs, isOnThisHistory, type Observation, type ReplicationRow } from '../model/types.js';

/** Only a node's own polls show that it has lost its WAL receiver, or how much WAL it has if it is disputed. */
const doubtfulPollMs = 250;
const endAgainMs = 1000;

/** Call this with each answer, before anything else reads the local server's WAL senders. */
export function ingestSenders(k: Keeper, turn: Turn, m: Master, { voter, sentAt, answer }: Arrived): void {
  if (answer.kind !== 'observed') return;
  const link = linkOf(k, voter);
  if (link === undefined) return;
  if (link !== ownLink(k)) return checkSenders(k, turn, m, link, answer.observation, sentAt);
  listSenders(k, m, answer.observation, sentAt, k.now);
  for (const name of m.disputed) endDispute(k, turn, m, name);
  findSecondSenders(k, turn, m);
  rememberVerified(m);
  if (m.disputed.size > 0 || [...m.senders.values()].some(({ isForeign }) => isForeign))
    link.observation = { ...answer.observation, replication: trustedEntries(k, m, answer.observation) };
}

/** Begins with the last polls of the election, so that the first permit need not wait for new ones. */
export function takeOverSenders(k: Keeper, turn: Turn, m: Master, repointed: ReadonlySet<string>): void {
  const { observation, observedAt, observationDoneAt } = ownLink(k);
  if (observation === null) return;
  listSenders(k, m, observation, observedAt, observationDoneAt);
  for (const sender of m.senders.values()) sender.isRepointed = repointed.has(sender.node);
  for (const link of [...repointed].flatMap((name) => linkOf(k, name) ?? []))
    if (link.observation !== null) checkSenders(k, turn, m, link, link.observation, link.observedAt);
}

/** A permit counts only these senders. Of two with one name, either may lead to a copy. */
function remember(m: Master, sender: Sender): void {
  const { node: name, entry } = sender;
  const { pid } = entry;
  if (pid === undefined || m.verifiedSenders.get(name)?.pid === pid) return;
  if (!sender.isVerified || sender.isForeign || !hasNodesName(sender)) return;
  const address = entry.address?.split(' ')[0] ?? null;
  if (sendersNamed(m, name).length === 1) m.verifiedSenders.set(name, { name, pid, address });
}

function rememberVerified(m: Master): void {
  for (const sender of m.senders.values()) remember(m, sender);
  for (const [name, { pid }] of m.verifiedSenders)
    if (m.disputed.has(name) || m.senders.get(pid)?.isForeign === true) m.verifiedSenders.delete(name);
}

/** A node that is being replaced is not judged, because its successor streams under the same name. */
function isJudged({ registry, settings }: Keeper, name: string): boolean {
  if (registry === null || name === settings.name || isReplaced(registry, name)) return false;
  return registry.nodes.some((one) => one.kind === 'node' && one.name === name);
}

/** The node in whose name the sender confirms WAL, or else the one whose slot it holds. */
function nodeOf(k: Keeper, { name, slot }: ReplicationRow): string | undefined {
  const names = (k.registry?.nodes ?? []).map((one) => one.name);
  return names.find((one) => isSameName(one, name)) ?? names.find((one) => slot && slotNameOf(one) === slot);
}

/** A sender that reports no position is left out, because it confirms nothing. */
function listSenders(
  k: Keeper,
  m: Master,
  observation: Observation,
  sentAt: number,
  arrivedAt: number,
): void {
  const listed = new Map<number, Sender>();
  for (const entry of observation.replication) {
    const { pid, flushLsn } = entry;
    if (pid === undefined || flushLsn === null) continue;
    const known = m.senders.get(pid);
    const node = known?.node ?? nodeOf(k, entry);
    if (node === undefined || !isJudged(k, node)) continue;
    const sender: Sender = known ?? {
      node,
      entry,
      listedAt: arrivedAt,
      confirmedAfter: Number.NEGATIVE_INFINITY,
      unchecked: null,
      isRepointed: false,
      isVerified: false,
      isForeign: false,
      endedAt: Number.NEGATIVE_INFINITY,
      deniedAt: null,
      checkedIn: null,
    };
    const hasConfirmed = known?.entry.flushLsn !== flushLsn && isOnThisHistory(entry);
    if (hasConfirmed) sender.unchecked ??= { lsn: flushLsn, after: m.sendersAt, before: arrivedAt };
    if (hasConfirmed && known !== undefined) sender.confirmedAfter = m.sendersAt;
    // The sender has outlived a moment in which the node had no WAL receiver.
    if (sender.deniedAt !== null && sender.deniedAt <= sentAt) sender.isForeign = true;
    sender.entry = entry;
    listed.set(pid, sender);
  }
  m.senders = listed;
  m.sendersAt = sentAt;
}

/** Compares the senders with a poll of their node. Only a poll that began after they were listed is evidence. */
function checkSenders(
  k: Keeper,
  turn: Turn,
  m: Master,
  link: Link,
  observation: Observation,
  sentAt: number,
): void {
  const receives = observation.walReceiver !== null;
  for (const sender of m.senders.values()) {
    if (sender.node !== link.voter || sentAt < sender.listedAt) continue;
    // Another server may answer in a new session, and the sender may be its own.
    if (sender.checkedIn !== link.attempt) {
      sender.checkedIn = link.attempt;
      sender.deniedAt = null;
      sender.isForeign = false;
    }
    if (!receives) sender.deniedAt ??= k.now;
    const { unchecked } = sender;
    if (unchecked !== null && sentAt < unchecked.before) continue;
    sender.unchecked = null;
    const lacksWal = unchecked !== null && observation.received < unchecked.lsn;
    sender.isVerified = receives && !lacksWal;
    if (sender.isRepointed && !m.disputed.has(sender.node)) remember(m, sender);
    // A server shows less WAL after a restart, and while it switches to a new timeline.
    const isComparable = !receives || observation.timeline === ownLink(k).observation?.timeline;
    if (!lacksWal || !isComparable || unchecked.after < link.openedAt) continue;
    sender.isForeign = true;
    if (hasNodesName(sender)) dispute(k, turn, m, sender.node);
  }
}

function hasNodesName({ entry, node }: Sender): boolean {
  return isSameName(entry.name, node);
}

function sendersNamed(m: Master, node: string): readonly Sender[] {
  return [...m.senders.values()].filter((sender) => sender.node === node && hasNodesName(sender));
}

/** A standby has one connection. Its previous one may still be listed, but confirms nothing more. */
function findSecondSenders(k: Keeper, turn: Turn, m: Master): void {
  for (const one of m.senders.values()) {
    const confirmsBeside = (other: Sender): boolean =>
      other !== one &&
      Math.min(one.confirmedAfter, other.confirmedAfter) >= Math.max(one.listedAt, other.listedAt);
    if (hasNodesName(one) && sendersNamed(m, one.node).some(confirmsBeside)) dispute(k, turn, m, one.node);
  }
}

function dispute(k: Keeper, turn: Turn, m: Master, node: string): void {
  if (m.disputed.has(node)) return;
  m.disputed.add(node);
  const addresses = sendersNamed(m, node).map(({ entry }) => entry.address ?? 'a local socket');
  note(k, turn, 'name-disputed', { voter: node, addresses: addresses.join(' and ') });
  // The last poll of the local server still counts the other server.
  observe(k, turn, ownLink(k), 0);
}

function endDispute(k: Keeper, turn: Turn, m: Master, node: string): void {
  if (!isJudged(k, node)) m.disputed.delete(node);
  const [sender, second] = sendersNamed(m, node);
  if (sender?.isVerified !== true || sender.isForeign || second !== undefined) return;
  m.disputed.delete(node);
  note(k, turn, 'name-restored', { voter: node });
}

/** Leaves out foreign senders. A disputed node has flushed only what its own server shows. */
function trustedEntries(k: Keeper, m: Master, observation: Observation): readonly ReplicationRow[] {
  return observation.replication.flatMap((entry) => {
    const sender = entry.pid === undefined ? undefined : m.senders.get(entry.pid);
    if (sender?.isForeign === true) return [];
    if (sender === undefined || entry.flushLsn === null || !m.disputed.has(sender.node)) return [entry];
    const link = linkOf(k, sender.node);
    if (link?.session !== 'open' || !link.observation?.walReceiver) return [];
    return [
      link.observation.received < entry.flushLsn ? { ...entry, flushLsn: link.observation.received } : entry,
    ];
  });
}

/** Polls the nodes whose senders are in doubt, and gives a node its slot back. */
export function decideSenders(k: Keeper, turn: Turn, m: Master): void {
  for (const [pid, sender] of m.senders) {
    const link = linkOf(k, sender.node);
    if (link === undefined) continue;
    if (sender.isForeign && keepsNodeOut(k, sender, link)) endSender(k, turn, pid, sender, link);
    else if (link.observedAt < sender.listedAt && link.observation?.walReceiver === null)
      observe(k, turn, link, 0);
    const isStalled = k.now - (m.streamingAt.get(sender.node) ?? k.now) >= failoverTimeMs(k.settings);
    if (isStalled || m.disputed.has(sender.node)) observe(k, turn, link, doubtfulPollMs);
  }
}

/** False during a switchover, and while this server or the master is being stopped. Both need the last WAL sent. */
export function mayEndStreams({ registry, settings, links }: Keeper): boolean {
  const ends = [settings.name, registry?.master ?? ''];
  const stopping = ends.flatMap((name) => links.get(name)?.observation?.stopping ?? []);
  const isStopping = stopping.some((shown) => ends.some((name) => matchesNodeName(shown, name)));
  return openRequest(registry) === null && !isStopping;
}

/** True if the sender holds the slot through which the node tries to stream, and the node may stream from here. */
function keepsNodeOut(k: Keeper, { entry }: Sender, link: Link): boolean {
  const { observation } = link;
  const local = ownLink(k).observation;
  const self = voterNamed(k, k.settings.name);
  if (!entry.slot || link.session !== 'open' || observation === null || local === null || self === undefined)
    return false;
  if (observation.slotName !== entry.slot || !observation.inRecovery || !isPointedAt(observation, self))
    return false;
  if (observation.received > local.received || walVerdict(link, local) === 'asking') return false;
  return !isOtherHistory(observation, local) && !hasOtherWal(link, local);
}

/**
 * A standby that loses its stream reconnects at once, but only once in wal_retrieve_retry_interval. So the node
 * wins the second race for its slot at the latest. A reload ends the node's own wait.
 */
function endSender(k: Keeper, turn: Turn, pid: number, sender: Sender, link: Link): void {
  if (!mayEndStreams(k) || !isIdle(link) || !due(k, turn, sender.endedAt + endAgainMs)) return;
  sender.endedAt = k.now;
  const { slot = null, address } = sender.entry;
  note(k, turn, 'slot-freed', { voter: sender.node, slot, address: address ?? 'a local socket' });
  turn.effects.push({ kind: 'end-wal-sender', pid });
  send(k, turn, link, { kind: 'reload' });
}
