/** Commits of workers on a modelled server. */
import { holdNames, type LinkFailure } from '../../../src/core/model/types.js';
import { namesOf } from './configuration.js';
import type { Server } from './server.js';
import { type Session, toItsEnd } from './session.js';

export class StatementFailure extends Error {
  readonly kind: LinkFailure;
  constructor(kind: LinkFailure, message: string) {
    super(message);
    this.kind = kind;
  }
}

/**
 * Commits that notify run one after the other, those that wait for standbys included (P29). So the registry is written without NOTIFY under
 * hold, and when it sees one wait.
 */
export function notifies({ server, configuration }: Session): boolean {
  const isKept = namesOf(configuration) !== holdNames && !isNotifierWaiting(server);
  return server.kind === 'node' && (isKept || server.alwaysNotifies);
}

function isNotifierWaiting({ clientsNotify, waiters }: Server): boolean {
  return clientsNotify && waiters.length > 0;
}

/**
 * Once it flushes, a COMMIT goes on though its client is gone, and the locks of its session stay until then (P30): the end of the session
 * waits for it. The row is locked meanwhile.
 */
export function* commit<T>(
  session: Session,
  leaseTtlMs: number,
  change: () => T,
  isNotifying = false,
): Generator<number | null, T> {
  const { server } = session;
  const { world } = server.around;
  // As src/postgres/voter-sessions.ts has it: two tries within the deadline of the command.
  const until = world.now + Math.min(2000, leaseTtlMs / 3);
  for (; server.committing !== null || (isNotifying && isNotifierWaiting(server)); yield 5)
    if (world.now >= until) throw new StatementFailure('speaks', 'canceling statement due to lock timeout');
  return yield* toItsEnd(session, flush(server, session, change));
}

function* flush<T>(server: Server, session: Session, change: () => T): Generator<number | null, T> {
  server.committing = session;
  yield server.diskMs + server.around.world.random.tail(1, 20);
  try {
    return change();
  } finally {
    server.committing = null;
  }
}
