/** Finds the sessions on a server's vote lock, and terminates those of applications. Any role can take an advisory lock. */
import pg from 'pg';
import { isWorkerOnSql, mayTerminateSql } from '../client/worker-role.js';
import type { SessionContext } from './session-context.js';

/**
 * A condition on `pg_locks l`. `key` is an SQL expression: the cluster's system identifier on a witness, null
 * on a node.
 */
export const isVoteLockSql = (key: string): string => `(l.locktype = 'advisory' and l.objsubid = 1
  and ((l.classid::bigint << 32) | l.objid::bigint)
    = (select coalesce(${key}::bigint, c.system_identifier) from pg_control_system() c))`;

/** Waiting sessions are included, because the lock would pass to the first of them. */
const endSql = (isWitness: boolean): string => `
  select a.pid, pg_get_userbyid(a.usesysid) as role, a.application_name as application, pg_terminate_backend(a.pid)
  from pg_stat_get_activity(null) a
  where a.pid in (select l.pid from pg_locks l where ${isVoteLockSql('$1')})
    and not ${isWorkerOnSql(isWitness)} and ${mayTerminateSql}`;

interface EndedSession {
  readonly pid: number;
  readonly role: string;
  readonly application: string;
}

/** A pool may have hundreds of such sessions. */
const maxNamed = 3;

/** Terminates the sessions on the lock that cannot be a worker's. Describes them, or returns null if there were none. */
export async function endForeignLockers({ client, witness }: SessionContext): Promise<string | null> {
  const { rows } = await client
    .query<EndedSession>(endSql(witness !== null), [witness?.systemIdentifier ?? null])
    .catch((error: unknown) => {
      // A missing right or a full lock table must not cost this session its notice.
      if (error instanceof pg.DatabaseError) return { rows: [] };
      throw error;
    });
  if (rows.length === 0) return null;
  const quoted = JSON.stringify;
  const named = rows
    .slice(0, maxNamed)
    .map(
      ({ pid, role, application }) =>
        `session ${pid} (role ${quoted(role)}, application ${quoted(application)})`,
    );
  return named.join(', ') + (rows.length > maxNamed ? ` and ${rows.length - maxNamed} more` : '');
}
