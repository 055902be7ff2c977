/**
 * Decides whether the master is gone, from this worker's polls, definite evidence of a crash, and what the
 * other nodes see. A missing answer counts neither for nor against.
 */

import { parseConninfo } from '../formats/conninfo.js';
import { memoize } from '../formats/memoize.js';
import {
  allServers,
  isAwaited,
  linkOf,
  masterLink,
  observe,
  ownLink,
  seenSince,
  voterNamed,
  votersOf,
} from '../links/links.js';
import { due, note, type Turn, wake } from '../links/turn.js';
import { isInMaintenance, priorityOf } from '../model/plan.js';
import type { Arrived, Keeper, Link, Standby, Suspicion } from '../model/state.js';
import {
  failoverTimeMs,
  type Observation,
  pollTimeoutMs,
  type Voter,
  type WalReceiver,
} from '../model/types.js';
import { isReplicationHostOf } from './replication-host.js';
import { ignoresStreams } from './successor.js';

/** Host and port a conninfo leads to, as pg_stat_wal_receiver would show them. */
export const addressOf = memoize((conninfo): { readonly host: string; readonly port: number } | null => {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind !== 'parsed') return null;
  const host = parsed.keywords.get('host') || parsed.keywords.get('hostaddr') || '';
  return { host, port: Number(parsed.keywords.get('port') || '5432') };
});

/** Does that server's WAL receiver get messages from this voter? */
export function streamsFrom(observation: Observation, source: Voter): boolean {
  const receiver = observation.walReceiver;
  if (receiver === null || receiver.status !== 'streaming') return false;
  return isAddressOf(source, receiver);
}

/** True if a standby with this upstream address follows the node. */
export function isAddressOf(node: Voter, { host, port }: Pick<WalReceiver, 'host' | 'port'>): boolean {
  const address = addressOf(node.conninfo);
  return address?.port === port && (host === address.host || isReplicationHostOf(node, host));
}

/** True if the master's server answers, but is now a standby. */
function isStandbyNow(link: Link): boolean {
  return link.session === 'open' && link.observation?.inRecovery === true && Number.isFinite(link.observedAt);
}

/**
 * True if the master's worker says that its server is fenced, in the latest report that the other nodes show.
 * That server may be running as a standby that refuses sessions (its disk is full, say). It then looks like a
 * busy master, and its standbys still get messages from it. A report older than lease_ttl is ignored: a
 * session outlives a network cut, and the server may be master again.
 */
function isReportedFenced(k: Keeper, link: Link): boolean {
  if (link.session === 'open') return false;
  let last = { loggedAt: Number.NEGATIVE_INFINITY, fenced: false };
  for (const { kind, name } of votersOf(k)) {
    const peer = linkOf(k, name);
    // A witness does not show this report.
    if (kind !== 'node' || peer?.session !== 'open' || peer.observation === null) continue;
    for (const worker of peer.observation.workers) {
      const loggedAt = peer.observedAt - worker.silentMs;
      if (worker.name === link.voter && loggedAt > last.loggedAt) last = { loggedAt, fenced: worker.fenced };
    }
  }
  return last.fenced && k.now - last.loggedAt < k.settings.leaseTtlMs;
}

function isMasterNoMore(k: Keeper, link: Link): boolean {
  return isStandbyNow(link) || isReportedFenced(k, link);
}

/**
 * When startup_grace ends. It gives the master time to boot after every node that may lead was down. So it
 * counts from the start of the one that has been up longest, if that was before this worker's start.
 */
function graceEnd(k: Keeper): number {
  let bootedAt = k.startedAt;
  for (const { voter, witness, observation, observationDoneAt } of k.links.values()) {
    if (witness !== null || observation === null) continue;
    const mayLead =
      priorityOf(k.registry, voter, observation.priority) > 0 && !isInMaintenance(k.registry, voter);
    if (mayLead) bootedAt = Math.min(bootedAt, observationDoneAt - observation.birthAgeMs);
  }
  return Math.max(k.startedAt, bootedAt + k.settings.startupGraceMs);
}

/** Time of the last sign of life from the master. Before the first one, the end of the startup grace. */
function lastMasterLife(k: Keeper, link: Link): number {
  // A former master that is now a standby goes first. Other nodes stand only after it has had T to do so.
  if (isStandbyNow(link)) return Math.max(k.seenMasterAt, graceEnd(k)) + failoverTimeMs(k.settings);
  const seen = k.registry !== null && k.seenMasterEpoch === k.registry.epoch;
  const masterAt = seen ? k.seenMasterAt : graceEnd(k);
  return isReportedFenced(k, link) ? masterAt : Math.max(link.lastAlive, masterAt);
}

/**
 * Cut sessions and a refused new connection, after we saw this epoch's master ourselves: a crash, not a
 * silence.
 */
function hasCrashEvidence(k: Keeper, link: Link): boolean {
  return (
    k.settings.fastFailover &&
    k.seenMasterEpoch === k.registry?.epoch &&
    (votersOf(k).length !== 2 || k.settings.quorum === 'auto') &&
    link.session !== 'open' &&
    ((link.cut === 'cut' && link.failure === 'refused' && link.cutAt >= link.lastAlive) ||
      hangsFenced(k, link))
  );
}

/**
 * A killed process that waits for a hung disk keeps its sockets, so sessions time out instead of being cut.
 * The evidence is then its worker's report that the server is fenced.
 */
function hangsFenced(k: Keeper, link: Link): boolean {
  return (
    (link.session === 'late' || link.cut === 'timeout' || link.failure === 'timeout') &&
    isReportedFenced(k, link)
  );
}

/** No heartbeat on the master is overdue. If its last answer is old all the same, this worker was too slow to ask. */
function answersInTime(link: Link): boolean {
  return (
    link.session === 'open' &&
    link.observedAt >= link.openedAt &&
    link.observation?.inRecovery === false &&
    (link.busy?.command.kind === 'observe' || link.busy?.command.kind === 'renew')
  );
}

/** No peer is asked about a master that is already known to be a standby or fenced. */
function peersToAsk(k: Keeper, turn: Turn, link: Link): readonly Voter[] {
  if (isMasterNoMore(k, link)) return [];
  return votersOf(k).filter(
    (voter) =>
      voter.kind === 'node' &&
      voter.name !== k.settings.name &&
      voter.name !== k.registry?.master &&
      isAwaited(k, turn, linkOf(k, voter.name)),
  );
}

/** Starts a suspicion: at once after a crash, otherwise early enough that the peers' answers are in at T. */
export function watchMaster(k: Keeper, turn: Turn, role: Standby): void {
  const link = masterLink(k);
  const epoch = k.registry?.epoch ?? 0;
  // A suspicion of an earlier master says nothing about this one, which was a standby then.
  if (role.suspicion?.epoch !== epoch) role.suspicion = null;
  if (link === undefined || role.suspicion !== null) return;
  if (
    link.session === 'open' &&
    link.observation?.inRecovery === false &&
    k.now - link.lastAlive < failoverTimeMs(k.settings) / 2
  ) {
    role.suspectAfter = Math.min(role.suspectAfter, k.now);
  }
  if (!due(k, turn, role.suspectAfter) || answersInTime(link)) return;
  const fast = hasCrashEvidence(k, link);
  const silentAt = lastMasterLife(k, link) + failoverTimeMs(k.settings);
  const askMs = pollTimeoutMs(k.settings);
  if (!fast && !due(k, turn, silentAt - askMs)) return;
  const peers = peersToAsk(k, turn, link);
  role.suspicion = {
    round: k.nextId++,
    epoch,
    since: k.now,
    fast,
    peersAsked: false,
    deadline: fast ? k.now + askMs : Math.max(silentAt, k.now + askMs / 2),
    answers: new Map(peers.map((peer) => [peer.name, 'pending' as const])),
  };
  const details = {
    master: link.voter,
    // If the master has never answered this worker, the silence counts from the worker's start.
    silentMs: Math.round(k.now - Math.max(link.lastAlive, k.startedAt)),
    misses: link.misses,
    failure: link.failure ?? 'silent',
    asked: peers.length,
  };
  note(k, turn, fast ? 'master-crashed' : 'master-suspected', details);
  if (!fast) askToPoll(k, turn, role.suspicion);
}

/** With more peers, N nodes would start N x N processes. The polls still show who streams from the master. */
const maxPeersAsked = 2;

/** Asks some peers to poll the master. Each such poll opens a new session on the peer. */
function askToPoll(k: Keeper, turn: Turn, suspicion: Suspicion): void {
  suspicion.peersAsked = true;
  const conninfo = voterNamed(k, k.registry?.master ?? '')?.conninfo ?? '';
  const timeoutMs = pollTimeoutMs(k.settings);
  const open = [...suspicion.answers.keys()].filter((peer) => !lostItToo(k, suspicion, peer));
  // Each node starts at its own name, so that every peer is asked by somebody.
  const { name } = k.settings;
  const peers = [...open.filter((peer) => peer > name).sort(), ...open.filter((peer) => peer < name).sort()];
  for (const via of peers.slice(0, maxPeersAsked))
    turn.effects.push({ kind: 'indirect-poll', via, conninfo, round: suspicion.round, timeoutMs });
}

export function ingestIndirectAnswer(suspicion: Suspicion, via: string, sees: boolean | null): void {
  if (!suspicion.answers.has(via)) return;
  suspicion.answers.set(via, sees === null ? 'no-answer' : sees ? 'sees' : 'does-not');
}

/** A server reads its clock and the time of the last message one after the other. */
const clockSlackMs = 1000;

/**
 * Finds a server whose WAL receiver still gets messages from the master, by polls since the suspicion began.
 * `until` is when its last message will be T old.
 */
function hearsMaster(
  k: Keeper,
  suspicion: Suspicion,
  master: Voter,
): { readonly name: string; readonly until: number } | null {
  for (const voter of votersOf(k)) {
    const link = linkOf(k, voter.name);
    if (link === undefined || link.observation === null || !seenSince(link, suspicion.since)) continue;
    const age = link.observation.walReceiver?.lastMessageAgeMs ?? Number.POSITIVE_INFINITY;
    // A negative age means that the server's clock was set back, and no message has arrived since.
    if (age < -clockSlackMs) continue;
    const until = link.observedAt + failoverTimeMs(k.settings) - age;
    if (k.now < until && streamsFrom(link.observation, master)) return { name: voter.name, until };
  }
  return null;
}

/**
 * Remembers when any WAL receiver last got a message from the master. Even if that stream is cut later, the
 * master was alive until then and may have renewed its votes.
 */
export function ingestHearing(k: Keeper, arrived: Arrived): void {
  if (ignoresStreams(k, masterLink(k))) return;
  k.seenByPeerAt = Math.max(k.seenByPeerAt, masterHeardAt(k, arrived));
}

/** When that server's WAL receiver last had a message of the master; -Infinity = the answer shows none. */
export function masterHeardAt(k: Keeper, arrived: Arrived): number {
  if (arrived.answer.kind !== 'observed') return Number.NEGATIVE_INFINITY;
  const { observation } = arrived.answer;
  // Include a master that a failover request has given up.
  const master = allServers(k.forced?.before ?? k.registry).get(k.registry?.master ?? '');
  const age = observation.walReceiver?.lastMessageAgeMs ?? Number.POSITIVE_INFINITY;
  if (master === undefined || age < -clockSlackMs || !streamsFrom(observation, master))
    return Number.NEGATIVE_INFINITY;
  return arrived.sentAt - Math.max(0, age);
}

/**
 * After a crash, polling a peer on the open session tells as much as asking it. Only peers not polled within
 * this time are asked. Otherwise N nodes would start N x N processes just before an election.
 */
const pollFirstMs = (k: Keeper): number => pollTimeoutMs(k.settings) / 2;

/** After a crash, a fresh poll that shows the peer no longer streaming stands in for the peer's answer. */
function lostItToo(k: Keeper, suspicion: Suspicion, peer: string): boolean {
  const link = linkOf(k, peer);
  return suspicion.fast && link !== undefined && seenSince(link, suspicion.since);
}

export type Verdict = 'pending' | 'gone' | 'seen';

/** Weighs a running suspicion. */
export function evaluateSuspicion(k: Keeper, turn: Turn, role: Standby): Verdict {
  const { suspicion } = role;
  const link = masterLink(k);
  const master = link === undefined ? undefined : voterNamed(k, link.voter);
  if (suspicion === null || link === undefined || master === undefined) return 'seen';
  const noMore = isMasterNoMore(k, link);
  if (link.session === 'open' && link.lastAlive > suspicion.since && !noMore)
    return ended(k, turn, role, 'master-back', '');
  for (const [peer, answer] of suspicion.answers) {
    if (answer === 'sees') return ended(k, turn, role, 'master-seen-by-peer', peer);
  }
  const late = due(k, turn, suspicion.deadline);
  // The streams usually end within milliseconds of a crash.
  const crashPollMs = Math.min(100, 10 + (k.now - suspicion.since) / 4);
  for (const voter of votersOf(k)) {
    const peer = linkOf(k, voter.name);
    if (peer === undefined || voter.name === master.name) continue;
    // After a crash, a server that has lost its stream has nothing more to show.
    const isDone =
      seenSince(peer, suspicion.since) && peer.observation !== null && !streamsFrom(peer.observation, master);
    observe(k, turn, peer, !suspicion.fast ? 100 : isDone ? pollTimeoutMs(k.settings) : crashPollMs);
  }
  const hearer = noMore || ignoresStreams(k, link) ? null : hearsMaster(k, suspicion, master);
  if (hearer !== null) {
    // The last message of a silent master will soon be older than T, and the WAL senders of a crashed one will
    // soon have exited. Keep the suspicion, so the verdict is on time.
    const ageing =
      (!suspicion.fast || hasCrashEvidence(k, link)) &&
      k.now - suspicion.since < 2 * k.settings.keepaliveTimeMs;
    if (late && !ageing) return ended(k, turn, role, 'master-seen-by-peer', hearer.name);
    // The peers get their time to answer when the stream has ended.
    if (ageing && suspicion.fast)
      role.suspicion = { ...suspicion, deadline: k.now + pollTimeoutMs(k.settings) };
    wake(k, turn, hearer.until);
    if (ageing) wake(k, turn, suspicion.since + 2 * k.settings.keepaliveTimeMs);
    return 'pending';
  }
  const pending = [...suspicion.answers].some(
    ([peer, answer]) => answer === 'pending' && !lostItToo(k, suspicion, peer),
  );
  const isPolled = seenSince(ownLink(k), suspicion.since);
  if (pending && !suspicion.peersAsked && due(k, turn, suspicion.since + pollFirstMs(k)))
    askToPoll(k, turn, suspicion);
  if ((pending || !isPolled) && !late) return 'pending';
  if (!suspicion.fast && !late) return 'pending';
  return answersInTime(link) ? 'pending' : 'gone';
}

function ended(
  k: Keeper,
  turn: Turn,
  role: Standby,
  code: 'master-back' | 'master-seen-by-peer',
  peer: string,
): Verdict {
  note(k, turn, code, { peer, master: k.registry?.master ?? '-' });
  if (code === 'master-seen-by-peer') k.seenByPeerAt = k.now;
  role.suspicion = null;
  role.suspectAfter = k.now + Math.min(1000, k.settings.keepaliveTimeMs / 2);
  return 'seen';
}
