/** The planned work that the cluster state does not show. */

import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { runningRebuilds } from '../../postgres/registry/rebuilds.js';
import { isOperatorsLock, restartLockClass } from '../../postgres/voting/operator-lock.js';
import { readSetupLeftMs } from './first-hour.js';

export interface RunningWork {
  /** `pgkeeper restart` or `upgrade` runs. Its lock ends with the command, also if that fails or times out. */
  readonly isRestarting: boolean;
  /** The servers that get a fresh copy on request. */
  readonly rebuilds: readonly string[];
  /** The cluster is in its first hour, and has never had a third voter. */
  readonly isBeingSetUp: boolean;
}

export const noWork: RunningWork = { isRestarting: false, rebuilds: [], isBeingSetUp: false };

const timeoutMs = 2000;
const lockSql = `select from pg_locks l where ${isOperatorsLock(restartLockClass, 'pgkeeper.switchover(text)')}`;

export async function readRunningWork(master: pg.Client): Promise<RunningWork> {
  const { rows } = await queryWithTimeout(master, lockSql, [], timeoutMs);
  return {
    isRestarting: rows.length > 0,
    rebuilds: await runningRebuilds(master),
    isBeingSetUp: (await readSetupLeftMs(master)) > 0,
  };
}
