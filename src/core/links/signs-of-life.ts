/**
 * Signs of life of the master in a look: its server, the row of its epoch, and how long the session of its worker has been silent on each
 * voter. That a lease is over is never concluded from them: lease/notice.ts proves that.
 */

import { mayBeOf } from '../formats/worker-names.js';
import type { Keeper, Link } from '../model/state.js';
import { compareRegistry, type Observation, type Registry } from '../model/types.js';

/** Takes in a look at the master's server, where that shows it as the master of the newest epoch. */
export function noteMaster(k: Keeper, { voter, obsAt }: Link, obs: Observation): void {
  const { registry } = k;
  if (registry?.master !== voter || obs.inRecovery || obs.registry?.epoch !== registry.epoch) return;
  k.seenMasterEpoch = registry.epoch;
  k.seenMasterAt = obsAt;
  k.brokenElections = 0;
}

/** Takes in a look at a voter: is the master's worker there, and when did it last say something? */
export function followTrace(k: Keeper, link: Link, obs: Observation): void {
  const master = k.registry?.master ?? null;
  link.trace = null;
  if (master === null || master === link.voter || master === k.settings.name) return;
  const saidAt = link.obsAt - silenceMs(obs, master);
  link.trace = { master, saidAt, seenAt: link.obsAt };
  k.seenByPeerAt = Math.max(k.seenByPeerAt, saidAt);
}

/** In whichever of its sessions there, by the voter's wall clock. Infinity = it has none. */
function silenceMs({ workers }: Observation, worker: string): number {
  let leastMs = Number.POSITIVE_INFINITY;
  for (const { name, silentMs } of workers) if (mayBeOf(name, worker)) leastMs = Math.min(leastMs, silentMs);
  return Math.max(0, leastMs);
}

/** The newest row counts. One of a newer epoch is a sign of life of its master: a whole election fits between two looks. */
export function adopt(k: Keeper, registry: Registry): void {
  if (k.registry !== null && compareRegistry(registry, k.registry) <= 0) return;
  if (k.registry !== null && registry.epoch > k.registry.epoch) k.seenByPeerAt = k.now;
  k.registry = registry;
}
