/**
 * Waits until the new standby streams. It first replays what was written during
 * the copy, however long that takes.
 */
import { type PollOptions, pollUntil } from '../../poll-until.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import type { KeptSession } from '../../postgres/client/kept-session.js';
import { serverProcesses } from '../../process/processes.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';

const timeoutMs = 10_000;
const pollMs = 100;

export interface Stream {
  /** The standby's client address. Null over a Unix socket. */
  readonly address: string | null;
}

export interface Streaming extends Omit<PollOptions, 'everyMs'> {
  readonly name: string;
  /** Returns null while the standby does not stream. */
  readonly poll: () => Promise<Stream | null>;
  /** A sentence that says why it does not stream. */
  readonly cause: () => Promise<string>;
  /** Ends the wait early. It is asked less often than `poll`. */
  readonly cannotStream?: () => Promise<boolean>;
  /** What the operator does after a failure. The default is for `clone`. */
  readonly hints?: readonly string[];
}

export async function untilStreaming({
  name,
  poll,
  cause,
  cannotStream,
  hints = ['When it streams, register it with pgkeeper add-node.'],
  ...polling
}: Streaming): Promise<Stream> {
  let polls = 0;
  const stream = await pollUntil({ ...polling, everyMs: pollMs }, async () => {
    return (await poll()) ?? (++polls % 20 === 0 && (await cannotStream?.()) ? 'never' : null);
  });
  if (stream !== null && stream !== 'never') return stream;
  throw new CommandFailure(exitCodes.timeout, `${name} runs, but does not stream`, [await cause(), ...hints]);
}

/**
 * The title of the startup process, which names the segment being replayed. It shows progress while the
 * server does not accept connections yet.
 */
export function readReplayProgress(dataDirectory: string): string {
  return (
    serverProcesses(dataDirectory).find(({ title }) => /^postgres: .*\bstartup\b/.test(title))?.title ?? ''
  );
}

/** Ignores errors, because the upstream server may be briefly unreachable during the long wait. */
export async function streamOn(session: KeptSession, upstream: string, name: string): Promise<Stream | null> {
  const sql = `select host(client_addr) as address from pg_stat_replication where application_name = $1 and state = 'streaming'`;
  try {
    const { rows } = await session.run(upstream, timeoutMs, (client) =>
      queryWithTimeout(client, sql, [name], timeoutMs),
    );
    return (rows[0] as Stream | undefined) ?? null;
  } catch {
    return null;
  }
}
