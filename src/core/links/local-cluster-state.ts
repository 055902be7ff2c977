/**
 * Does this worker know what stands in the row of its own server? A commit can outlive its session, and keeps that session's vote until its end
 * (P30). So after a write without an answer only a row tells that was read with the own vote in hand; one that is remembered, because somebody has
 * locked the registry meanwhile, is the one of before.
 */

import type { Arrived, Keeper } from '../model/state.js';
import { seenSince } from './links.js';
import { writesRow } from './turn.js';

/** A master whose own vote runs out, while the others keep its lease, ends that session and goes on with a new one. */
export const unanswered = 'the own server took longer for a write than its vote lasts';

export function ingestOwnRow(k: Keeper, { voter, command, answer }: Arrived): void {
  if (voter !== k.settings.name) return;
  const isRead = answer.kind === 'observed' && answer.observation.isRemembered !== true;
  if (writesRow(command) || (isRead && k.own.vote !== null)) k.rowInDoubt = false;
}

export function knowsOwnRow({ own, rowInDoubt }: Keeper): boolean {
  if (own.vote === null || !seenSince(own, own.vote.grantedAt)) return false;
  return !(rowInDoubt && own.obs?.isRemembered === true);
}
