/** Every open session of this process, so that all sessions on one server can be ended together. */
import { ConnectionError } from './failure.js';
import type { Target } from './node-address.js';
import type { ServerStream } from './server-stream.js';

export interface OpenSession {
  readonly address: string;
  readonly conninfo: string;
  readonly openedAt: number;
}

const sessions = new Map<ServerStream, OpenSession>();

export const addressKeyOf = ({ host, port }: Target): string => `${host}:${port}`;

export function trackSession(stream: ServerStream, target: Target, conninfo: string): void {
  stream.once('connect', () =>
    sessions.set(stream, { address: addressKeyOf(target), conninfo, openedAt: performance.now() }),
  );
  stream.once('close', () => sessions.delete(stream));
}

/** The oldest comes first. */
export function openSessions(): readonly OpenSession[] {
  return [...sessions.values()];
}

/** The owner of each session sees the same kind of failure as in a fast shutdown. */
export function leaveServer(address: string, openedBefore: number): void {
  for (const [stream, session] of sessions)
    if (session.address === address && session.openedAt < openedBefore)
      stream.destroy(new ConnectionError('admin-shutdown', 'the server is shutting down'));
}
