/**
 * A worker's housekeeping on the local server. It detects configuration reloads, reads the version of the
 * installed objects, and deletes old events. It has its own session, so that no vote waits for it. A failure
 * has no effect.
 */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';
import { type InstalledSchema, installedSchema } from '../registry/schema-version.js';

export interface Upkeep {
  /** pg_conf_load_time(), as text. */
  readonly confLoadedAt: string;
  /** null = could not be read. */
  readonly schema: InstalledSchema | null;
  readonly deletedEvents: number;
}

/** Few enough to be deleted within milliseconds, whatever the disk does. */
export const eventBatch = 500;

/** Reads only the first rows, so the cost does not grow with the size of the table. */
const deleteSql = `delete from pgkeeper.events e using (
    select f.id, f.at from (select id, at from pgkeeper.events order by id limit ${eventBatch}) f
    where f.at < clock_timestamp() - $1::double precision * interval '1 millisecond' offset 0) old
  where e.id = old.id`;

/**
 * Deletes at most one batch of events older than `retentionMs`, or none if that is null. `name` becomes the
 * session's application_name, unless it is null.
 */
export async function runUpkeep(
  client: pg.Client,
  retentionMs: number | null,
  name: string | null,
  timeoutMs: number,
): Promise<Upkeep> {
  const sql = `select pg_conf_load_time()::text as at,
    set_config('application_name', coalesce($1, current_setting('application_name')), false)`;
  const asked = await queryWithTimeout(client, sql, [name], timeoutMs);
  const schema = await installedSchema(
    async (sql) => (await queryWithTimeout(client, sql, [], timeoutMs)).rows as Record<string, unknown>[],
  ).catch(() => null);
  return {
    confLoadedAt: String((asked.rows[0] as { at?: unknown } | undefined)?.at),
    schema,
    deletedEvents: retentionMs === null ? 0 : await deleteOld(client, retentionMs, timeoutMs).catch(() => 0),
  };
}

/** Settings for a housekeeping write: it does not wait for standbys, and waits at most 100 ms for a lock. */
export function upkeepLimitsSql(timeoutMs: number): string {
  return `set synchronous_commit = local; set lock_timeout = '100ms'; set statement_timeout = ${timeoutMs}`;
}

async function deleteOld(client: pg.Client, retentionMs: number, timeoutMs: number): Promise<number> {
  await queryWithTimeout(client, upkeepLimitsSql(timeoutMs), [], timeoutMs);
  const deleted = await queryWithTimeout(client, deleteSql, [retentionMs], timeoutMs);
  return deleted.rowCount ?? 0;
}
