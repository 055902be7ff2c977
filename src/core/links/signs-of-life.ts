/**
 * The master's signs of life in an observation: its server, the cluster state of its epoch, and its worker's
 * last contact with each voter. They never prove that a lease has ended; lease/notice.ts does that.
 */

import { matchesNodeName } from '../formats/worker-names.js';
import type { Keeper, Link } from '../model/state.js';
import { compareRegistry, type Observation, type Registry } from '../model/types.js';

/** Records an observation that shows the master writable in the newest epoch, and that held at the time `at`. */
export function noteMaster(k: Keeper, voter: string, observation: Observation, at: number): void {
  const { registry } = k;
  if (registry?.master !== voter || observation.inRecovery || observation.registry?.epoch !== registry.epoch)
    return;
  k.seenMasterEpoch = registry.epoch;
  k.seenMasterAt = at;
  k.brokenElections = 0;
}

/** Records the last contact of the master's worker with this voter, if it has a session there. */
export function followTrace(k: Keeper, link: Link, observation: Observation): void {
  const master = k.registry?.master ?? null;
  link.trace = null;
  if (master === null || master === link.voter || master === k.settings.name) return;
  const loggedAt = link.observedAt - silenceMs(observation, master);
  link.trace = { master, loggedAt, seenAt: link.observedAt };
  link.masterWorkerAt = Math.max(link.masterWorkerAt, loggedAt);
  k.seenByPeerAt = Math.max(k.seenByPeerAt, loggedAt);
}

/** Records since when a server has had no session of its own worker. */
export function noteOwnWorker(link: Link, observation: Observation): void {
  if (Number.isFinite(silenceMs(observation, link.voter))) link.workerGoneSince = null;
  else link.workerGoneSince ??= link.observedAt;
}

/**
 * What the last poll of a lost session showed, for pgkeeper.history. The old master may never report why it
 * was lost. A working master renews its own vote after a third of lease_ttl.
 */
export function lastSeenOf(
  k: Keeper,
  { voter, observation, observedAt, workerGoneSince }: Link,
): Readonly<Record<string, boolean>> {
  if (voter !== k.registry?.master) return {};
  if (observation === null || observation.inRecovery || !Number.isFinite(observedAt))
    return { writable: false };
  const { state, permit } = observation.gate ?? {};
  const withoutLease = permit?.state === 'in-use' || (permit?.state === 'spent' && state === 'closed');
  const { leaseTtlMs } = k.settings;
  // A poll can fall between the ends of a worker and its server, when one fault kills both.
  const diedTogether = workerGoneSince !== null && k.now - workerGoneSince < 0.15 * leaseTtlMs;
  return {
    writable: true,
    workerSilent: !diedTogether && silenceMs(observation, voter) > 0.45 * leaseTtlMs,
    ...(withoutLease ? { withoutLease } : {}),
  };
}

/** The shortest silence among that worker's sessions, by the voter's wall clock. Infinity = it has none. */
function silenceMs({ workers }: Observation, worker: string): number {
  let minMs = Number.POSITIVE_INFINITY;
  for (const { name, silentMs } of workers)
    if (matchesNodeName(name, worker)) minMs = Math.min(minMs, silentMs);
  return Math.max(0, minMs);
}

/**
 * Keeps the newest cluster state. A newer epoch counts as a sign of life of its master, because a whole
 * election can fit between two polls.
 */
export function adopt(k: Keeper, registry: Registry): void {
  if (k.registry !== null && compareRegistry(registry, k.registry) <= 0) return;
  if (k.registry !== null && registry.epoch > k.registry.epoch) k.seenByPeerAt = k.now;
  // The next outage is another one, so its first rounds are logged in full again.
  if (registry.epoch !== k.registry?.epoch) k.logged.clear();
  k.registry = registry;
  k.disturbedAt = k.now;
}
