/** Explains why a command cannot read the registry: it is in another database, not installed, or locked. */

import type pg from 'pg';
import { discardClient, openClient, queryWithTimeout } from '../../postgres/client/connect.js';
import { keepsReadersOut } from '../../postgres/voting/poll.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import type { Session } from '../connection/session.js';
import { installHint } from '../connection/sql-failure.js';

const undefinedObject: ReadonlySet<string> = new Set(['42P01', '42883', '3F000']);

export function isMissingObject(error: unknown): boolean {
  return undefinedObject.has(String((error as { readonly code?: unknown }).code ?? ''));
}

/** Throws if the workers are connected to another database of this server. The registry is in that one. */
export async function refuseOtherDatabase({ client }: Session): Promise<void> {
  const { rows } = await client.query<{ here: string; there: string }>(
    `select current_database() as here, datname as there from pg_stat_activity
     where application_name like 'pgk %' and datname <> current_database() limit 1`,
  );
  const [found] = rows;
  if (found === undefined) return;
  throw new CommandFailure(
    exitCodes.failed,
    `no node is registered in database "${found.here}": the workers of this cluster use database "${found.there}"`,
    [`Name it with -d ${found.there}, or with dbname=${found.there} in a conninfo.`],
  );
}

export async function missingObjects(session: Session): Promise<CommandFailure> {
  await refuseOtherDatabase(session);
  const { rows } = await session.client.query<{ db: string }>('select current_database() as db');
  return new CommandFailure(
    exitCodes.failed,
    `the pgkeeper objects are not in database "${rows[0]?.db ?? ''}"`,
    ['If they are in another database, name it with -d.', installHint],
  );
}

/** The extra time spent on finding a lock after a poll has timed out. */
const lockerTimeoutMs = 1000;

interface Locker {
  readonly pid: number;
  readonly granted: boolean;
  readonly standby: boolean;
}

/**
 * Throws if a lock on cluster_state blocks readers. Opens a new connection, because the one that timed out is
 * closed.
 */
export async function refuseLockedRegistry(conninfo: string): Promise<void> {
  const locker = await lockerOn(conninfo);
  if (locker === undefined) return;
  const { pid, granted, standby } = locker;
  if (standby)
    throw new CommandFailure(
      exitCodes.timeout,
      'pgkeeper.cluster_state is locked by a transaction of the master',
      [
        'Run this command on the master: it names the process. No node can take over until that transaction ends.',
        'If the master is gone, see docs/registry-locked.md.',
      ],
    );
  throw new CommandFailure(
    exitCodes.timeout,
    `process ${pid} ${granted ? 'holds' : 'waits for'} an exclusive lock on pgkeeper.cluster_state, which blocks all readers`,
    [
      `The master keeps running. Wait for that process, or terminate it: SELECT pg_terminate_backend(${pid});`,
    ],
  );
}

async function lockerOn(conninfo: string): Promise<Locker | undefined> {
  const sql = `select l.pid, l.granted, pg_is_in_recovery() as standby from pg_locks l where ${keepsReadersOut} order by l.granted desc`;
  let client: pg.Client | null = null;
  try {
    client = await openClient(conninfo, { applicationName: 'pgkeeper', connectTimeoutMs: lockerTimeoutMs });
    return (await queryWithTimeout(client, sql, [], lockerTimeoutMs)).rows[0] as Locker | undefined;
  } catch {
    return undefined;
  } finally {
    if (client !== null) discardClient(client);
  }
}
