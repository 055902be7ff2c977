/** Follows a request for a switchover across the change of master. */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { discardClient, openClient, queryWithTimeout } from '../../postgres/client/connect.js';
import { printStderr } from '../../terminal/output.js';
import { answerTimeoutMs } from '../connection/session.js';
import type { WarmingLines } from './warming-lines.js';

export interface RequestRow {
  readonly id: number;
  readonly target: string | null;
  readonly state: string;
  readonly reason: string;
}

const pollMs = 100;

/** The timeout for connecting and for each query. When it expires, the next server is tried. */
const silentMs = 2000;

const forceSql = `set_config('pg_keeper.force_switchover', 'on', true) as force`;
const acceptSql = `set_config('pg_keeper.accept_data_loss', 'on', true) as accept`;

/** The request of a master that stops. Without it, that master's clients, unlogged rows and slots would be lost too. */
export const handoverSql = `select pgkeeper.switchover($1)::int as id from ${forceSql}, ${acceptSql}`;

/** What a move is assumed to need after the warming, at least. */
const moveMs = 10_000;

/**
 * The statement and the values that request a switchover. The warming gets half of the time that the move itself
 * leaves of `timeoutMs`, so that it is not what makes a command time out.
 */
export function switchoverQuery(
  target: string | null,
  timeoutMs: number,
  { force, acceptDataLoss }: { readonly force?: boolean; readonly acceptDataLoss?: boolean } = {},
): [string, readonly unknown[]] {
  const warmMs = Math.min(Math.max(0, Math.floor((timeoutMs - moveMs) / 2)), 999_999_999);
  const sql = `select pgkeeper.switchover($1)::int as id from set_config('pg_keeper.warm_ms', $2, true) as warm`;
  const parts = [sql, ...(force === true ? [forceSql] : []), ...(acceptDataLoss === true ? [acceptSql] : [])];
  return [parts.join(', '), [target, String(warmMs)]];
}

/** Polls the request on whichever server is master. Returns null if it has not finished in time. */
export async function untilFinished(
  conninfos: readonly string[],
  id: number,
  timeoutMs: number,
  tell: (line: string) => void = printStderr,
  warming: WarmingLines | null = null,
): Promise<RequestRow | null> {
  const until = performance.now() + timeoutMs;
  let session: pg.Client | null = null;
  let place = 0;
  let shownState = '';
  try {
    while (performance.now() < until) {
      try {
        session ??= await openClient(conninfos[place] ?? '', {
          applicationName: 'pgkeeper',
          connectTimeoutMs: silentMs,
        });
        const request = await readRequest(session, id, Math.min(silentMs, answerTimeoutMs(until)));
        // The outcome of the warming is told after `running` and before any later state.
        if (
          request?.target != null &&
          (shownState === 'running' || !/^(asked|running|refused)$/.test(request.state))
        )
          await warming?.poll(session, id, request.target, Math.min(silentMs, answerTimeoutMs(until)));
        if (request !== null && request.state !== shownState) {
          shownState = request.state;
          if (!isFinished(shownState))
            tell(`${shownState}: ${request.reason || 'the worker has not started on it yet'}`);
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
async function readRequest(client: pg.Client, id: number, timeoutMs: number): Promise<RequestRow | null> {
  const sql = `select id::int as id, target, state, reason from pgkeeper.requests where id = $1 and not pg_is_in_recovery()`;
  const [row] = (await queryWithTimeout(client, sql, [id], timeoutMs)).rows as RequestRow[];
  return row ?? null;
}

/**
 * Removes repeated reasons. Without a target, a reason that applies to all standbys is given once for each.
 */
export function withoutRepeatedReasons(reason: string): string {
  return [...new Set(reason.split('; '))].join('; ');
}
