/**
 * After a switchover, the former master may be the only possible synchronous standby, and it is still starting.
 * Commits wait for it as in strict mode, for at most T. Otherwise a routine command would leave some on one server.
 */

import { mayBeOf } from '../formats/worker-names.js';
import { due, type Turn } from '../links/turn.js';
import { isInMaintenance } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, isStrict } from '../model/types.js';

export function awaitFormerMaster(k: Keeper): void {
  const name = k.registry?.master ?? null;
  k.awaitedMaster = name === null ? null : { name, until: k.now + failoverTimeMs(k.settings) };
}

/** Nobody waits for a server that was stopped on purpose, as for a reboot. */
export function trackFormerMaster(k: Keeper, turn: Turn): void {
  if (k.awaitedMaster === null) return;
  const { name, until } = k.awaitedMaster;
  const staysDown =
    isInMaintenance(k.registry, name) || k.own.obs?.stopping?.some((one) => mayBeOf(one, name));
  if (staysDown === true || due(k, turn, until)) k.awaitedMaster = null;
}

/** True if a master without a synchronous standby holds its commits. */
export function holdsWhenAlone(k: Keeper): boolean {
  return isStrict(k.settings) || k.awaitedMaster !== null;
}
