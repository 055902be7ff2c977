/** The protocol from worker to guard: one JSON line per order, with times on the host's monotonic clock. */

import { createHash, randomBytes } from 'node:crypto';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import type { GuardOrder, Sparing } from '../../core/guard-deadline.js';
import { replaceFile } from '../files/durable.js';

/**
 * The socket and the shared secret of a data directory's worker and guard. Anybody on the host can connect to
 * an abstract socket, but only the owner of the data directory can read the secret.
 */
export interface GuardMeeting {
  readonly socket: string;
  readonly secret: string;
}

/** The first call for a data directory creates the file. Without `mayWrite` it throws instead. */
export function guardMeeting(dataDirectory: string, mayWrite = true): GuardMeeting {
  const path = join(dataDirectory, 'pgkeeper.guard');
  if (mayWrite && !existsSync(path)) replaceFile(path, randomBytes(24).toString('hex'));
  const secret = readFileSync(path, 'utf8').trim();
  const key = createHash('sha256')
    .update(`${realpathSync(dataDirectory)} ${secret}`)
    .digest('hex')
    .slice(0, 32);
  return { socket: `\0pgkeeper-guard-${key}`, secret };
}

export type GuardMessage =
  | {
      readonly kind: 'end-at';
      readonly atNs: bigint;
      readonly syncWished: boolean;
      readonly proven: boolean;
      readonly sparing?: Sparing;
    }
  | { readonly kind: 'stand-down' };

/** A guard's only message: its answer to the first order with `sparing`. A worker of 0.9.0 replaces a guard that gives none. */
export const sparesAnswer = 'spares\n';

/** `nowMs` is the worker's performance.now(). The deadline is converted to CLOCK_MONOTONIC for the guard. */
export function encodeOrder(order: GuardOrder, nowMs: number, secret: string): string {
  if (order.kind !== 'end-at') return `${JSON.stringify({ secret, kind: 'stand-down' })}\n`;
  const leftMs = Number.isFinite(order.at) ? order.at - nowMs : 0;
  const atNs = process.hrtime.bigint() + BigInt(Math.round(leftMs * 1e6));
  return `${JSON.stringify({ secret, kind: 'end-at', atNs: String(atNs), syncWished: order.syncWished, proven: order.proven, sparing: order.sparing })}\n`;
}

/** Returns null for a malformed or unknown order, and for a wrong secret. */
export function decodeOrder(line: string, secret: string): GuardMessage | null {
  try {
    const {
      kind,
      atNs,
      syncWished,
      proven,
      sparing,
      secret: output,
    } = JSON.parse(line) as Record<string, unknown>;
    if (output !== secret) return null;
    if (kind === 'stand-down') return { kind };
    return kind === 'end-at' && typeof atNs === 'string'
      ? {
          kind,
          atNs: BigInt(atNs),
          syncWished: syncWished === true,
          proven: proven === true,
          ...(sparing ? { sparing: sparing as Sparing } : {}),
        }
      : null;
  } catch {
    return null;
  }
}
