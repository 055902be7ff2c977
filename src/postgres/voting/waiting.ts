/** Waits on a server's session for a condition that is expected within milliseconds. */
import { setTimeout as delay } from 'node:timers/promises';
import { formatLsn } from '../../core/formats/lsn.js';
import type { Awaited } from '../../core/model/effects.js';
import type { SessionContext } from './session-context.js';

const longestWaitMs = 100;
const waitStepMs = 2;

/** Repeats a cheap query until it returns true or the time is up. The poll that follows shows which. */
export async function waitFor(session: SessionContext, wait: Awaited): Promise<void> {
  const until = performance.now() + longestWaitMs;
  const { text, values } = questionOf(wait);
  for (;;) {
    const { rows } = await session.client.query<{ reached: boolean | null }>({
      name: wait.kind,
      text,
      values,
    });
    if (rows[0]?.reached === true || performance.now() > until) return;
    await delay(waitStepMs);
  }
}

function questionOf(wait: Awaited): { readonly text: string; readonly values: unknown[] } {
  switch (wait.kind) {
    case 'writable':
      return { text: 'select not pg_is_in_recovery() as reached', values: [] };
    case 'streaming':
      return {
        text: `select status = 'streaming' and sender_host = $1 and sender_port = $2 as reached from pg_stat_wal_receiver`,
        values: [wait.host, wait.port],
      };
    case 'flushed':
      return {
        text: `select count(*) >= $2 as reached from pg_stat_get_wal_senders() where state = 'streaming' and flush_lsn >= $1::pg_lsn and sent_lsn >= $1::pg_lsn`,
        values: [formatLsn(wait.lsn), wait.count],
      };
  }
}
