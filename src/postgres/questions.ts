/** What a worker asks a server beside the regular look: an operator's word, the wish for synchronous standbys, WAL that a standby needs. */

import { formatLsn, type Lsn } from '../core/formats/lsn.js';
import type { Answer } from '../core/model/events.js';
import { configuredStandbyNamesSql } from './file-settings.js';
import { isOperatorsLock, operatorLock, operatorLockClass } from './operator-lock.js';
import type { SessionContext } from './session-context.js';

export const isFailoverRequest = isOperatorsLock(operatorLockClass, 'pgkeeper.failover_here(boolean)');

/** An operator's session holds this lock as long as it wants to be heeded (pgkeeper.failover on a standby, `pgkeeper failover`). */
export async function readFailoverRequest(session: SessionContext): Promise<Answer> {
  const { rows } = await session.client.query<{ word: number | null }>(
    `select max(l.objid::bigint)::int as word from pg_locks l where ${isFailoverRequest}`,
  );
  const word = rows[0]?.word ?? null;
  return { kind: 'word', acceptLoss: word === null ? null : word === operatorLock.acceptLoss };
}

/**
 * A standby asks for the whole segment in which it needs the next byte. Whatever timeline the file is of: where histories part, the
 * newer one has a copy.
 */
export async function findWal(session: SessionContext, from: Lsn): Promise<Answer> {
  const { rows } = await session.client.query<{ there: boolean }>(
    `select case when pg_is_in_recovery() then true when $1::pg_lsn >= pg_current_wal_flush_lsn() then true else exists (select from pg_ls_waldir() w
       where w.name ~ '^[0-9A-F]{24}$' and substr(w.name, 9) = substr(pg_walfile_name($1::pg_lsn + 1), 9)) end as there`,
    [formatLsn(from)],
  );
  return { kind: 'wal-found', isThere: rows[0]?.there !== false };
}

/**
 * The user's files apart from postgresql.auto.conf, where the keeper's own override lives. Where none of their lines is applied they have a
 * mistake (a syntax error, at which the view ends, or an unknown parameter), and the server goes on by what it has read before.
 */
export async function readWish(session: SessionContext): Promise<Answer> {
  const { rows } = await session.client.query<{ file: string | null; readable: boolean; effective: string }>(`
    with f as materialized (select * from pg_file_settings)
    select (${configuredStandbyNamesSql('f')}) as file,
      exists (select from f where applied) or not exists (select from f) as readable,
      current_setting('synchronous_standby_names') as effective`);
  const { file = null, readable = true, effective = '' } = rows[0] ?? {};
  return { kind: 'wish', file, readable, effective };
}
