/** Tells the core and the commands which nodes a proxy does not know. */

import { isDeepStrictEqual } from 'node:util';
import type { ProxyGap } from '../../postgres/reports/login-report.js';
import type { Worker } from '../../worker/worker.js';
import { ProxyLists } from '../http/proxy-lists.js';

export interface ProxyWatchOptions {
  readonly nodeName: string;
  readonly worker: Worker;
  readonly onChange: () => void;
}

export class ProxyWatch {
  readonly lists = new ProxyLists();
  gaps: readonly ProxyGap[] = [];
  readonly #options: ProxyWatchOptions;

  constructor(options: ProxyWatchOptions) {
    this.#options = options;
  }

  async run(): Promise<void> {
    const { nodeName, worker, onChange } = this.#options;
    const gaps = this.lists.gaps(worker.registry?.nodes ?? [], nodeName, performance.now());
    if (isDeepStrictEqual(gaps, this.gaps)) return;
    this.gaps = gaps;
    // A turn must not run inside a job: the scheduler would catch the error of a broken invariant.
    queueMicrotask(() => worker.avoidTargets(gaps.flatMap(({ nodes }) => nodes)));
    onChange();
  }
}
