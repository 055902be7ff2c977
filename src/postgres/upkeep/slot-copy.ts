/**
 * The session that keeps the copy of one logical slot on a standby of PostgreSQL 16. It must be in the slot's
 * database. Its statements can take long: a new slot waits for the master's open transactions, and an advance
 * reads WAL. So nothing else uses this session, and nothing waits for it.
 */

import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { formatLsn } from '../../core/formats/lsn.js';
import { draftNameOf } from '../../core/formats/slot-names.js';
import type { CopyAction } from '../../core/replication/logical-slot-plan.js';
import { queryWithTimeout } from '../client/connect.js';
import { ConnectionError } from '../client/failure.js';
import { KeptSession } from '../client/kept-session.js';

const connectMs = 3000;
const statementMs = 600_000;

export class SlotCopy {
  readonly #session = new KeptSession('pgkeeper slot copy');
  #isBusy = false;
  #hasEnded = false;
  #prepared: pg.Client | null = null;

  get isBusy(): boolean {
    return this.#isBusy;
  }

  async perform(ownConninfo: string, action: CopyAction): Promise<void> {
    this.#isBusy = true;
    try {
      const conninfo = withKeywords(ownConninfo, { dbname: action.slot.database });
      await this.#session.run(conninfo, connectMs, async (client) => {
        if (this.#hasEnded) throw new ConnectionError('cut', 'the session was ended');
        if (this.#prepared !== client) await prepare(client);
        this.#prepared = client;
        await perform(client, action);
      });
    } finally {
      this.#isBusy = false;
    }
  }

  /** The server then cancels a running statement, and drops the draft. */
  end(): void {
    this.#hasEnded = true;
    this.#session.end();
  }
}

/** A platform or a role may refuse these. They run only once, because any error drops the session's draft. */
async function prepare(client: pg.Client): Promise<void> {
  for (const setting of [
    // Without this check, a statement would outlive its session.
    `client_connection_check_interval = '100ms'`,
    // Decoding writes to the server log, and each entry would repeat the statement.
    'log_min_error_statement = panic',
  ])
    await queryWithTimeout(client, `set ${setting}`, [], connectMs).catch(() => undefined);
}

async function perform(client: pg.Client, action: CopyAction): Promise<void> {
  const run = (sql: string, values: readonly unknown[] = []) =>
    queryWithTimeout(client, sql, values, statementMs);
  const { name, plugin } = action.slot;
  const draft = draftNameOf(name);
  const dropDraft = () =>
    run('select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1', [draft]);
  switch (action.kind) {
    case 'draft':
      await dropDraft();
      await run('select pg_create_logical_replication_slot($1, $2, true) where pg_is_in_recovery()', [
        draft,
        plugin,
      ]);
      return;
    case 'finish':
      await run('select pg_copy_logical_replication_slot($1, $2, false) where pg_is_in_recovery()', [
        draft,
        name,
      ]);
      await dropDraft();
      return;
    case 'advance':
      await run('select pg_replication_slot_advance($1, $2::text::pg_lsn) where pg_is_in_recovery()', [
        name,
        formatLsn(action.to),
      ]);
  }
}
