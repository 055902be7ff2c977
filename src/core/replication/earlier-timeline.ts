/**
 * Handles standbys on an earlier timeline than this server's. A standby with WAL beyond the fork point can
 * never follow. Yet each time it connects, it shows as streaming for a moment and reports its own end of WAL
 * as flushed. PostgreSQL then releases commits up to that position (P31).
 *
 * No poll shows where the fork is. So until such a node is known to follow, it is never both pointed here and
 * listed in synchronous_standby_names.
 */

import { isSameName, parseStandbyNames } from '../formats/standby-names.js';
import { linkOf, ownLink } from '../links/links.js';
import type { Keeper } from '../model/state.js';
import { hasFlushed } from '../model/types.js';

/** Judged by the node's last observation. True for a node that was never polled. */
export function isOnEarlierTimeline(k: Keeper, name: string): boolean {
  return (linkOf(k, name)?.observation?.timeline ?? 0) < (ownLink(k).observation?.timeline ?? 0);
}

/**
 * True if this server has sent all the WAL that the node was seen to have. Less proves nothing: a walsender
 * shows as streaming before its standby's first reply, and one with a dead connection keeps its last
 * positions.
 */
export function isKnownToFollow(k: Keeper, name: string): boolean {
  const received = linkOf(k, name)?.observation?.received;
  const rows = ownLink(k).observation?.replication ?? [];
  return received !== undefined && rows.some((row) => row.name === name && hasFlushed(row, received));
}

/**
 * Would commits rely on this node's reports if it were pointed here? They would if it is in R, or still in a
 * synchronous_standby_names that lags behind the cluster state.
 */
export function mayConfirmFalsely(k: Keeper, name: string): boolean {
  const { registry } = k;
  if (registry === null || registry.syncWished === 0 || !isOnEarlierTimeline(k, name)) return false;
  if (registry.syncNeeded > 0 && registry.syncMembers.includes(name)) return true;
  const inForce = parseStandbyNames(ownLink(k).observation?.names ?? '');
  return inForce.kind === 'parsed' && inForce.value.names.some((one) => isSameName(one, name));
}
