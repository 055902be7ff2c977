/**
 * The system clocks. Decisions use monotonic time. Wall time is for display and to detect a suspended host.
 */
import { uptime } from 'node:os';
import type { Clock } from '../ports.js';
import { onTimeout } from '../postgres/client/timeout.js';

export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  bootMs: () => uptime() * 1000,
  wakeAt: (atMs, callback) => onTimeout(timerMs(atMs - performance.now()), callback),
};

/**
 * Timers count whole milliseconds, and may fire up to one early, which costs the worker a second turn. A long wait
 * can spare that millisecond, and the short ones of an election cannot.
 */
function timerMs(leftMs: number): number {
  return Math.max(0, Math.ceil(leftMs)) + (leftMs > 250 ? 1 : 0);
}
