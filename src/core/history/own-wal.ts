/**
 * A standby that is started without standby.signal takes no new timeline: it writes WAL of its own on that of its master. As a standby again it
 * looks like the longest log of that reign, and pg_rewind sees nothing to do.
 */
import { compareRegistry, type Observation } from '../model/types.js';

/** It has replayed all it has, beyond the end of `other`, and has not met the row that `other` has: on one history that cannot be. */
export function hasOwnWal(obs: Observation, other: Observation): boolean {
  const { registry, replayed } = obs;
  if (!obs.inRecovery || replayed <= other.received || replayed < obs.received) return false;
  if (registry === null || other.registry === null || obs.timeline !== other.timeline) return false;
  // Ends without a row are told apart by their elections.
  if (obs.timeline > (registry.promotions.at(-1)?.timeline ?? obs.timeline)) return false;
  return registry.promotionId === other.registry.promotionId && compareRegistry(registry, other.registry) < 0;
}
