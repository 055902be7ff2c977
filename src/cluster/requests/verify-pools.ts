/** Tests the clients' path after a change of master. */

import { formatHostPort } from '../../core/formats/conninfo.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { isOwnPool } from '../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../process/platform.js';
import { printStderr } from '../../terminal/output.js';
import { poolFixFor } from '../../text/proxy-advice.js';
import { type PoolPoll, pathProblem } from '../polls/pool-poll.js';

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
      const problem = await pathProblem(login, parseTarget(master).database, target);
      printStderr(
        problem === null
          ? `the pool ${formatHostPort(login)} reaches ${target}`
          : `warning: ${problem}; ${poolFixFor(problem, target, localPlatform())}`,
      );
      return problem ?? [];
    });
  return (await Promise.all(found)).flat();
}
