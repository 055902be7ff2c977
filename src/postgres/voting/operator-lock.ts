/**
 * The advisory locks by which an operator's session asks a standby's worker to take over.
 * extension/sql/functions/failover_here.sql uses the same keys.
 */

/** 'pgkf' */
export const operatorLockClass = 0x70676b66;

export const operatorLock = { takeOver: 1, acceptLoss: 2 } as const;

/** 'pgkp': an operator's session that ends a pause (functions/resume.sql). */
export const resumeLockClass = 0x70676b70;

/** 'pgkr': held on the master by a running `pgkeeper restart` or `upgrade`. Only the pages depend on it. */
export const restartLockClass = 0x70676b72;

/**
 * The second key of the resume lock, computed from the cluster state. It ties the request to the current
 * pause. A session that was left open must not end a later pause, whose master is alive.
 */
export const resumeLockObject = '(version % 2147483647)::int';

/**
 * A condition on pg_locks `l`: this lock is an operator's request. Any role can take any advisory lock. So
 * the holder must be the worker's role, or a role that may call the function that takes the lock.
 * A poll's pg_stat_activity lacks that session (activity.ts).
 */
export const isOperatorsLock = (lockClass: number, functionName: string): string => `l.locktype = 'advisory'
    and l.granted and l.objsubid = 2 and l.classid = ${lockClass}
    and exists (select from pg_stat_get_activity(l.pid) o where o.pid = l.pid and (pg_get_userbyid(o.usesysid) = current_user
      or has_function_privilege(o.usesysid, to_regprocedure('${functionName}')::oid, 'execute')))`;
