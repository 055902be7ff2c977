/** `pgkeeper clone --register`: the wait until the new standby streams. It replays what was written during the copy first, however long that takes. */
import { queryWithDeadline } from '../../../postgres/connect.js';
import type { KeptSession } from '../../../postgres/kept-session.js';
import { serverProcesses } from '../../../process/processes.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { type Patience, whileItGetsOn } from '../../terminal/patience.js';

const boundMs = 10_000;
const pollMs = 100;

export interface Stream {
  /** Where it comes from; null = over a socket. */
  readonly address: string | null;
}

export interface Streaming extends Patience {
  readonly name: string;
  /** Null = it does not stream yet. */
  readonly look: () => Promise<Stream | null>;
}

export async function untilStreaming({ name, look, ...patience }: Streaming): Promise<Stream> {
  const stream = await whileItGetsOn(patience, pollMs, look);
  if (stream !== null) return stream;
  throw new CommandFailure(exitCodes.timeout, `${name} runs, but does not stream; it was not registered`, [
    'Its own log says why; then: pgkeeper add-node on the master.',
  ]);
}

/** The segment that is being replayed is in the title of the startup process; the server itself takes no questions yet. */
export function replayOf(dataDirectory: string): string {
  return (
    serverProcesses(dataDirectory).find(({ title }) => /^postgres: .*\bstartup\b/.test(title))?.title ?? ''
  );
}

/** The server it streams from may be away for a moment in all that time. */
export async function streamOn(session: KeptSession, upstream: string, name: string): Promise<Stream | null> {
  const sql = `select host(client_addr) as address from pg_stat_replication where application_name = $1 and state = 'streaming'`;
  try {
    const { rows } = await session.run(upstream, boundMs, (client) =>
      queryWithDeadline(client, sql, [name], boundMs),
    );
    return (rows[0] as Stream | undefined) ?? null;
  } catch {
    return null;
  }
}
