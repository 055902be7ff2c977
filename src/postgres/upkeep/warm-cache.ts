/**
 * Brings what a master has in its shared buffers into the kernel's cache of a standby. The standby's server reads
 * the files itself, with a function that the workers may call for pg_rewind anyway. So no worker waits for a
 * disk, the memory counts towards the server's unit or container, and the standby's worker need not take part.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { maskedMessageOf } from '../../text/error-text.js';
import { backstopFor, discardClient, openClient, queryWithTimeout } from '../client/connect.js';
import { sqlStateOf } from '../client/failure.js';
import { unavailable } from '../client/optional-objects.js';

export interface WarmingProgress {
  readonly doneBytes: number;
  readonly totalBytes: number;
}

export interface WarmingOptions {
  /** The conninfos of the two servers. */
  readonly master: string;
  readonly standby: string;
  /** How many sessions read at once. */
  readonly readers: number;
  /** The servers end a statement after this time. The caller ends the warming with `signal`. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** Nothing is read while this is true. */
  readonly mustWait: () => boolean;
  readonly onProgress?: (progress: WarmingProgress) => void;
}

/** A row of pgkeeper.buffered_ranges(), of 8 MB at most. The worker passes `ranges` on without parsing it. */
interface Batch {
  readonly bytes: string;
  readonly ranges: string;
}

const connectMs = 3000;
const waitMs = 50;
const listFunction = 'pgkeeper.buffered_ranges()';
const cancelledByReplay = '40001';

/** A file may be missing or shorter: its table is unlogged, or it was dropped or truncated since the list was made. */
const readSql = `select sum(octet_length(pg_read_binary_file(r ->> 0, (r ->> 1)::bigint, (r ->> 2)::bigint, true))) as bytes
  from json_array_elements($1::json) r`;

/**
 * Returns how many bytes the standby has read. Throws the reason of `signal`, or an error whose message says what
 * to do. Either way its sessions are closed.
 */
export async function warmCache(options: WarmingOptions): Promise<number> {
  const { signal, readers, mustWait, onProgress } = options;
  const batches = await inSession(options.master, options, listBatches);
  const totalBytes = batches.reduce((sum, { bytes }) => sum + Number(bytes), 0);
  let doneBytes = 0;
  let readBytes = 0;
  onProgress?.({ doneBytes, totalBytes });
  batches.reverse();
  const read = async (client: pg.Client): Promise<void> => {
    for (let batch = batches.pop(); batch !== undefined; batch = batches.pop()) {
      while (mustWait()) await delay(waitMs, undefined, { signal });
      const bytes = await readBatch(client, batch, options.timeoutMs);
      readBytes += bytes;
      doneBytes += Number(batch.bytes);
      onProgress?.({ doneBytes, totalBytes });
    }
  };
  const sessions = Array.from({ length: Math.min(readers, batches.length) }, () =>
    inSession(options.standby, options, read),
  );
  // A server with few free connections refuses some of the sessions. The others then do all the work.
  const failure = (await Promise.allSettled(sessions)).find((one) => one.status === 'rejected');
  if (doneBytes < totalBytes) throw failure?.reason;
  return readBytes;
}

async function inSession<T>(
  conninfo: string,
  { signal, timeoutMs }: WarmingOptions,
  work: (client: pg.Client, timeoutMs: number) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted();
  const client = await openClient(conninfo, {
    applicationName: 'pgkeeper warm',
    connectTimeoutMs: connectMs,
    whenFull: 'fail',
  });
  const close = (): void => discardClient(client);
  signal.addEventListener('abort', close);
  try {
    signal.throwIfAborted();
    const limits = `set ${backstopFor(timeoutMs)}; set client_connection_check_interval = 200`;
    await queryWithTimeout(client, limits, [], connectMs);
    return await work(client, timeoutMs);
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    signal.removeEventListener('abort', close);
    client.end().catch(() => undefined);
  }
}

async function listBatches(client: pg.Client, timeoutMs: number): Promise<Batch[]> {
  const sql = `begin; select bytes, ranges from ${listFunction}; rollback`;
  try {
    const results = (await queryWithTimeout(
      client,
      sql,
      [],
      timeoutMs,
    )) as unknown as pg.QueryResult<Batch>[];
    return results[1]?.rows ?? [];
  } catch (error) {
    throw new Error(whyNoList(error));
  }
}

function whyNoList(error: unknown): string {
  const state = sqlStateOf(error);
  const message = maskedMessageOf(error);
  const isInside = (error as { readonly where?: unknown }).where !== undefined;
  if (state === '58P01')
    return "the master lacks the library pg_buffercache; install PostgreSQL's contrib package on every node";
  if (state === '42501' && isInside)
    return `${listFunction} must belong to a superuser; as one, run ALTER FUNCTION ${listFunction} OWNER TO CURRENT_USER`;
  if (state === '42501') return unavailable('missing-privilege', listFunction).message;
  if (state === '42883' && !isInside) return unavailable('missing-object', listFunction).message;
  return `the master did not list its buffers: ${message}`;
}

async function readBatch(client: pg.Client, { ranges }: Batch, timeoutMs: number): Promise<number> {
  for (;;) {
    try {
      const { rows } = await queryWithTimeout(client, readSql, [ranges], timeoutMs);
      return Number((rows[0] as { readonly bytes: string | null }).bytes);
    } catch (error) {
      const state = sqlStateOf(error);
      if (state === '42501') throw new Error(unavailable('missing-privilege', 'pg_read_binary_file').message);
      if (state !== cancelledByReplay) throw error;
    }
  }
}
