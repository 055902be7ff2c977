/**
 * A restarted voter grants no vote for lease_ttl. So when all servers restart together, the master's claim needs that
 * much more time, counted from its restart and not from its last lease.
 */

import { ownLink } from '../links/links.js';
import type { Keeper } from '../model/state.js';

/** True if this master's server has just restarted, and can commit nothing: its gate is closed, and sync is in effect. */
export function hasRestartedClosed(k: Keeper): boolean {
  const { observation, observedAt } = ownLink(k);
  if (k.registry?.master !== k.settings.name || k.registry.syncNeeded === 0) return false;
  return (
    observation?.gate?.state === 'closed' &&
    observation.birthAgeMs + k.now - observedAt < k.settings.leaseTtlMs
  );
}
