/**
 * Watches the source during a rewind or a copy, and aborts the work if the source stops answering. pg_rewind
 * and pg_basebackup would wait forever for a hung server, because its kernel keeps the connection alive. A
 * source that is merely busy still answers.
 */
import { discardClient, openClient, queryWithDeadline } from '../../postgres/client/connect.js';
import { classifyFailure, speaksProtocol } from '../../postgres/client/failure.js';

const pauseMs = 3000;
const askBoundMs = 5000;
/** About ten unanswered polls. A failover that replaces the source is over long before that. */
const silenceBoundMs = 30_000;

interface SourceWatch {
  readonly signal: AbortSignal;
  end(): void;
}

/** Aborts the signal after `silentMs` without an answer. */
function watchSource(source: string, silentMs: number): SourceWatch {
  const controller = new AbortController();
  let answeredAt = performance.now();
  let timer: NodeJS.Timeout | null = null;
  let ended = false;
  const poll = async () => {
    if (await answers(source)) answeredAt = performance.now();
    if (ended) return;
    if (performance.now() - answeredAt >= silentMs) controller.abort();
    else timer = setTimeout(() => void poll(), Math.min(pauseMs, silentMs / 5));
  };
  timer = setTimeout(() => void poll(), Math.min(pauseMs, silentMs / 5));
  return {
    signal: controller.signal,
    end: () => {
      ended = true;
      if (timer !== null) clearTimeout(timer);
    },
  };
}

async function answers(source: string): Promise<boolean> {
  try {
    const client = await openClient(source, {
      applicationName: 'pgkeeper copy',
      connectTimeoutMs: askBoundMs,
    });
    await queryWithDeadline(client, 'select 1', [], askBoundMs);
    discardClient(client);
    return true;
  } catch (error) {
    return speaksProtocol(classifyFailure(error).kind);
  }
}

/** Runs `work` while watching the source. If the source stopped answering, the error says so. */
export async function whileAnswering<T>(
  source: string,
  work: (signal: AbortSignal) => Promise<T>,
  outer?: AbortSignal,
  silentMs = silenceBoundMs,
): Promise<T> {
  const watch = watchSource(source, silentMs);
  const signal = outer === undefined ? watch.signal : AbortSignal.any([watch.signal, outer]);
  try {
    return await work(signal);
  } catch (error) {
    if (!watch.signal.aborted) throw error;
    throw new Error(`the source has not answered for ${silentMs / 1000} s; giving up`, { cause: error });
  } finally {
    watch.end();
  }
}
