/** What a switchover says about the pools, before and after the move. `master` is the conninfo of the present master. */

import { loadRequestOf } from '../../../cluster/connection/settings-options.js';
import { type PoolPoll, pathProblem, pollPools } from '../../../cluster/polls/pool-poll.js';
import { placeOf } from '../../../core/formats/conninfo.js';
import { targetOf } from '../../../postgres/client/connect.js';
import { oldTransactions } from '../../../postgres/upkeep/pool-console.js';
import { isOwnPool } from '../../../postgres/upkeep/pool-login.js';
import { loadSettings } from '../../../settings/load.js';
import { say } from '../../../terminal/output.js';
import { poolPathFix } from '../../../text/proxy-advice.js';

/** A younger transaction is likely to end during the pause. */
const minAgeMs = 2000;

/** The master's worker pauses the pools, so the master's settings count. */
export async function pollPoolsOf(master: string): Promise<readonly PoolPoll[]> {
  return pollPools(await loadSettings(loadRequestOf(master === '' ? {} : { dbname: master })), master);
}

export async function poolWarnings(pools: readonly PoolPoll[], master: string): Promise<readonly string[]> {
  const found = pools.map(async ({ text, isStopped, login }) => {
    if (login === undefined) return isStopped ? `${text}; it does not run, so it is not paused` : [];
    const old = await oldTransactions(login, master, minAgeMs);
    if (old === '') return [];
    return `the pool ${placeOf(login)} cannot be paused while these transactions are open: ${old}; wait, or end them with pg_terminate_backend`;
  });
  return (await Promise.all(found)).flat();
}

/** Says whether each pool reaches the new master. Returns the printed warnings. */
export async function verifyPools(
  pools: readonly PoolPoll[],
  master: string,
  target: string | null,
): Promise<readonly string[]> {
  const found = pools
    .flatMap(({ login }) => login ?? [])
    .filter(isOwnPool)
    .map(async (login) => {
      const problem = await pathProblem(login, targetOf(master).database, target);
      say(
        problem === null
          ? `the pool ${placeOf(login)} reaches ${target}`
          : `warning: ${problem}; ${poolPathFix}`,
      );
      return problem ?? [];
    });
  return (await Promise.all(found)).flat();
}
