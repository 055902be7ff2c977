/**
 * On the master: logs in through each pool once a minute, as `check` does. The worker report carries the faults.
 * A former master examines the consoles that it could not resume, because its successor may list other pools.
 */

import { faultOfPool, nodeAtPool, pollEach } from '../../cluster/polls/pool-poll.js';
import { needsModule } from '../../cluster/polls/pool-safety.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { Next } from '../../jobs/scheduler.js';
import { Sightings } from '../../jobs/sightings.js';
import type { Situation } from '../../jobs/situation.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { loginRetryMs, type PoolFault } from '../../postgres/reports/worker-report.js';
import type { Settings } from '../../settings/settings.js';
import type { Worker } from '../../worker/worker.js';

export interface PoolWatchOptions {
  readonly worker: Pick<Worker, 'registry' | 'view' | 'isStarved' | 'isDrill'>;
  readonly settings: () => Pick<Settings, 'pgbouncer' | 'ownConninfo'>;
  readonly situation: () => Situation;
  readonly unresumedPools: () => readonly string[];
  readonly onChange: () => void;
}

export class PoolWatch {
  readonly #options: PoolWatchOptions;
  readonly #faults: Sightings<PoolFault>;
  #needingModule: readonly string[] = [];

  constructor(options: PoolWatchOptions) {
    this.#options = options;
    this.#faults = new Sightings(({ address }) => address, options.onChange);
  }

  get faults(): readonly PoolFault[] {
    const watched = this.#consoles().map(formatHostPort);
    return this.#faults.reported.filter(({ address }) => watched.includes(address));
  }

  /** The pools that work now, and would not with a master that lacks the module. */
  get needingModule(): readonly string[] {
    const watched = this.#consoles().map(formatHostPort);
    return this.#needingModule.filter((address) => watched.includes(address));
  }

  #consoles(): readonly string[] {
    const { settings, situation, unresumedPools } = this.#options;
    return settings().pgbouncer.filter((one) => situation().isMaster || unresumedPools().includes(one));
  }

  async run(): Promise<Next> {
    const { worker, settings, situation } = this.#options;
    const { ownConninfo } = settings();
    const consoles = this.#consoles();
    const { registry } = worker;
    if (registry === null || consoles.length === 0 || worker.isDrill()) {
      this.#faults.take([]);
      return 'idle';
    }
    if (!this.#mayJudge()) return loginRetryMs;
    const target = { registry, database: parseTarget(ownConninfo).database, hasMaster: situation().isMaster };
    const polls = await pollEach(consoles, ownConninfo);
    const found = await Promise.all(polls.map((poll, i) => faultOfPool(consoles[i] ?? '', poll, target)));
    const faults = await Promise.all(
      found
        .filter((one) => one !== null)
        .map(async (one) => ({ ...one, node: await nodeAtPool(one.address, registry) })),
    );
    const needing = await Promise.all(
      polls.map(async ({ login }, i) =>
        login !== undefined && found[i] === null && (await needsModule(login)) ? [formatHostPort(login)] : [],
      ),
    );
    if (!this.#mayJudge()) return loginRetryMs;
    this.#needingModule = needing.flat();
    this.#faults.take(faults);
    return this.#faults.isUndecided ? loginRetryMs : this.faults.length > 0 ? 'busy' : 'idle';
  }

  /** A switchover pauses the pools, and an overloaded master answers late. The last result stands. */
  #mayJudge(): boolean {
    const { worker, situation } = this.#options;
    return situation().isCalm && !worker.isStarved() && worker.view().isOverloaded !== true;
  }
}
