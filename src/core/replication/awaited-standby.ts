/**
 * A new master may have no member of R yet, although a standby is about to join it. Commits then wait for that standby
 * as in strict mode, for a limited time. Otherwise some of them would be on one server only.
 */

import { matchesNodeName } from '../formats/worker-names.js';
import { due, type Turn } from '../links/turn.js';
import { isInMaintenance } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';
import { neverCommitsAlone } from './strict-mode.js';

/** A streaming standby joins R within a few polls. */
const joinTimeoutMs = 2000;

/** For a standby that began to stream after the epoch was written, as after its rejoin. */
export function awaitStreamingStandby(k: Keeper, name: string): void {
  k.awaitedStandby ??= { name, until: k.now + joinTimeoutMs };
}

/** After a switchover, the former master is still starting. Commits wait for at most T. */
export function awaitFormerMaster(k: Keeper): void {
  const name = k.registry?.master ?? null;
  k.awaitedStandby = name === null ? null : { name, until: k.now + failoverTimeMs(k.settings) };
}

/** Nobody waits for a server that was stopped on purpose, as for a reboot. */
export function trackAwaitedStandby(k: Keeper, turn: Turn): void {
  if (k.awaitedStandby === null) return;
  const { name, until } = k.awaitedStandby;
  const staysDown =
    isInMaintenance(k.registry, name) ||
    k.own.observation?.stopping?.some((one) => matchesNodeName(one, name));
  if (staysDown === true || due(k, turn, until)) k.awaitedStandby = null;
}

/** True if a master without a synchronous standby holds its commits. */
export function holdsWhenAlone(k: Keeper): boolean {
  return neverCommitsAlone(k) || k.awaitedStandby !== null;
}
