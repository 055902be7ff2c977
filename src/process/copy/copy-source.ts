/** Checks the source of a copy before any local data are removed. */
import { randomBytes } from 'node:crypto';
import type pg from 'pg';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import { withClient } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { refuseTablespaces } from './backup-functions.js';
import { hasBaseBackup } from './fill-copy.js';
import type { FillOptions } from './fill-options.js';
import type { Tablespaces } from './outside-paths.js';

export interface CopySource {
  readonly major: number;
  readonly tablespaces: Tablespaces;
  /** The sizes of those outside the data directory, by oid. Empty if the role may not see them. */
  readonly tablespaceBytes: ReadonlyMap<string, number>;
  /** The size of what goes into the data directory, without WAL. Null if the role may not see it. */
  readonly bytes: number | null;
}

const connectTimeoutMs = 10_000;

/**
 * Falls back to a replication connection, like the copy's, if the source has no free connection. Clients
 * whose commits wait for a standby may have taken them all, and only the copy can unblock those clients.
 */
async function withSpace<T>(source: string, ask: (client: pg.Client) => Promise<T>): Promise<T> {
  const options = { applicationName: 'pgkeeper copy', connectTimeoutMs };
  try {
    return await withClient(source, options, ask);
  } catch (error) {
    if (classifyFailure(error).kind !== 'too-many-connections') throw error;
    return await withClient(source, { ...options, replication: 'database' }, ask);
  }
}

/** Throws if the source does not answer, or cannot be copied with this role and the installed programs. */
export async function askSource({ source, binDirectory }: FillOptions): Promise<CopySource> {
  return withSpace(source, async (client) => {
    const { rows } = await client.query<{ may: boolean; major: number }>(
      `select rolreplication or rolsuper as may, ${serverMajorSql} as major
       from pg_roles where rolname = current_user`,
    );
    if (rows[0]?.may !== true) throw new Error('the role may not copy the master: it needs REPLICATION');
    if (!hasBaseBackup(binDirectory)) await refuseTablespaces(client);
    const spaces = await client.query<{ oid: string; place: string }>(
      'select oid::text, pg_tablespace_location(oid) as place from pg_tablespace',
    );
    const tablespaces = new Map(spaces.rows.map(({ oid, place: path }) => [oid, path]));
    const sizes = await client
      .query<{ oid: string; bytes: number }>(
        `select oid::text, pg_tablespace_size(oid)::float8 as bytes from pg_tablespace where pg_tablespace_location(oid) like '/%'`,
      )
      .catch(() => ({ rows: [] }));
    const tablespaceBytes = new Map(sizes.rows.map(({ oid, bytes }) => [oid, bytes]));
    return { major: rows[0].major, tablespaces, tablespaceBytes, bytes: await readCopySize(client) };
  });
}

/**
 * Tests what an ordinary connection cannot: pg_hba.conf has separate rules for replication, and a copy needs
 * two walsenders and a slot. Call this before data are removed for the copy.
 */
export async function tryStreaming({ source, binDirectory, slot }: FillOptions): Promise<void> {
  if (!hasBaseBackup(binDirectory)) return;
  const options = {
    applicationName: 'pgkeeper copy',
    connectTimeoutMs,
    replication: true,
  } as const;
  await withClient(source, options, (files) =>
    withClient(source, options, async (wal) => {
      await files.query('IDENTIFY_SYSTEM');
      const name = `pgkeeper_try_${randomBytes(6).toString('hex')}`;
      if (slot !== undefined) return;
      await wal.query(`CREATE_REPLICATION_SLOT ${name} TEMPORARY PHYSICAL`);
      await wal.query(`DROP_REPLICATION_SLOT ${name}`);
    }),
  );
}

/** The size of what a copy puts into the data directory, without WAL. Null if this role may not see it. */
export async function readCopySize(client: pg.Client): Promise<number | null> {
  try {
    const { rows } = await client.query<{ bytes: string | null }>(
      `select sum(pg_tablespace_size(oid))::text as bytes from pg_tablespace where pg_tablespace_location(oid) not like '/%'`,
    );
    return rows[0]?.bytes == null ? null : Number(rows[0].bytes);
  } catch {
    return null;
  }
}
