/**
 * Proves that the commit hold is in effect. SHOW is not enough: only the checkpointer switches waiting on,
 * and every walsender keeps its own copy of synchronous_standby_names. The proof has three parts.
 *
 * 1. A new session shows the commit hold. So the postmaster has reloaded, and later processes inherit it.
 * 2. No walsender has a synchronous priority.
 * 3. A marker commit is seen waiting.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import type { Answer } from '../../core/model/events.js';
import { holdNames } from '../../core/model/types.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { discardClient, openClient } from '../client/connect.js';
import { classifyFailure } from '../client/failure.js';
import type { SessionContext } from './session-context.js';

/** The pause after a failed proof. The core retries at once, and each try costs a connection and a commit. */
const againMs = 20;

async function notProven(detail: string): Promise<Answer> {
  await delay(againMs);
  return { kind: 'proven', proven: false, detail };
}

export async function proveHold(session: SessionContext, timeoutMs: number): Promise<Answer> {
  const until = performance.now() + timeoutMs * 0.7;
  const { rows: database } = await session.client.query<{ name: string }>(
    'select current_database() as name',
  );
  const conninfo = withKeywords(session.conninfo, { dbname: database[0]?.name ?? 'postgres' });
  const options = {
    applicationName: 'pgkeeper marker',
    connectTimeoutMs: timeoutMs / 2,
    whenFull: 'any-sender',
  } as const;
  // Clients whose commits wait may have used up all connections. That must not end this session, which holds
  // the vote.
  const marker = await openClient(conninfo, options).catch(maskedMessageOf);
  if (typeof marker === 'string')
    return notProven(`could not open a session to test the commit hold: ${marker}`);
  try {
    const { rows } = await marker.query<{ names: string; pid: number }>(
      `select current_setting('synchronous_standby_names') as names, pg_backend_pid() as pid`,
    );
    if (rows[0]?.names !== holdNames) return notProven('the postmaster has not reloaded yet');
    let outcome: string | null = null;
    commitMarker(marker).then(
      () => {
        outcome = 'a test commit did not wait';
      },
      (error: unknown) => {
        outcome = `a test commit failed: ${maskedMessageOf(error)}`;
      },
    );
    return await watch(session, rows[0].pid, () => outcome, until);
  } finally {
    // Terminate the waiting marker. Its transaction contains only a message that nobody reads.
    discardClient(marker);
    await session.client.query(
      `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'pgkeeper marker' and usename = current_user`,
    );
  }
}

/**
 * A commit waits only if it has a transaction ID and has written WAL. Before PostgreSQL 17, the right to emit a
 * message is that of PUBLIC (deploy/grants.sql). A restore point is the second choice, because the server logs it.
 */
async function commitMarker(marker: pg.Client): Promise<void> {
  const commit = (calls: string): Promise<unknown> =>
    marker.query(`set synchronous_commit = on; select ${calls}`);
  try {
    await commit(`pg_logical_emit_message(true, 'pgkeeper', 'marker')`);
  } catch (error) {
    if (classifyFailure(error).kind !== 'privilege') throw error;
    await commit(`pg_current_xact_id(), pg_create_restore_point('pgkeeper marker')`);
  }
}

async function watch(
  session: SessionContext,
  pid: number,
  outcome: () => string | null,
  until: number,
): Promise<Answer> {
  for (;;) {
    const { rows } = await session.client.query<{ waits: boolean | null; prioritised: number }>(
      `select (select wait_event = 'SyncRep' from pg_stat_activity where pid = $1) as waits,
        (select count(*)::int from pg_stat_replication where sync_priority > 0) as prioritised`,
      [pid],
    );
    const ended = outcome();
    if (ended !== null) return notProven(ended);
    const waits = rows[0]?.waits === true;
    const prioritised = rows[0]?.prioritised ?? 0;
    if (waits && prioritised === 0)
      return { kind: 'proven', proven: true, detail: 'a test commit waits, and no standby is synchronous' };
    if (performance.now() > until) {
      return {
        kind: 'proven',
        proven: false,
        detail: waits
          ? `${prioritised} WAL senders are still synchronous`
          : 'the test commit was not seen waiting',
      };
    }
    await delay(3);
  }
}
