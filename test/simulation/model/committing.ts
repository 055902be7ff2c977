/** The commits of workers on a modelled server. */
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
 * Whether a write to the registry sends NOTIFY. Commits that notify run one at a time, including their wait
 * for standbys (P29). A worker therefore omits NOTIFY under the commit hold, and when it sees such a commit
 * wait.
 */
export function notifies({ server, configuration }: Session): boolean {
  const mayNotify = namesOf(configuration) !== holdNames && !isNotifierWaiting(server);
  return server.kind === 'node' && (mayNotify || server.alwaysNotifies);
}

function isNotifierWaiting({ clientsNotify, waiters }: Server): boolean {
  return clientsNotify && waiters.length > 0;
}

/**
 * Commits a change. A COMMIT that has begun to flush continues after its client is gone, and the session
 * keeps its locks until it ends (P30). The row stays locked during the flush.
 */
export function* commit<T>(
  session: Session,
  leaseTtlMs: number,
  change: () => T,
  isNotifying = false,
): Generator<number | null, T> {
  const { server } = session;
  const { world } = server.around;
  // As in src/postgres/voting/voter-sessions.ts, two attempts fit into the deadline of the command.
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
