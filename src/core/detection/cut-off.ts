/**
 * Tells whether a standby may be missing what a master acknowledges. Only the role checks depend on it. The data are
 * current while the server gets a master's WAL or has all of it, and while no other node can be master.
 */
import { matchesNodeName } from '../formats/worker-names.js';
import { allServers, linkOf, livingMaster, masterLink, votersOf } from '../links/links.js';
import { isPaused } from '../model/plan.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { failoverTimeMs, type Observation } from '../model/types.js';
import { masterHeardAt } from './suspicion.js';

const never = Number.NEGATIVE_INFINITY;

export function isCutOff(k: Keeper, now: number): boolean {
  const since = now - 2 * failoverTimeMs(k.settings);
  return k.freshness.walAt <= since && mayHaveMaster(k, since);
}

/** This worker's own polls have shown it. A worker that has just started or woken only lacks the proof of the opposite. */
export function isSeenCutOff(k: Keeper): boolean {
  const { observedAt } = k.own;
  return (
    observedAt >= Math.max(k.startedAt, k.awakeSince) + 2 * failoverTimeMs(k.settings) &&
    isCutOff(k, observedAt)
  );
}

const isStreaming = ({ walReceiver }: Observation): boolean => walReceiver?.status === 'streaming';

export function ingestFreshness(k: Keeper, arrived: Arrived): void {
  const link = linkOf(k, arrived.voter);
  if (arrived.answer.kind !== 'observed' || link === undefined) return;
  const { observation } = arrived.answer;
  const { freshness } = k;
  noteAbsence(k, link, observation, arrived.sentAt);
  const ours = k.own.observation;
  if (ours?.inRecovery !== true) return;
  if (link === k.own) {
    // A cascading standby gets keepalives also from an upstream that is cut off. So only new WAL counts.
    const hasGrown = freshness.received !== null && ours.received > freshness.received;
    if (hasGrown && isStreaming(ours)) freshness.walAt = Math.max(freshness.walAt, arrived.sentAt);
    freshness.received = ours.received;
    if (masterLink(k)?.observation?.inRecovery !== true)
      freshness.walAt = Math.max(freshness.walAt, masterHeardAt(k, arrived));
  }
  freshness.walAt = Math.max(freshness.walAt, caughtUpAt(k, link, ours));
}

/** An idle master sends a message only twice in wal_sender_timeout, so the positions are compared. */
function caughtUpAt(k: Keeper, polled: Link, ours: Observation): number {
  const hasAllOf = ({ received, timeline }: Observation): boolean =>
    ours.received >= received && (isStreaming(ours) || ours.timeline === timeline);
  const master = livingMaster(k);
  if (master?.observation) return hasAllOf(master.observation) ? master.observedAt : never;
  // This worker does not reach the master. The master's worker may reach this server or its upstream.
  const { observation } = polled;
  const isVouched =
    masterLink(k)?.session !== 'open' &&
    observation !== null &&
    isStreaming(observation) &&
    hasAllOf(observation);
  return isVouched ? polled.masterWorkerAt : never;
}

/**
 * Records what a poll shows of a master's absence. A refused connection shows nothing, because a firewall may have
 * sent the refusal.
 */
function noteAbsence(k: Keeper, link: Link, observation: Observation, at: number): void {
  const { notMasterAt, unusedAt } = k.freshness;
  const isWitness = link.witness !== null;
  if (!isWitness && !observation.inRecovery) {
    notMasterAt.delete(link.voter);
    unusedAt.delete(link.voter);
    return;
  }
  notMasterAt.set(link.voter, at);
  const since = at - failoverTimeMs(k.settings);
  // A stream whose source is lost shows as streaming until wal_receiver_timeout.
  let isUsed = isStreaming(observation) && at - (observation.walReceiver?.lastMessageAgeMs ?? 0) > since;
  for (const { name, kind } of allServers(k.registry).values()) {
    if (kind !== 'node' || name === k.settings.name) continue;
    const worker = observation.workers.find(
      (one) => matchesNodeName(one.name, name) && at - one.silentMs > since,
    );
    if (worker?.fenced === true)
      notMasterAt.set(name, Math.max(notMasterAt.get(name) ?? never, at - worker.silentMs));
    // That worker may be a master's, and hold this vote.
    else if (worker !== undefined && (notMasterAt.get(name) ?? never) <= since) isUsed = true;
  }
  if (!isUsed) unusedAt.set(link.voter, at);
}

/** Whether some node could have been master all the time since then. */
function mayHaveMaster(k: Keeper, since: number): boolean {
  const { notMasterAt, unusedAt } = k.freshness;
  const hasNone = (times: ReadonlyMap<string, number>, name: string): boolean =>
    (times.get(name) ?? never) <= since;
  const unknown = [...allServers(k.registry).values()].filter(
    ({ name, kind }) => kind === 'node' && name !== k.settings.name && hasNone(notMasterAt, name),
  );
  if (unknown.length === 0) return false;
  // In a pause, the master needs no votes. Nor does the master of two voters, unless the quorum is strict.
  if (isPaused(k) && unknown.some(({ name }) => name === k.registry?.master)) return true;
  const voters = votersOf(k);
  if (voters.length === 2 && k.settings.quorum !== 'strict') return true;
  return voters.filter(({ name }) => hasNone(unusedAt, name)).length > voters.length / 2;
}
