/**
 * Lets periodic jobs share their wake-ups. After a sleep the processor's caches are cold, so waking up costs
 * more than most of these jobs.
 */

/** A timer can fire this much before its time. The job must not run twice for that tick. */
export const earlyMs = 2;

/** The time until the monotonic clock shows the next multiple of `everyMs`. */
export function untilTickMs(everyMs: number, now: number = performance.now()): number {
  return Math.ceil(everyMs + earlyMs - ((now + earlyMs) % everyMs));
}
