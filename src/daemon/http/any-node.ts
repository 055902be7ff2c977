/**
 * Reads from the local server, or from another node if that fails. Unlike a command, it takes the other nodes
 * from the worker's memory: reading the data directory would block the event loop on a stalled disk.
 */

import { failureText } from '../../cluster/connection/failure-text.js';
import type { Session } from '../../cluster/connection/session.js';
import { maskConninfo } from '../../core/formats/conninfo.js';
import { backstopFor, discardClient, withClient } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';

export interface NodeAddress {
  readonly name: string;
  readonly conninfo: string;
}

export type Read<T> =
  | { readonly kind: 'read'; readonly value: T }
  /** `reason` is fit for an HTTP answer. */
  | { readonly kind: 'failed'; readonly reason: string };

const connectTimeoutMs = 2000;
/** Bounds the statements that have no deadline of their own. */
const sessionMs = 10_000;
/** The longest deadline that a read may give a statement. */
export const readTimeoutMs = 4000;

/** Tries `nodes` in their order. Never rejects. */
export async function readFromAny<T>(
  nodes: readonly NodeAddress[],
  read: (session: Session) => Promise<T>,
): Promise<Read<T>> {
  const failures: string[] = [];
  for (const { name, conninfo } of nodes) {
    try {
      return { kind: 'read', value: await readFrom(conninfo, read) };
    } catch (error) {
      failures.push(`${name}: ${maskConninfo(failureText(classifyFailure(error)))}`);
    }
  }
  return { kind: 'failed', reason: `no node could be read (${failures.join('; ')})` };
}

function readFrom<T>(conninfo: string, read: (session: Session) => Promise<T>): Promise<T> {
  return withClient(conninfo, { applicationName: 'pgkeeper', connectTimeoutMs }, async (client) => {
    const timer = setTimeout(() => discardClient(client), sessionMs).unref();
    try {
      await client.query(`set ${backstopFor(readTimeoutMs)}`);
      return await read({ client, conninfo });
    } finally {
      clearTimeout(timer);
    }
  });
}
