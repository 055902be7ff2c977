/** What a worker still does when a forced failover or a take-over has removed its node. */

import { fencedConninfo } from '../../core/detection/following.js';
import type { Note, ReasonRecord } from '../../core/model/reasons.js';
import type { Next } from '../../jobs/scheduler.js';
import { withClient } from '../../postgres/client/connect.js';
import { recordEvents } from '../../postgres/voting/registry-writes.js';
import { setLostWalAside } from '../../process/copy/lost-wal.js';
import { findMaster } from '../../process/known-nodes.js';
import { reloadBySignal } from '../../process/reload.js';
import type { ServerControl } from '../../process/server-control.js';
import type { Worker } from '../../worker/worker.js';

const session = { applicationName: 'pgkeeper upkeep', connectTimeoutMs: 3000 };
/** The new cluster may refuse this host for good. */
const maxReportTries = 12;

export interface RemovedNodeOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly worker: Worker;
  readonly control: ServerControl;
  readonly note: (note: Note) => void;
  readonly wake: () => void;
}

export class RemovedNode {
  readonly #options: RemovedNodeOptions;
  #mustStopStreaming = false;
  #triesLeft = 0;

  constructor(options: RemovedNodeOptions) {
    this.#options = options;
  }

  onDecision({ code }: ReasonRecord): void {
    if (code !== 'site-replaced' && code !== 'removed') return;
    this.#mustStopStreaming ||= code === 'site-replaced';
    this.#triesLeft = maxReportTries;
    this.#options.wake();
  }

  async run(): Promise<Next> {
    const { worker, control, dataDirectory } = this.#options;
    // A standby would confirm the commits of an old master that has not heard of the take-over.
    if (this.#mustStopStreaming) {
      control.follow(fencedConninfo(control.followed()));
      await reloadBySignal(dataDirectory).catch(() => undefined);
      this.#mustStopStreaming = false;
    }
    if (this.#triesLeft === 0 || worker.isNode() === true) return 'asleep';
    // Until then, a former master may still write WAL.
    if (!worker.isIdle()) return 'busy';
    this.#triesLeft = await this.#reportCommits().then(
      () => 0,
      () => this.#triesLeft - 1,
    );
    return 'idle';
  }

  async #reportCommits(): Promise<void> {
    const {
      worker: { registry },
      nodeName,
      dataDirectory,
      note,
    } = this.#options;
    if (registry === null) return;
    const {
      name: master,
      source,
      conninfo,
      epoch,
    } = await findMaster(
      registry.nodes.filter(({ kind }) => kind === 'node'),
      nodeName,
    );
    const lost = await setLostWalAside({ dataDirectory, source, limitBytes: 0, sameNumberTwice: false });
    if (lost === null || lost.commits === 0) return;
    const found: Note = {
      code: 'commits-left-behind',
      details: { master, from: lost.from, to: lost.to, commits: lost.commits ?? 'an unknown number of' },
    };
    await withClient(conninfo, session, (client) =>
      recordEvents(client, nodeName, [{ ...found, epoch, at: performance.now(), again: false }]),
    );
    note(found);
  }
}
