/**
 * The TCP keepalives with which a server and its proxies notice that a client's host is lost. Pure.
 *
 * There is no tcp_user_timeout. Since Linux 5.11 it also ends a live client that stops reading for that long, such as a
 * pg_dump into a slow pipe. `process/unanswered-sockets.ts` tells those two cases apart instead.
 */

export interface Keepalives {
  readonly idleSeconds: number;
  readonly intervalSeconds: number;
  readonly count: number;
}

/** The kernel gives up after 20 s of silence. */
export const keepalives: Keepalives = { idleSeconds: 5, intervalSeconds: 3, count: 5 };

/** Each value is in the unit of pg_settings. */
export const serverKeepalives: Readonly<Record<string, string>> = {
  tcp_keepalives_idle: String(keepalives.idleSeconds),
  tcp_keepalives_interval: String(keepalives.intervalSeconds),
  tcp_keepalives_count: String(keepalives.count),
  // Without it, a running statement does not notice that its connection has ended.
  client_connection_check_interval: '1000',
};

/** Each worker gives its own server such a value, so it is no choice of the operator. */
export const isDefaultKeepalive = (name: string, value: string): boolean => serverKeepalives[name] === value;

export const poolKeepaliveLines = `; The clients on a lost host must not keep their locks.
tcp_keepidle = ${keepalives.idleSeconds}
tcp_keepintvl = ${keepalives.intervalSeconds}
tcp_keepcnt = ${keepalives.count}`;

/** How long a peer may leave the keepalives unanswered. A value of 0 or NaN leaves that to the kernel, and gives infinity. */
export function unansweredLimitMs({ idleSeconds, intervalSeconds, count }: Keepalives): number {
  if (!(idleSeconds > 0 && intervalSeconds > 0 && count > 0)) return Number.POSITIVE_INFINITY;
  // Data goes out at any time, so a longer idle time must lengthen this limit too.
  return 1000 * (Math.max(0, idleSeconds - keepalives.idleSeconds) + intervalSeconds * count);
}
