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
  // Round up: timers count whole milliseconds, and the callback must not run early.
  wakeAt: (atMs, callback) => onTimeout(Math.max(0, Math.ceil(atMs - performance.now())), callback),
};
