/** Follows a request for a switchover across the change of master. */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { discardClient, openClient, queryWithDeadline } from '../../postgres/client/connect.js';
import { say } from '../../terminal/output.js';
import { answerBoundMs } from '../connection/session.js';

export interface RequestRow {
  readonly id: number;
  readonly target: string | null;
  readonly state: string;
  readonly reason: string;
}

const pollMs = 100;

/** The timeout for connecting and for each query. When it expires, the next server is tried. */
const silentMs = 2000;

/** Polls the request on whichever server is master. Returns null if it has not finished in time. */
export async function untilFinished(
  conninfos: readonly string[],
  id: number,
  timeoutMs: number,
  tell: (line: string) => void = say,
): Promise<RequestRow | null> {
  const until = performance.now() + timeoutMs;
  let session: pg.Client | null = null;
  let place = 0;
  let said = '';
  try {
    while (performance.now() < until) {
      try {
        session ??= await openClient(conninfos[place] ?? '', {
          applicationName: 'pgkeeper',
          connectTimeoutMs: silentMs,
        });
        const request = await readRequest(session, id, Math.min(silentMs, answerBoundMs(until)));
        if (request !== null && request.state !== said) {
          said = request.state;
          if (!isFinished(said)) tell(`${said}: ${request.reason || 'the worker has not started on it yet'}`);
        }
        if (request !== null && isFinished(request.state)) return request;
        if (request !== null) {
          await delay(pollMs);
          continue;
        }
      } catch {
        // This server is stopped or still starting: try the next one.
      }
      if (session !== null) discardClient(session);
      session = null;
      place = (place + 1) % conninfos.length;
      await delay(pollMs / 2);
    }
    return null;
  } finally {
    if (session !== null) discardClient(session);
  }
}

function isFinished(state: string): boolean {
  return /^(done|failed|refused|timed-out)$/.test(state);
}

/** Returns null on a standby, whose copy of the request may be stale. */
async function readRequest(client: pg.Client, id: number, deadlineMs: number): Promise<RequestRow | null> {
  const sql = `select id::int as id, target, state, reason from pgkeeper.requests where id = $1 and not pg_is_in_recovery()`;
  const [row] = (await queryWithDeadline(client, sql, [id], deadlineMs)).rows as RequestRow[];
  return row ?? null;
}

/**
 * Removes repeated reasons. Without a target, a reason that applies to all standbys is given once for each.
 */
export function saidOnce(reason: string): string {
  return [...new Set(reason.split('; '))].join('; ');
}
