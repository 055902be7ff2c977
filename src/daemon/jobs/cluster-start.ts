/** Ends the pause that `pgkeeper stop` or an aborted upgrade began, once this node is master again. */

import type { Next } from '../../jobs/scheduler.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import type { Disk } from '../../process/disk/disk.js';
import { forgetStart, readStarting } from '../../process/stop-mark.js';
import type { WorkerState } from '../../text/worker-state.js';

const login = { applicationName: 'pgkeeper start', connectTimeoutMs: 2000 };
const resumeTimeoutMs = 10_000;

export interface ClusterStartOptions {
  readonly dataDirectory: string;
  readonly disk: Disk;
  readonly ownConninfo: string;
  readonly state: () => WorkerState;
}

export class ClusterStart {
  readonly #options: ClusterStartOptions;
  /** The mark is read once, because the read would block the worker on a hung disk. */
  #starting: ReturnType<typeof readStarting> = null;

  constructor(options: ClusterStartOptions) {
    this.#options = options;
  }

  async run(): Promise<Next> {
    const { dataDirectory, disk, state } = this.#options;
    this.#starting ??= readStarting(dataDirectory);
    if (this.#starting === null) return 'asleep';
    const isDone =
      !this.#starting.endsPause ||
      state().name === 'standby:connected' ||
      (state().role === 'master' && (await this.#resume()));
    if (!isDone) return 'idle';
    this.#starting = null;
    await disk.write('data').done;
    await forgetStart(dataDirectory);
    return 'asleep';
  }

  #resume(): Promise<boolean> {
    return withClient(this.#options.ownConninfo, login, (client) =>
      queryWithTimeout(client, 'select pgkeeper.resume()', [], resumeTimeoutMs),
    ).then(
      () => true,
      () => false,
    );
  }
}
