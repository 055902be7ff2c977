/** Waits until a change of the registry has given a server its vote, or taken it away. */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { answerTimeoutMs } from '../connection/session.js';

export type Waited = 'done' | 'no-worker' | 'timeout' | 'not-waited';

const pollMs = 50;

/** A running worker is visible within this time. If none is, nothing will apply the change. */
const workerTimeoutMs = 2000;

/**
 * Waits until the master's worker, which changes one voter at a time, has added or removed this one. The
 * worker is recognised by the application_name of its local session, which PostgreSQL cuts at 63 bytes.
 */
export async function waitForVote(
  client: pg.Client,
  node: string,
  wanted: boolean,
  timeoutMs: number,
): Promise<Waited> {
  const started = performance.now();
  for (;;) {
    const row = await pollVote(client, node, answerTimeoutMs(started + timeoutMs));
    if (row === 'silent') return 'timeout';
    const waitedMs = performance.now() - started;
    if ((row?.votes === true) === wanted) return 'done';
    if (row?.worker !== true && waitedMs > Math.min(workerTimeoutMs, timeoutMs)) return 'no-worker';
    if (waitedMs > timeoutMs) return 'timeout';
    await delay(pollMs);
  }
}

interface VoteRow {
  readonly votes: boolean;
  readonly worker: boolean;
}

async function pollVote(
  client: pg.Client,
  node: string,
  timeoutMs: number,
): Promise<VoteRow | undefined | 'silent'> {
  const sql = `select exists (select from jsonb_array_elements(c.voters) v where v ->> 'name' = $1) as votes,
       exists (select from pg_stat_activity a where a.application_name like 'pgk master:%'
         and a.application_name = left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || c.master, 63)) as worker
     from pgkeeper.cluster_state c`;
  try {
    return (await queryWithTimeout(client, sql, [node], timeoutMs)).rows[0] as VoteRow | undefined;
  } catch (error) {
    if (classifyFailure(error).kind === 'timeout') return 'silent';
    throw error;
  }
}
