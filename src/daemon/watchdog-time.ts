/** How long systemd lets the worker hang before it restarts it. Pure. */

/** WatchdogSec in deploy/pgkeeper.service. Any other value is the operator's choice. */
export const shippedWatchdogMs = 5000;
/** Below this, a busy host would be mistaken for a hung worker. */
const shortestMs = 1000;
/** With a permit, clients do not wait for the worker. A restart would only add to the load that delays it. */
const sparedMs = 15_000;

/**
 * A master's next worker must have its votes before the guard kills the server, so it gets half of lease_ttl.
 * Other workers get no less than the unit says: they write files synchronously during a rejoin.
 * `graceMs` is worker_grace while the server and its clients can do without this worker, and otherwise 0.
 */
export function watchdogTimeMs(unitMs: number, leaseTtlMs: number, isMaster: boolean, graceMs = 0): number {
  if (unitMs !== shippedWatchdogMs) return unitMs;
  return Math.max(leaseTtlMs / 2, isMaster ? shortestMs : unitMs, Math.min(sparedMs, graceMs / 2));
}
