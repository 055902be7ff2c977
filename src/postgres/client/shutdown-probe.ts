/**
 * Ends this process's sessions on servers in a smart shutdown. Such a server waits for its sessions, and tells them
 * nothing. Only a new login shows the shutdown.
 */
import { withClient } from './connect.js';
import { sqlStateOf } from './failure.js';
import { leaveServer, type OpenSession, openSessions } from './open-sessions.js';

/** pg_ctl waits four times as long for a shutdown. */
const probeEveryMs = 15_000;
/** A server that starts has no older sessions, so the translated message is not needed. */
const cannotConnectNow = '57P03';
const login = {
  applicationName: 'pgkeeper probe',
  connectTimeoutMs: probeEveryMs,
  isLoginOnly: true,
  whenFull: 'fail',
} as const;

export class ShutdownProbe {
  /** By address. */
  readonly #probedAt = new Map<string, number>();

  /** Starts the probes that are due. `watched` has the addresses whose shutdown shows in another way. */
  run(watched: readonly string[] = []): void {
    const now = performance.now();
    // The newest session has the conninfo that is most likely to be valid still.
    for (const session of openSessions().toReversed()) {
      const since = Math.max(session.openedAt, this.#probedAt.get(session.address) ?? 0);
      if (now - since >= probeEveryMs && !watched.includes(session.address)) this.#probe(session, now);
    }
  }

  #probe({ address, conninfo }: OpenSession, now: number): void {
    this.#probedAt.set(address, now);
    withClient(conninfo, login, async () => undefined).catch((error: unknown) => {
      if (sqlStateOf(error) === cannotConnectNow) leaveServer(address, now);
    });
  }
}

/** For a command that keeps sessions until it is interrupted. */
export function probeShutdownsUntilExit(): void {
  const probe = new ShutdownProbe();
  setInterval(() => probe.run(), probeEveryMs / 5).unref();
}
