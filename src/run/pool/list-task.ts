/**
 * Lists those of --pools in pg_keeper.pgbouncer that answer, so that a dead or absent pool fails no switchover.
 *
 * The next master resumes only the pools that it lists. So a paused pool is added only by a master, which resumes it.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readConfigurationFile } from '../../process/configuration-file.js';
import { reloadBySignal } from '../../process/reload.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import { consolesSetting } from '../../settings/pgbouncer.js';
import { isRunning, isStandby } from '../../setup/node/local-server.js';
import type { Run } from '../context.js';
import { listedPools, writeListedPools } from '../node-files.js';
import { peerText } from '../peer-list.js';
import type { PeriodicTask } from '../tasks.js';
import { givenPoolPassword, installedPoolPassword } from './login-task.js';
import { type PoolState, WatchedPool } from './watched-pool.js';

/** The first failure may only be the end of the session. */
const roundsUntilLeftOut = 2;
/** A pool that is being replaced is silent for a while. */
const roundsUntilReported = 10;

export function poolListTask(run: Run, reloadWorker: () => void, ended: AbortSignal): PeriodicTask {
  const { options, logger } = run;
  const { dataDirectory, poolPasswordFile } = options;
  const pools = options.pools.map((address) => new WatchedPool(address));
  ended.addEventListener('abort', () => {
    for (const pool of pools) pool.end();
  });
  if (!existsSync(poolPasswordFile ?? ''))
    logger.info(`this node pauses no pool until ${poolPasswordFile} exists`);

  const belongs = async (pool: WatchedPool, state: PoolState, password: string): Promise<boolean> => {
    if (listedPools(options).includes(pool.address))
      return !('rounds' in state) || state.rounds < roundsUntilLeftOut;
    if ('rounds' in state || (await installedPoolPassword(options)) !== password) return false;
    if (state.kind === 'active') return true;
    if (isStandby(dataDirectory)) return false;
    await pool.command('RESUME', password);
    logger.info(`resumed the pool ${peerText(pool.address)}, which a former master has left paused`);
    return true;
  };

  return {
    topic: 'pools',
    fix: "let this node reach the pool's port; until then a switchover gives the pool's clients errors",
    perform: async () => {
      const password = givenPoolPassword(options);
      if (password === null || !isRunning(dataDirectory)) return;
      const found = await Promise.all(
        pools.map(async (pool) => {
          const state = await pool.state(password);
          return { address: pool.address, state, isListed: await belongs(pool, state, password) };
        }),
      );
      if (ended.aborted) return;
      const before = listedPools(options);
      const changed = found.filter(({ address, isListed }) => isListed !== before.includes(address));
      if (changed.length > 0) {
        writeListedPools(
          options,
          found.flatMap(({ address, isListed }) => (isListed ? address : [])),
        );
        reloadWorker();
        await reloadBySignal(dataDirectory);
        warnOfOverride(run);
      }
      for (const { address, state } of changed)
        logger.info(
          'why' in state
            ? `a switchover no longer pauses the pool ${peerText(address)}: ${state.why}`
            : `a switchover now pauses the pool ${peerText(address)}`,
        );
      const problems = found.flatMap(({ address, state }) =>
        state.kind === 'silent' && state.rounds >= roundsUntilReported
          ? `${peerText(address)}: ${state.why}`
          : [],
      );
      if (problems.length > 0) throw new Error(problems.join('; '));
    },
  };
}

function warnOfOverride({ options, logger }: Run): void {
  const { entries } = readConfigurationFile(join(options.dataDirectory, setFileName));
  if (entries.some(({ name }) => name === consolesSetting))
    logger.warn(`pgkeeper set overrides --pools; to use them, run pgkeeper set --reset ${consolesSetting}`);
}
