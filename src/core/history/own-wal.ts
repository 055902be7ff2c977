/**
 * Detects a standby that was once started without standby.signal. Such a server takes no new timeline, and
 * writes WAL of its own on its master's. Back as a standby, it seems to have the longest WAL of that timeline
 * span, and pg_rewind finds nothing to do.
 */
import { compareRegistry, type Observation } from '../model/types.js';

/**
 * True if `observation` has replayed all its WAL, beyond the end of `other`, and still lacks the cluster state that
 * `other` has. That is impossible within one history.
 */
export function hasOwnWal(observation: Observation, other: Observation): boolean {
  const { registry, replayed } = observation;
  if (!observation.inRecovery || replayed <= other.received || replayed < observation.received) return false;
  if (registry === null || other.registry === null || observation.timeline !== other.timeline) return false;
  // Unrecorded promotions are told apart by their elections instead.
  if (observation.timeline > (registry.promotions.at(-1)?.timeline ?? observation.timeline)) return false;
  return registry.promotionId === other.registry.promotionId && compareRegistry(registry, other.registry) < 0;
}
