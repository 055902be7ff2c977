/**
 * Keeps a session through a full lock table. The server accepts no new session in that state, so a vote that
 * is lost cannot be taken again.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Answer } from '../../core/model/events.js';
import { classifyFailure, isLockTableFull } from '../client/failure.js';
import type { SessionContext } from './session-context.js';
import { renew } from './votes.js';

/**
 * Answers `busy` if `work` fails on a full lock table. Use it only for work that changes nothing when it
 * fails, and that takes no session-level lock.
 */
export async function unlessLockTableIsFull(
  session: SessionContext,
  work: () => Promise<Answer>,
): Promise<Answer> {
  try {
    return await work();
  } catch (error) {
    if (!isLockTableFull(error)) throw error;
    return answerBusy(session, error);
  }
}

/** Keeps the session and its vote after a failure that has changed nothing. */
export async function answerBusy(session: SessionContext, error: unknown): Promise<Answer> {
  // The core sends the command again at once, and the server logs each failure.
  await delay(Math.min(250, session.leaseTtlMs() / 20));
  await renew(session);
  return { kind: 'busy', detail: classifyFailure(error).message };
}
