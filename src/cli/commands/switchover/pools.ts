/** What a switchover says about the pools before the move. `master` is the conninfo of the present master. */

import type { PoolPoll } from '../../../cluster/polls/pool-poll.js';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import { oldTransactions } from '../../../postgres/upkeep/pool-console.js';

/** A younger transaction is likely to end during the pause. */
const minAgeMs = 2000;

export async function poolWarnings(pools: readonly PoolPoll[], master: string): Promise<readonly string[]> {
  const found = pools.map(async ({ text, isStopped, login }) => {
    if (login === undefined) return isStopped ? `${text}; it does not run, so it is not paused` : [];
    const old = await oldTransactions(login, master, minAgeMs);
    if (old === '') return [];
    return `the pool ${formatHostPort(login)} cannot be paused while these transactions are open: ${old}; wait, or end them with pg_terminate_backend`;
  });
  return (await Promise.all(found)).flat();
}
