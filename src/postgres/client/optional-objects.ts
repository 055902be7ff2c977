/** Queries on objects that an older registry lacks, or that the role has not been granted yet. */
import type pg from 'pg';
import { queryWithTimeout } from './connect.js';

export interface Unavailable {
  readonly kind: 'unavailable';
  readonly cause: 'missing-object' | 'missing-privilege';
  /** A sentence for the operator, with the fix. */
  readonly message: string;
}

/** `object` is the name that the operator knows. */
export function unavailable(cause: Unavailable['cause'], object: string): Unavailable {
  const message =
    cause === 'missing-object'
      ? `${object} does not exist in this database; on the master, run pgkeeper migrate, or ALTER EXTENSION pg_keeper UPDATE`
      : `this role lacks a privilege for ${object}; for the workers' role, run deploy/grants.sql on the master`;
  return { kind: 'unavailable', cause, message };
}

/** Throws the error again if it has another cause. */
export function unavailableBy(error: unknown, object: string): Unavailable {
  const code = (error as { readonly code?: unknown } | null)?.code;
  if (code === '42P01' || code === '3F000') return unavailable('missing-object', object);
  if (code === '42501') return unavailable('missing-privilege', object);
  throw error;
}

/** Returns a query function whose calls share one deadline. When it passes, the client is closed. */
export function queriesWithin(client: pg.Client, timeoutMs: number) {
  const endsAt = performance.now() + timeoutMs;
  return async <Row>(sql: string, values: readonly unknown[]): Promise<Row[]> =>
    (await queryWithTimeout(client, sql, values, Math.max(1, endsAt - performance.now()))).rows as Row[];
}

/** SQL for a timestamptz as ISO 8601 text in UTC. It does not depend on DateStyle or TimeZone. */
export function isoTimeSql(expression: string): string {
  return `to_char((${expression}) at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')`;
}
