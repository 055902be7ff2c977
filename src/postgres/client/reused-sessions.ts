/**
 * Lets a poll reuse the session of the poll before it. A new session costs the server several times as much
 * as the poll itself. Use this only for work that reads, and that leaves no setting or lock in its session. A
 * probe of a login or of a port needs a new connection.
 */
import type pg from 'pg';
import { discardClient, type OpenOptions, openClient, queryWithTimeout, usesWalSender } from './connect.js';
import { preparesQueries } from './prepared.js';

/**
 * A session is closed at this age, however often it is used. So it hides a server that refuses new connections,
 * and holds up a smart shutdown, only for this long. DROP DATABASE waits 5 s for other sessions.
 */
export const sessionLifeMs = 4000;
/** A session that does not answer within this time is replaced. Only a new one shows that the server is silent. */
const silentMs = 500;

type Options = Pick<
  OpenOptions,
  'applicationName' | 'connectTimeoutMs' | 'startupTimeoutMs' | 'needsEarlyAnswer'
>;

interface Reusable {
  readonly key: string;
  readonly endsAt: number;
}

const reusables = new WeakMap<pg.Client, Reusable>();
/** At most one for each conninfo and application_name. */
const idle = new Map<string, { readonly client: pg.Client; readonly timer: NodeJS.Timeout }>();

/** `pg` has these methods, but its types lack them. */
const socketOf = (client: pg.Client) => client as unknown as { ref(): void; unref(): void };

function takeIdle(key: string): pg.Client | undefined {
  const found = idle.get(key);
  idle.delete(key);
  clearTimeout(found?.timer);
  return found?.client;
}

function close(client: pg.Client | undefined): void {
  client?.end().catch(() => undefined);
}

// A server with TLS logs each session that ends without a goodbye.
process.once('exit', () => {
  for (const { client } of idle.values()) close(client);
});

/** Like openClient, but prefers an idle session that still answers. Pass the client to `useBorrowed`. */
export async function borrowClient(conninfo: string, options: Options): Promise<pg.Client> {
  const key = JSON.stringify([conninfo, options.applicationName]);
  const kept = takeIdle(key);
  if (kept !== undefined) {
    socketOf(kept).ref();
    try {
      await queryWithTimeout(kept, 'select', [], Math.min(silentMs, options.connectTimeoutMs));
      return kept;
    } catch {
      discardClient(kept);
    }
  }
  const client = await openClient(conninfo, options);
  // A WAL sender is the reserve of the workers and the standbys.
  if (!usesWalSender(client)) reusables.set(client, { key, endsAt: performance.now() + sessionLifeMs });
  return client;
}

/** Keeps the session for the next poll, or closes it. An idle session does not keep the process alive. */
function giveBack(client: pg.Client): void {
  const reusable = reusables.get(client);
  const leftMs = (reusable?.endsAt ?? 0) - performance.now();
  socketOf(client).unref();
  if (reusable === undefined || leftMs <= 0 || idle.has(reusable.key)) return close(client);
  idle.set(reusable.key, { client, timer: setTimeout(() => close(takeIdle(reusable.key)), leftMs).unref() });
}

/** Like withClient, on a reused session. If `work` throws, the session is closed. */
export async function withReusedClient<T>(
  conninfo: string,
  options: Options,
  work: (client: pg.Client) => Promise<T>,
): Promise<T> {
  return useBorrowed(preparesQueries(await borrowClient(conninfo, options)), work);
}

/** Runs `work`, and then gives the client back. */
export async function useBorrowed<T>(client: pg.Client, work: (client: pg.Client) => Promise<T>): Promise<T> {
  try {
    return await work(client);
  } catch (error) {
    reusables.delete(client);
    throw error;
  } finally {
    giveBack(client);
  }
}
