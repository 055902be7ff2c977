/** The URI that lists all pools. Only libpq can leave a lost host without also ending slow queries. Pure. */
import type { DriverForm } from './driver-forms.js';
import { type Login, type Parameter, uriWith } from './uri-formats.js';

export interface PoolParts extends Login {
  /** For the login at one pool. */
  readonly timeoutSeconds: number;
  /** After this long without an answer, a client gives up its session. */
  readonly silenceSeconds: number;
}

const marginMs = 5000;

/**
 * A pool that is paused, or waits for a new master, does not read. Linux counts that time towards tcp_user_timeout
 * if the client has more to send. So the limit outlasts both waits.
 */
export function silenceSecondsOf(failoverMs: number, pauseMs: number): number {
  return Math.round((Math.max(failoverMs, pauseMs) + marginMs) / 1000);
}

/** Without a driver, the form is for libpq 12 and newer. No form asks for the server's role: every pool leads to the master. */
export function poolFormFor(
  driver: 'libpq' | 'psycopg' | undefined,
  parts: PoolParts,
): Omit<DriverForm, 'leftOut'> {
  const timeouts: readonly Parameter[] = [
    ['connect_timeout', parts.timeoutSeconds],
    ['tcp_user_timeout', 1000 * parts.silenceSeconds],
    // A client that waits for an answer sends nothing, so only these probes can run into tcp_user_timeout.
    ['keepalives_idle', 5],
    ['keepalives_interval', 1],
  ];
  if (driver === undefined)
    return {
      uri: uriWith(parts, timeouts),
      title: 'libpq',
      notes: [
        'This URI is for libpq 12 or newer, and its clients all take the first pool that works. For libpq 16, add --driver libpq. Other drivers need pgkeeper connect.',
      ],
    };
  return {
    uri: uriWith(parts, [['load_balance_hosts', 'random'], ...timeouts]),
    title: driver,
    notes: ['load_balance_hosts needs libpq 16. For an older libpq, leave out --driver.'],
  };
}
