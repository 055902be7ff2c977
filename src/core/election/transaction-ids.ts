/**
 * A new epoch needs a transaction id. If the cluster has none left, every other node would fail in the same way, and only
 * a VACUUM on a writable server helps. So the winner stays in the phase `epoch`, with its votes and its guard.
 */
import { watchVoters } from '../detection/polling.js';
import { tryVotes } from '../lease/lease.js';
import { votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Keeper } from '../model/state.js';
import { holdCommitsDuringClaim } from './election-round.js';

/** The server logs each failure. */
const retryMs = 1000;

export function ingestLackOfIds(k: Keeper, turn: Turn, e: Election, detail: string): void {
  if (e.lackedIdAt === null) note(k, turn, 'no-transaction-ids', { detail });
  e.lackedIdAt = k.now;
  e.mustHold = true;
  e.sent.delete('epoch');
}

/** True until the next write is due. Applications may get ids before that, so their commits are held even with sync off. */
export function awaitsTransactionIds(k: Keeper, turn: Turn, e: Election): boolean {
  if (e.lackedIdAt === null || due(k, turn, e.lackedIdAt + retryMs)) return false;
  holdCommitsDuringClaim(k, turn, e);
  tryVotes(k, turn, votersOf(k), retryMs);
  watchVoters(k, turn);
  return true;
}
