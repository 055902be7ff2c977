/**
 * The system clocks. Decisions use monotonic time. Wall time is for display and to detect a suspended host.
 */
import { uptime } from 'node:os';
import type { Clock } from '../ports.js';

export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  bootMs: () => uptime() * 1000,
  wakeAt: (atMs, callback) => {
    // Round up: setTimeout counts whole milliseconds, and the callback must not run early.
    const timer = setTimeout(callback, Math.max(0, Math.ceil(atMs - performance.now())));
    return () => clearTimeout(timer);
  },
};
