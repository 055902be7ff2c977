/** Judges the watcher's reports. Worker and guard share this rule, so they agree on when a server is spared. */
import type { Watch, WatcherSample } from '../model/permit.js';

/** After a stall of the whole host, the reader may run this long before the server does. */
const wakeUpMs = 1000;

/** `validAt`: when the server showed a valid permit. */
export function newWatch(validAt: number): Watch {
  const never = Number.NEGATIVE_INFINITY;
  return {
    isValid: true,
    sampledAt: validAt,
    reportedAt: validAt,
    confirmedAt: never,
    postmasterAt: validAt,
    wokeAt: never,
    starvedAt: never,
  };
}

/** Call it at least twice in T. Without a watcher, its last report counts until it is too old. */
export function addSample(
  watch: Watch,
  { postmaster, report, isStarved }: WatcherSample,
  now: number,
  failoverMs: number,
): void {
  // A reader that stalls again and again must not excuse a frozen server each time.
  if (now - watch.sampledAt > 0.6 * failoverMs && aliveAt(watch) >= watch.wokeAt) watch.wokeAt = now;
  watch.sampledAt = now;
  if (isStarved === true) watch.starvedAt = now;
  if (postmaster === 'works') watch.postmasterAt = now;
  if (report !== null) {
    watch.isValid = report.isValid;
    watch.reportedAt = now - report.ageMs;
    watch.confirmedAt = watch.reportedAt - report.unconfirmed * failoverMs;
  }
  if (postmaster === 'gone') watch.isValid = false;
}

function aliveAt({ reportedAt, postmasterAt }: Watch): number {
  return Math.min(reportedAt, postmasterAt);
}

/** Until when the server is spared without another sample. */
export function sparedUntil(watch: Watch, failoverMs: number): number {
  if (!watch.isValid) return Number.NEGATIVE_INFINITY;
  return Math.max(aliveAt(watch) + failoverMs, watch.wokeAt + wakeUpMs);
}

/** Until when the samples show that the server writes WAL, and that its standbys confirm it. */
export function confirmedUntil(watch: Watch, failoverMs: number): number {
  return Math.min(
    sparedUntil(watch, failoverMs),
    Math.max(watch.confirmedAt + failoverMs, watch.wokeAt + wakeUpMs),
  );
}
