/**
 * Whether this worker knows the cluster state on its local server. A commit can outlive its client, and keeps
 * that session's vote until it ends (P30). After an unanswered write, trust the cluster state only if it was
 * read while this worker held the local vote. A remembered one, returned because the registry is locked,
 * predates the write.
 */

import type { Arrived, Keeper } from '../model/state.js';
import { seenSince } from './links.js';
import { writesClusterState } from './turn.js';

/** If a master's local vote expires while the other votes keep its lease, it reconnects and carries on. */
export const unanswered = 'a write on the local server did not finish before its vote expired';

export function ingestLocalClusterState(k: Keeper, { voter, command, answer }: Arrived): void {
  if (voter !== k.settings.name) return;
  const isRead = answer.kind === 'observed' && answer.observation.isRemembered !== true;
  if (writesClusterState(command) || (isRead && k.own.vote !== null)) k.clusterStateInDoubt = false;
}

export function trustsLocalClusterState({ own, clusterStateInDoubt }: Keeper): boolean {
  if (own.vote === null || !seenSince(own, own.vote.grantedAt)) return false;
  return !(clusterStateInDoubt && own.observation?.isRemembered === true);
}
