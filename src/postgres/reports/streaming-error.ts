/**
 * How commands learn why a standby does not stream. A standby cannot write, and the error does not fit into
 * application_name. So its worker keeps a session on it, whose last statement has the error as a comment.
 * The comment is in base64, which passes every server encoding.
 */
import type pg from 'pg';
import { oneLine } from '../../text/one-line.js';
import { queryWithTimeout } from '../client/connect.js';
import { isWorkerSql } from '../client/worker-role.js';

export const streamingErrorSession = 'pgkeeper streaming error';

const timeoutMs = 3000;

/** The error stays visible until the next statement of that session, or its end. */
export async function showStreamingError(client: pg.Client, error: string): Promise<void> {
  await queryWithTimeout(client, `select -- ${Buffer.from(error).toString('base64')}`, [], timeoutMs);
}

/** Selects the comment, or null. It takes the newest session, because a broken one may linger. */
export const streamingErrorSql = `(select substring(a.query from '^select -- ([A-Za-z0-9+/=]+)$') from pg_stat_activity a
    where a.application_name = '${streamingErrorSession}' and a.query like 'select -- %' and ${isWorkerSql}
    order by a.backend_start desc limit 1)`;

/** track_activity_query_size may have cut the comment. */
export function parseStreamingError(comment: string | null): string | null {
  const error = oneLine(Buffer.from(comment ?? '', 'base64').toString());
  return error === '' ? null : error;
}
