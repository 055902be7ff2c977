/**
 * SQL in a WAL sender. It counts against max_wal_senders and not against max_connections, so clients cannot
 * use it up. Before PostgreSQL 16 it is the only reserve for a role that is no superuser.
 */
import pg from 'pg';

/** A fresh copy of a node needs this many. */
const sendersLeftFree = 2;

export const isSpareSql = `select current_setting('max_wal_senders')::int
  - (select count(*) from pg_stat_get_wal_senders()) >= ${sendersLeftFree} as is_spare`;

/**
 * A statement with parameters, for the simple query protocol. The server infers their types as it does in the
 * extended protocol, so the statement is not parsed here. The last result is that of the statement.
 */
export function withValues(statement: string, values: readonly unknown[]): string {
  const literals = values.map((value) => (value == null ? 'null' : pg.escapeLiteral(textOf(value))));
  return `deallocate all; prepare pgkeeper as ${statement}\n; execute pgkeeper (${literals.join(', ')})`;
}

/** The text that `pg` would send for a parameter. */
function textOf(value: unknown): string {
  if (Buffer.isBuffer(value)) return `\\x${value.toString('hex')}`;
  if (value instanceof Date) return value.toISOString();
  if (Array.isArray(value)) return `{${value.map(elementOf).join(',')}}`;
  return typeof value === 'object' ? JSON.stringify(value) : String(value);
}

function elementOf(value: unknown): string {
  if (value == null) return 'NULL';
  return Array.isArray(value) ? textOf(value) : `"${textOf(value).replaceAll(/["\\]/g, '\\$&')}"`;
}
