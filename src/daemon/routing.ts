/** How clients find a master without its lease: whether their routing can, and whether it should send them there. */

import type { NodeView } from '../core/node-view.js';
import type { Watcher } from '../ports.js';
import { MasterAskers } from '../proxy/jobs/master-askers.js';
import type { Settings } from '../settings/settings.js';

/** A search reads every process of the host. */
const searchEveryMs = 1000;

export interface RoutingOptions {
  readonly settings: () => Pick<Settings, 'workerGraceMs' | 'roleCommand' | 'patroniMetrics'>;
  readonly failoverMs: () => number;
  readonly watcher: Pick<Watcher, 'sample'>;
  readonly isConfirmedMaster: () => boolean;
  readonly onChange: (needsWorker: boolean) => void;
  readonly log: (message: string) => void;
}

export class Routing {
  readonly askers = new MasterAskers();
  readonly #options: RoutingOptions;
  #cause: 'command' | 'patroni' | 'proxy' | null = null;
  #watcherPid = 0;
  #search: { readonly at: number; readonly isConfirmed: boolean } | null = null;

  constructor(options: RoutingOptions) {
    this.#options = options;
  }

  get needsWorker(): boolean {
    return this.#cause !== null;
  }

  /** Cheap enough for every turn of the worker. */
  review(now: number): void {
    const { settings, onChange, log } = this.#options;
    const { workerGraceMs, roleCommand, patroniMetrics } = settings();
    if (workerGraceMs === 0) return;
    const address = this.askers.find(now);
    // That setting is the only trace that --from-patroni leaves.
    const bySettings = roleCommand !== '' ? 'command' : patroniMetrics ? 'patroni' : null;
    const cause = bySettings ?? (address === null ? null : 'proxy');
    if (cause === this.#cause) return;
    this.#cause = cause;
    const reasons = {
      command: 'role_command is set',
      patroni: 'patroni_metrics is on, as after --from-patroni',
      proxy: `${address} asks for /primary and not for /stepped-down; renew its file (docs/haproxy.md)`,
    };
    log(
      cause === null
        ? 'the routing of clients no longer needs this worker, so worker_grace applies again'
        : `the routing of clients needs this worker, so worker_grace is limited to T: ${reasons[cause]}`,
    );
    onChange(this.needsWorker);
  }

  /**
   * A master that is cut off, crashes or shuts down keeps its permit for a while. New clients would get errors
   * there, so they wait in the proxy unless the standbys have confirmed WAL within T/2.
   */
  forNewClients(view: NodeView, now: number): NodeView {
    this.#watcherPid = view.server?.gate?.permit?.watcher ?? this.#watcherPid;
    if (view.isPrimary || view.hasSteppedDown === true) return view;
    const isConfirmed = view.hasPermit === true ? this.#readReport() : this.#searchReport(now);
    return isConfirmed ? view : { ...view, hasSteppedDown: true };
  }

  #readReport(): boolean {
    const { watcher, failoverMs } = this.#options;
    const { report } = watcher.sample(this.#watcherPid);
    return report?.isValid === true && report.unconfirmed + report.ageMs / failoverMs() <= 0.5;
  }

  /** A new worker has not polled its server yet. That may be a spared master, or one that recovers from a crash. */
  #searchReport(now: number): boolean {
    const { settings, isConfirmedMaster } = this.#options;
    if (settings().workerGraceMs === 0) return false;
    if (this.#search === null || now - this.#search.at >= searchEveryMs)
      this.#search = { at: now, isConfirmed: isConfirmedMaster() };
    return this.#search.isConfirmed;
  }
}
