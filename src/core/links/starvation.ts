/**
 * Notices that the worker gets too little CPU time, as it does among a hundred running backends. A master's worker
 * then spends what it gets on renewals: its polls and jobs become rare, and its reports and trial logins wait.
 */
import type { Keeper } from '../model/state.js';

/** A shorter delay is usual. */
const minDelayMs = 100;
/** One stall, however long, is no starvation. */
const maxCountedMs = 400;
const starvedFromMs = 500;
/** The count starts again after this long without a delay. */
const calmMs = 2000;
/** A starved worker that does less has fewer delays, although the load goes on. */
const recoveryMs = 8000;

/** Call it at the start of each step. */
export function trackDelays({ delays, now }: Keeper): void {
  const delayMs = now - delays.wakeAt;
  const forgetMs = delays.sumMs < starvedFromMs ? calmMs : recoveryMs;
  if (Math.min(now, delays.wakeAt) - delays.lastAt > forgetMs) delays.sumMs = 0;
  if (delayMs < minDelayMs) return;
  delays.sumMs += Math.min(delayMs, maxCountedMs);
  delays.lastAt = now;
}

export function isStarved({ delays }: Keeper): boolean {
  return delays.sumMs >= starvedFromMs;
}

export function isStarvedMaster(k: Keeper): boolean {
  return k.role.kind === 'master' && k.role.handover === null && isStarved(k);
}

/**
 * Whether work that needs a login, and is due since `since`, still has to wait. A login costs the worker as much as
 * ten renewals. A starved master makes it after a minute, in a calm moment.
 */
export function postponesLogin(k: Keeper, since: number): boolean {
  return isStarvedMaster(k) && (k.now - since < 60_000 || k.now - k.delays.lastAt < calmMs);
}
