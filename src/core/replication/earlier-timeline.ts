/**
 * Standbys on a timeline before this server's. One that has more of it than this server branched off from can never follow. Yet each time it asks
 * it shows as streaming for a moment, and tells its own end as flushed: PostgreSQL lets commits up to there go by that (P31). No look tells where
 * the branch is, so such a node is never both pointed here and among the names before it is known to follow.
 */

import { isSameName, parseStandbyNames } from '../formats/standby-names.js';
import { linkOf, ownLink } from '../links/links.js';
import type { Keeper } from '../model/state.js';
import { hasFlushed } from '../model/types.js';

/** By the last look at it; one that was never seen may be. */
export function isOnEarlierTimeline(k: Keeper, name: string): boolean {
  return (linkOf(k, name)?.obs?.timeline ?? 0) < (ownLink(k).obs?.timeline ?? 0);
}

/**
 * All that it was seen to have was sent from here. Less proves nothing: a walsender shows as streaming before the first word of its standby,
 * and one whose connection is dead goes on showing what that standby had then.
 */
export function isKnownToFollow(k: Keeper, name: string): boolean {
  const received = linkOf(k, name)?.obs?.received;
  const rows = ownLink(k).obs?.replication ?? [];
  return received !== undefined && rows.some((row) => row.name === name && hasFlushed(row, received));
}

/** Would commits go by its word, if it were pointed here? By the row, or by names that have not followed the row yet. */
export function mayConfirmFalsely(k: Keeper, name: string): boolean {
  const { registry } = k;
  if (registry === null || registry.syncWished === 0 || !isOnEarlierTimeline(k, name)) return false;
  if (registry.syncNeeded > 0 && registry.syncMembers.includes(name)) return true;
  const inForce = parseStandbyNames(ownLink(k).obs?.names ?? '');
  return inForce.kind === 'parsed' && inForce.value.names.some((one) => isSameName(one, name));
}
