/** How a worker asks its server to promote itself: `promote` of src/postgres/commands.ts. */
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
  yield* toItsEnd(session, ask(session));
}

/** The request first, and what is seen of it right after. */
function* ask({ server }: Session): Generator<number | null, void> {
  const { world } = server.around;
  server.say('is asked to promote');
  server.recovery.requestPromotion();
  yield 5;
  server.reload();
  const until = world.now + 100;
  while (server.inRecovery && world.now < until) yield 2;
}

/** Promoted, and without the row of it: extension/sql/triggers/cluster_state_forward.sql refuses what people change. */
export function awaitsItsRow({ row, branch }: Server): boolean {
  return branch.tli > (row?.promotions.at(-1)?.timeline ?? branch.tli);
}
