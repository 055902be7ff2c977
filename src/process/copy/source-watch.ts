/**
 * Watches the source during a rewind or a copy, and aborts the work if the source is lost. pg_rewind and
 * pg_basebackup would wait forever for a hung server, because its kernel keeps the connection alive. A host that
 * has lost power does not close the connection either, even after its boot. A source that is merely busy still
 * answers.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { classifyFailure, speaksProtocol } from '../../postgres/client/failure.js';
import { findMaster, type KnownNode } from '../known-nodes.js';

const pauseMs = 1000;
const askTimeoutMs = 5000;
/** A source that nobody has replaced may only be cut off for a while, and a copy may have taken hours. */
const silenceTimeoutMs = 30_000;

export interface WatchOptions {
  readonly source: string;
  /** The nodes that are asked for a new master while the source is silent. */
  readonly nodes?: readonly KnownNode[];
  readonly signal?: AbortSignal;
  /** The work is aborted when the source has not answered for this long. */
  readonly silentMs?: number;
  /** The work has no connection to the source that a restart would break. */
  readonly survivesRestart?: boolean;
}

interface Leadership {
  readonly master: string;
  readonly epoch: number;
}

interface Answer {
  /** The start time of the postmaster. Null if the server refused the session. */
  readonly startedAt: string | null;
  readonly leadership: Leadership | null;
}

/** Null if the source is silent. */
async function ask(source: string, readsState: boolean): Promise<Answer | null> {
  const options = { applicationName: 'pgkeeper copy', connectTimeoutMs: askTimeoutMs };
  try {
    return await withClient(source, options, async (client) => {
      const sql = 'select extract(epoch from pg_postmaster_start_time())::text as started_at';
      const { rows } = await queryWithTimeout(client, sql, [], askTimeoutMs);
      const startedAt = (rows[0] as { readonly started_at: string }).started_at;
      return { startedAt, leadership: readsState ? await leadershipOn(client) : null };
    });
  } catch (error) {
    return speaksProtocol(classifyFailure(error).kind) ? { startedAt: null, leadership: null } : null;
  }
}

/** Null if the cluster state cannot be read. */
function leadershipOn(client: pg.Client): Promise<Leadership | null> {
  return queryWithTimeout(
    client,
    'select master, epoch::float8 from pgkeeper.cluster_state',
    [],
    askTimeoutMs,
  ).then(
    ({ rows }) => (rows[0] as Leadership | undefined) ?? null,
    () => null,
  );
}

/** The name of another node that is the master of a later epoch, or null. */
function successorOf({ master, epoch }: Leadership, nodes: readonly KnownNode[]): Promise<string | null> {
  return findMaster(nodes, master).then(
    (found) => (found.epoch > epoch ? found.name : null),
    () => null,
  );
}

/** Resolves with the reason once the source is lost. Rejects when `ended` is aborted. */
async function untilLost(options: WatchOptions, first: Answer | null, ended: AbortSignal): Promise<string> {
  const { source, nodes = [], silentMs = silenceTimeoutMs, survivesRestart = false } = options;
  const leadership = first?.leadership ?? null;
  let startedAt = first?.startedAt ?? null;
  let answeredAt = performance.now();
  for (;;) {
    await delay(Math.min(pauseMs, silentMs / 5), undefined, { signal: ended });
    const answer = await ask(source, false);
    if (answer !== null) {
      answeredAt = performance.now();
      startedAt ??= answer.startedAt;
      if (!survivesRestart && answer.startedAt !== null && answer.startedAt !== startedAt)
        return 'the source has restarted';
      continue;
    }
    if (performance.now() - answeredAt >= silentMs)
      return `the source has not answered for ${silentMs / 1000} s`;
    const successor = leadership === null ? null : await successorOf(leadership, nodes);
    if (successor !== null) return `the source does not answer, and ${successor} is the master now`;
  }
}

/** Runs `work` while watching the source. If the source was lost, the error says how. */
export async function withSourceWatch<T>(
  options: WatchOptions,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const [lost, ended] = [new AbortController(), new AbortController()];
  // Ask before the work connects, so that no restart can come between the two unnoticed.
  const first = await ask(options.source, (options.nodes ?? []).length > 0);
  untilLost(options, first, ended.signal).then(
    (reason) => lost.abort(reason),
    () => undefined,
  );
  try {
    return await work(
      options.signal === undefined ? lost.signal : AbortSignal.any([lost.signal, options.signal]),
    );
  } catch (error) {
    if (!lost.signal.aborted) throw error;
    throw new Error(`${lost.signal.reason}; giving up`, { cause: error });
  } finally {
    ended.abort();
  }
}
