/** How a worker promotes its server. This is the model of `promote` in src/postgres/voting/commands.ts. */
import type { Command } from '../../../src/core/model/effects.js';
import type { Server } from './server.js';
import { type Session, toItsEnd } from './session.js';

export function* promote(
  session: Session,
  { names, conninfo }: Extract<Command, { kind: 'promote' }>,
): Generator<number | null, void> {
  const { server } = session;
  if (names !== null) {
    server.alterSystem({ autoNames: names });
    yield null;
  }
  server.alterSystem({ primaryConninfo: conninfo });
  yield null;
  server.alterSystem({ shortRetry: true });
  yield null;
  yield* toItsEnd(session, requestPromotion(session));
}

/** Requests the promotion, reloads, and waits briefly for recovery to end. */
function* requestPromotion({ server }: Session): Generator<number | null, void> {
  const { world } = server.around;
  server.say('is asked to promote');
  server.recovery.requestPromotion();
  yield 5;
  server.reload();
  const until = world.now + 100;
  while (server.inRecovery && world.now < until) yield 2;
}

/**
 * Whether the server's promotion is not yet recorded in the cluster state. Until it is,
 * extension/sql/triggers/cluster_state_forward.sql refuses an operator's changes.
 */
export function awaitsItsRow({ row, branch }: Server): boolean {
  return branch.tli > (row?.promotions.at(-1)?.timeline ?? branch.tli);
}
