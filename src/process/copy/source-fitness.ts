/**
 * Checks whether a server can be the source of a rewind. Only permanent obstacles count, because the fallback
 * is a full copy. Transient ones (no connection, too many connections, a slow checkpoint) are thrown, and the
 * rejoin is retried.
 */

import type pg from 'pg';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { pollUntil } from '../../poll-until.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { timelineSettledSql } from '../../postgres/upkeep/promotion-checkpoint.js';
import { messageOf } from '../../text/error-text.js';
import { postgresFolders } from './data-layout.js';

const askTimeoutMs = 10_000;

/** Returns why the server cannot be the source, or null if it can. */
export async function sourceProblem(source: string): Promise<string | null> {
  return withClient(
    source,
    {
      applicationName: 'pgkeeper rejoin',
      connectTimeoutMs: askTimeoutMs,
      // pg_rewind needs an ordinary connection.
      whenFull: 'fail',
    },
    async (client) => {
      const { rows } = await queryWithTimeout(
        client,
        `select current_setting('full_page_writes') as full_page_writes`,
        [],
        askTimeoutMs,
      );
      if ((rows[0] as { readonly full_page_writes: string }).full_page_writes !== 'on')
        return 'full_page_writes is off on the master, and pg_rewind needs it';
      const ask: Ask = (text) => queryWithTimeout(client, text, [], askTimeoutMs);
      return (await settleTimeline(ask)) ?? (await unreadableFile(ask));
    },
  );
}

/**
 * Before version 16, pg_rewind also takes the timeline of its target from the last checkpoint. A new master
 * that fails before its first checkpoint can only be copied afresh. So this requests that checkpoint even if
 * no rewind needs it now.
 */
export async function hastenCheckpoint(source: string): Promise<void> {
  const options = { applicationName: 'pgkeeper rejoin', connectTimeoutMs: askTimeoutMs };
  await withClient(source, options, async (client) => {
    const ask: Ask = (text) => queryWithTimeout(client, text, [], askTimeoutMs);
    const { rows } = await ask(`select where ${serverMajorSql} < ${since.rewindWithoutCheckpoint}`);
    if (rows.length > 0) await settleTimeline(ask, { timeoutMs: 0, pauseMs: 0 });
  }).catch(() => undefined);
}

type Ask = (text: string) => Promise<Pick<pg.QueryResult, 'rows'>>;

/**
 * Reads one byte of each file outside PostgreSQL's own folders. An empty file may be a pipe, and is not
 * opened.
 */
const readFilesSql = `with recursive files(path) as (
    select name from pg_ls_dir('.', true, false) name
    where name <> all ('{${postgresFolders.join(',')}}')
    union all
    select path || '/' || pg_ls_dir(path, true, false) from files where (pg_stat_file(path, true)).isdir)
  select count(case when not s.isdir and s.size > 0 then pg_read_binary_file(path, 0, 1, true) end)
  from files, pg_stat_file(path, true) s`;

/** pg_rewind finds an unreadable file only after it has begun to change the data, which are lost then. */
async function unreadableFile(ask: Ask): Promise<string | null> {
  try {
    await ask(`set statement_timeout = ${askTimeoutMs / 2}`);
    await ask(readFilesSql);
    return null;
  } catch (error) {
    if (classifyFailure(error).kind !== 'privilege') return null;
    return `pg_rewind could not read the files of the master: ${messageOf(error)}; run pgkeeper check there`;
  }
}

/**
 * By default a checkpoint is done within 5 min, even a spread one. Much memory and slow disks take longer.
 */
const checkpointTimeouts = { timeoutMs: 30 * 60_000, pauseMs: 500 };

/**
 * Requests a checkpoint and waits for it. pg_rewind reads the source's timeline from pg_control, which shows
 * a promotion only after the next checkpoint. The checkpoint continues if the statement times out. Returns
 * null when it is done, or else the reason.
 */
export async function settleTimeline(
  ask: Ask,
  { timeoutMs, pauseMs } = checkpointTimeouts,
): Promise<string | null> {
  const isSettled = async () => {
    const { rows } = await ask(timelineSettledSql);
    return (rows[0] as { readonly settled: boolean } | undefined)?.settled === true;
  };
  const until = performance.now() + timeoutMs;
  let mayAsk = true;
  if (await isSettled()) return null;
  try {
    await ask(`set statement_timeout = ${askTimeoutMs / 2}`);
    await ask('checkpoint');
  } catch (error) {
    const { kind } = classifyFailure(error);
    if (kind !== 'statement-timeout' && kind !== 'privilege') throw error;
    mayAsk = kind !== 'privilege';
  }
  if (await pollUntil({ everyMs: pauseMs, timeoutMs: until - performance.now() }, isSettled)) return null;
  const what = `the master has written no checkpoint since its promotion, in ${Math.round(timeoutMs / 60_000)} min`;
  if (mayAsk) throw new Error(what);
  return `${what}; grant pg_checkpoint to the role`;
}
