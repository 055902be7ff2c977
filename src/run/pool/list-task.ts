/**
 * Lists those of --pools in pg_keeper.pgbouncer that answer, so that a dead or absent pool fails no switchover.
 * Reports the others to the diagnosis.
 *
 * The next master resumes only the pools that it lists. So a paused pool is added only by a master, which resumes it.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isRunning, isStandby } from '../../host/node/local-server.js';
import {
  type MissingPool,
  missingPoolsComment,
  missingPoolsNotice,
} from '../../postgres/reports/missing-pools.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import { readConfigurationFile } from '../../process/configuration-file.js';
import { reloadBySignal } from '../../process/reload.js';
import { workerLogin } from '../../process/worker-login.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import { consolesSetting } from '../../settings/pgbouncer.js';
import type { Run } from '../context.js';
import { listedPools, writeListedPools } from '../node-files.js';
import { type Peer, peerText } from '../peer-list.js';
import type { PeriodicTask } from '../tasks.js';
import { givenPoolPassword, installedPoolPassword } from './login-task.js';
import { type PoolState, WatchedPool } from './watched-pool.js';

/** The first failure may only be the end of the session. */
const roundsUntilLeftOut = 2;
/** A pool that is being replaced is silent for a while. */
const roundsUntilReported = 10;

export function poolListTask(run: Run, reloadWorker: () => void, ended: AbortSignal): PeriodicTask {
  const { options, logger } = run;
  const { dataDirectory, poolPasswordFile, poolStartedFile } = options;
  const pools = options.pools.map((address) => new WatchedPool(address));
  const notice = new NoticeSessions(() => [workerLogin(dataDirectory)]);
  ended.addEventListener('abort', () => {
    void notice.show(null);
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

  let reported: readonly string[] = [];
  const missingOf = (address: Peer, state: PoolState): readonly MissingPool[] => {
    if (!('rounds' in state)) return [];
    const isAbsent = state.kind === 'absent';
    if (isAbsent && poolStartedFile !== undefined && !existsSync(poolStartedFile)) return [];
    const rounds = isAbsent ? roundsUntilLeftOut : roundsUntilReported;
    return state.rounds < rounds ? [] : [{ ...address, isAbsent, why: state.why }];
  };

  return {
    topic: 'pools',
    fix: "remove the cause; until then a switchover may give the pools' clients errors",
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
      const missing = found.flatMap(({ address, state }) => missingOf(address, state));
      for (const pool of missing.filter((one) => !reported.includes(peerText(one))))
        logger.warn(`this node does not reach the pool ${peerText(pool)}: ${pool.why}`);
      reported = missing.map(peerText);
      const isShown = missing.length > 0 && !ended.aborted;
      await notice.show(isShown ? missingPoolsNotice : null, missingPoolsComment(missing));
    },
  };
}

function warnOfOverride({ options, logger }: Run): void {
  const { entries } = readConfigurationFile(join(options.dataDirectory, setFileName));
  if (entries.some(({ name }) => name === consolesSetting))
    logger.warn(`pgkeeper set overrides --pools; to use them, run pgkeeper set --reset ${consolesSetting}`);
}
