/** Divides the sessions of a managed pool among the databases that are in use. Pure. */

import type { PoolLimits } from './managed.js';
import type { Capacity } from './pool-capacity.js';

/** Leaves a tenth to the write port, and each pool one session for its lookups of passwords. */
export function sessionsPerPool({ available }: Pick<Capacity, 'available'>, pools: number): number {
  return Math.max(2, Math.floor((0.9 * available) / pools) - 1);
}

/** One busy role must leave sessions to the others. */
export const sessionsPerRole = (perDatabase: number): number =>
  Math.max(1, Math.min(20, Math.floor(0.75 * perDatabase)));

export type PoolShare = Pick<PoolLimits, 'perDatabase' | 'perRole' | 'lifetimeSeconds'>;

/**
 * `demands` has a number for each database in use: its sessions, and the clients that wait for one. The result is the
 * highest limit that still leaves some sessions to a database that wakes up.
 */
export function shareOf(limits: PoolLimits, demands: readonly number[]): PoolShare {
  const room = limits.sessions - Math.ceil(limits.sessions / 8);
  const fits = (limit: number): boolean =>
    demands.reduce((sum, one) => sum + Math.min(one, limit), 0) <= room;
  // PgBouncer takes 0 for no limit.
  const highest = limits.perDatabase || limits.sessions;
  let perDatabase = Math.min(highest, limits.sessions);
  if (fits(highest)) return limits;
  while (perDatabase > 1 && !fits(perDatabase)) perDatabase--;
  return {
    perDatabase,
    perRole: Math.min(limits.perRole, sessionsPerRole(perDatabase)),
    // With more busy databases than sessions, each must give its session up soon, or some would never get one.
    lifetimeSeconds: demands.length >= limits.sessions ? 1 : limits.lifetimeSeconds,
  };
}

/** A row of SHOW POOLS. */
export type PoolRow = { readonly database: string; readonly user: string } & Readonly<
  Record<string, unknown>
>;

const sessionColumns = ['sv_active', 'sv_idle', 'sv_used', 'sv_tested'];

/** By database. `ownRole` is the pool's own, whose short tests do not count. */
function sumsOf(
  rows: readonly PoolRow[],
  ownRole: string,
  columns: readonly string[],
): ReadonlyMap<string, number> {
  const sums = new Map<string, number>();
  for (const row of rows.filter(({ user, database }) => user !== ownRole && database !== 'pgbouncer')) {
    const count = columns.reduce((sum, column) => sum + Number(row[column] ?? 0), 0);
    if (count > 0) sums.set(row.database, (sums.get(row.database) ?? 0) + count);
  }
  return sums;
}

export const sessionsOf = (rows: readonly PoolRow[], ownRole: string): ReadonlyMap<string, number> =>
  sumsOf(rows, ownRole, sessionColumns);

export const demandsOf = (rows: readonly PoolRow[], ownRole: string): ReadonlyMap<string, number> =>
  sumsOf(rows, ownRole, [...sessionColumns, 'cl_waiting']);
