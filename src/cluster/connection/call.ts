/** Calls one of the registry's functions that return a boolean. */
import type pg from 'pg';
import { sqlFailure } from './sql-failure.js';

/** `sql` names its result `done`. */
export async function callSqlFunction(
  client: pg.Client,
  sql: string,
  values: readonly unknown[] = [],
): Promise<boolean> {
  try {
    const { rows } = await client.query<{ done: boolean }>(sql, [...values]);
    return rows[0]?.done === true;
  } catch (error) {
    throw sqlFailure(error);
  }
}
