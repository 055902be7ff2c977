/**
 * A worker's queries besides the regular poll: the failover request, the desired synchronous_standby_names,
 * and whether the WAL that a standby needs still exists.
 */

import { formatLsn, type Lsn } from '../../core/formats/lsn.js';
import type { Answer } from '../../core/model/events.js';
import {
  areStandbyNamesUnsetSql,
  configuredStandbyNamesSql,
  isConfiguredStandbyNamesSql,
} from '../client/file-settings.js';
import { isOperatorsLock, operatorLock, operatorLockClass } from './operator-lock.js';
import type { SessionContext } from './session-context.js';

export const isFailoverRequest = isOperatorsLock(operatorLockClass, 'pgkeeper.failover_here(boolean)');

/**
 * An operator's session holds this lock for as long as its failover request stands (pgkeeper.failover on a
 * standby, or `pgkeeper failover`).
 */
export async function readFailoverRequest(session: SessionContext): Promise<Answer> {
  const { rows } = await session.client.query<{ request: number | null }>({
    name: 'failover_request',
    text: `select max(l.objid::bigint)::int as request from pg_locks l where ${isFailoverRequest}`,
  });
  const request = rows[0]?.request ?? null;
  return {
    kind: 'failover-request',
    acceptLoss: request === null ? null : request === operatorLock.acceptLoss,
  };
}

/**
 * A standby requests the whole segment that contains its next byte. A file of any timeline counts, because a
 * new timeline starts with a copy of the segment in which it forked.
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
 * Reads the desired configuration from the operator's files. postgresql.auto.conf is skipped, because it has
 * the worker's override. If no line of the files is applied, they have an error: an unknown parameter, or a
 * syntax error, at which the view ends. The server then keeps the values that it read before.
 *
 * A list from `pgkeeper set` counts even if its line is lost, and so does the list of a replaced postgresql.conf.
 */
export async function readDesiredSync(session: SessionContext): Promise<Answer> {
  const stored = session.storedSync?.();
  const { rows } = await session.client.query<Omit<Extract<Answer, { kind: 'desired-sync' }>, 'kind'>>({
    name: 'desired_sync',
    text: `with f as materialized (select * from pg_file_settings)
    select case when $1::text is null
          or exists (select from f where ${isConfiguredStandbyNamesSql} and setting = $1)
        then (${configuredStandbyNamesSql('f')}) else $1 end as file,
      exists (select from f where applied) or not exists (select from f) as readable,
      current_setting('synchronous_standby_names') as effective, ${areStandbyNamesUnsetSql} as "isUnset"`,
    values: [stored?.names ?? null],
  });
  const { file: listed = null, readable = true, effective = '', isUnset = false } = rows[0] ?? {};
  const file = stored === undefined || !readable ? listed : stored.orLostList(listed);
  return { kind: 'desired-sync', file, readable, effective, isUnset, storedVersion: stored?.version ?? '' };
}
