/** Whether the former master returns as a standby: the forecast before a switchover, and a limited wait after it. */

import { failureText } from '../../../cluster/connection/failure-text.js';
import { withReusedSession } from '../../../cluster/connection/session.js';
import { startFailureOf } from '../../../cluster/diagnosis/subjects/hosts.js';
import { pollCluster } from '../../../cluster/polls/cluster-poll.js';
import { masterStartWarnings } from '../../../cluster/requests/next-start.js';
import { readUntil } from '../../../poll-until.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import { classifyFailure } from '../../../postgres/client/failure.js';
import { withReusedClient } from '../../../postgres/client/reused-sessions.js';
import { parseStreamingError, streamingErrorSql } from '../../../postgres/reports/streaming-error.js';
import { unverified } from '../../../settings/cluster/start-fault.js';
import { printStderr } from '../../../terminal/output.js';
import { maskedMessageOf, messageOf } from '../../../text/error-text.js';

export interface FormerMaster {
  readonly name: string;
  readonly conninfo: string;
}

export interface Return {
  readonly name: string;
  readonly back: boolean;
  readonly waitedMs: number;
  /** Why the server did not count as back at the last poll. Empty if it is back. */
  readonly seen: string;
}

const longestMs = 10_000;
const pollEveryMs = 100;
const answerMs = 2000;

/**
 * A role without pg_monitor sees no status, so it cannot tell a receiver that is only connecting. The received
 * position tells: after a start, it is behind the replayed one until new WAL arrives (P18).
 */
const pollSql = `select pg_is_in_recovery() as standby,
  exists (select from pg_stat_wal_receiver
    where coalesce(status = 'streaming', pg_last_wal_receive_lsn() >= pg_last_wal_replay_lsn())) as streams,
  ${streamingErrorSql} as error`;

export async function waitForFormerMaster(
  { name, conninfo }: FormerMaster,
  timeoutMs: number,
): Promise<Return> {
  const started = performance.now();
  const seen = await readUntil(
    { everyMs: pollEveryMs, timeoutMs: Math.min(timeoutMs, longestMs) },
    () => pollServer(conninfo),
    (problem) => problem === null,
  );
  return { name, back: seen === null, waitedMs: performance.now() - started, seen: seen ?? '' };
}

/** Returns null if the server streams as a standby, or else what is wrong. */
async function pollServer(conninfo: string): Promise<string | null> {
  try {
    return await withReusedClient(
      conninfo,
      { applicationName: 'pgkeeper', connectTimeoutMs: answerMs },
      async (client) => {
        const { rows } = await queryWithTimeout(client, pollSql, [], answerMs);
        const row = rows[0] as
          | { readonly standby: boolean; readonly streams: boolean; readonly error: string | null }
          | undefined;
        if (row?.standby !== true) return 'its server is not a standby';
        if (row.streams) return null;
        const error = parseStreamingError(row.error);
        return `its server is a standby that does not stream yet${error === null ? '' : ` (${error})`}`;
      },
    );
  } catch (error) {
    return failureText(classifyFailure(error)) || messageOf(error);
  }
}

export function backLine({ name, back, waitedMs, seen }: Return): string {
  return back
    ? `${name} is back as a standby after ${(waitedMs / 1000).toFixed(1)} s`
    : `${name} is not back yet: ${seen}. Its worker tries to bring it back; watch pgkeeper status on the new master`;
}

/** `conninfo` leads to the master. Returns the printed warnings. */
export async function warnOfNextStart(conninfo: string, timeoutMs: number): Promise<readonly string[]> {
  const cluster = await withReusedSession(conninfo, pollCluster).catch((error: unknown) => {
    printStderr(`note: ${unverified(maskedMessageOf(error)).text}`);
    return null;
  });
  const warnings = cluster === null ? [] : await masterStartWarnings(cluster, conninfo, timeoutMs);
  for (const text of warnings) printStderr(`warning: ${text}`);
  return warnings;
}

/** Null unless the worker of `name` reports a failed start. `conninfo` leads to another node. */
export async function failedStartLine(name: string, conninfo: string): Promise<string | null> {
  const cluster = await withReusedSession(conninfo, pollCluster).catch(() => null);
  const failure = cluster && startFailureOf(cluster, name);
  return failure && `warning: ${name} ${failure.text}; ${failure.fix}`;
}
