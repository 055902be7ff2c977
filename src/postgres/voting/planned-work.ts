/** Writes the outcome of a request and the end of a pause. Both are registry writes (registry-writes.ts). */
import { sql } from 'kysely';
import type { Command } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { writeOrBusy } from './registry-writes.js';
import type { SessionContext } from './session-context.js';

/** Updates only an open request. A finished request never changes. */
export function writeRequest(
  session: SessionContext,
  { id, state, target, reason, epoch }: Extract<Command, { kind: 'write-request' }>,
): Promise<Answer> {
  return writeOrBusy(session, async (trx) => {
    await trx
      .updateTable('requests')
      .set({
        state,
        target,
        reason,
        epoch: String(epoch),
        changed_at: sql`clock_timestamp()`,
      })
      .where('id', '=', String(id))
      .where('state', 'in', ['asked', 'running', 'handing-over'])
      .execute();
  });
}

export function endPause(session: SessionContext): Promise<Answer> {
  return writeOrBusy(session, async (trx) => {
    await trx.updateTable('cluster_plan').set({ pause: 'off' }).where('pause', '<>', 'off').execute();
  });
}
