/**
 * Tells the core and the commands which nodes a running proxy does not know, or does not reach. Each worker publishes
 * the proxies that ask it. The master's worker compares its own with those of each standby, and a standby's with the master's.
 */

import { isDeepStrictEqual } from 'node:util';
import type pg from 'pg';
import { failoverTimeMs, type Voter } from '../../core/model/types.js';
import type { Situation } from '../../jobs/situation.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import {
  readWorkerReport,
  type UnreachedNode,
  type WorkerReport,
} from '../../postgres/reports/worker-report.js';
import { readModuleVersion, servesPools } from '../../postgres/upkeep/pool-module.js';
import { coreSettingsOf, type Settings } from '../../settings/settings.js';
import { cutOffRefusal } from '../../text/proxy-advice.js';
import type { Worker } from '../../worker/worker.js';
import { idOf, maxProxies, maxSilenceMs, ProxyLists, unlistedNodes } from './proxy-lists.js';
import { ProxyReach } from './proxy-reach.js';

export const proxyWatchMs = 1000;
/** Between two comparisons while all is well. Only the master's result decides a switchover. */
const pausesMs = { onMaster: 3000, onStandby: 60_000 };
const timeoutMs = 2000;

export interface ProxyWatchOptions {
  readonly nodeName: string;
  readonly worker: Worker;
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  /** The pools that serve only from a server with the module. */
  readonly poolsNeedingModule: () => readonly string[];
  readonly onChange: () => void;
}

interface Peer {
  readonly node: Voter;
  readonly session: KeptSession;
  readonly reach: ProxyReach;
  isBusy: boolean;
  comparedAt: number;
  /** This worker's proxies and their files at that time. */
  comparedWith: string;
  /** A server loads its module at its start, so the answer holds as long as the session. */
  module?: { readonly client: pg.Client; readonly servesPools: boolean } | undefined;
}

export class ProxyWatch {
  readonly lists = new ProxyLists();
  report: Pick<WorkerReport, 'proxyGaps' | 'heardProxies' | 'unreached'> = {
    proxyGaps: [],
    heardProxies: undefined,
    unreached: [],
  };
  readonly #options: ProxyWatchOptions;
  /** By name and conninfo. */
  readonly #peers = new Map<string, Peer>();
  #firstRunAt: number | null = null;
  #lastRunAt = 0;

  constructor(options: ProxyWatchOptions) {
    this.#options = options;
  }

  async run(): Promise<void> {
    const now = performance.now();
    this.#firstRunAt ??= now;
    // After a stall of this process, the checks are still waiting in their sockets.
    if (now - this.#lastRunAt < 3 * proxyWatchMs) this.lists.forgetSilent(now);
    this.#lastRunAt = now;
    this.#followRegistry();
    const files = this.lists.running.map(({ key, nodes, alive }) => `${key} ${nodes} ${alive}`).join();
    const pauseMs = this.#options.situation().isMaster ? pausesMs.onMaster : pausesMs.onStandby;
    for (const peer of this.#peers.values()) {
      const isDue =
        peer.reach.hasDoubts ||
        peer.comparedWith !== files ||
        now - peer.comparedAt > pauseMs - proxyWatchMs / 2;
      if (peer.isBusy || !isDue || (this.#options.worker.isStarved() && !peer.reach.hasDoubts)) continue;
      [peer.comparedAt, peer.comparedWith] = [now, files];
      // A silent server must not hold up the others.
      void this.#compare(peer);
    }
    this.#publish();
  }

  stop(): void {
    for (const { session } of this.#peers.values()) session.end();
    this.#peers.clear();
  }

  #followRegistry(): void {
    const { nodeName, worker, situation } = this.#options;
    const { nodes = [], master = null } = worker.registry ?? {};
    const { isMaster, isCalm } = situation();
    const isCompared = ({ kind, name }: Voter): boolean =>
      kind === 'node' && name !== nodeName && (isMaster || (isCalm && name === master));
    const hasProxies = this.lists.running.length > 0 && nodes.some(({ name }) => name === nodeName);
    const wanted = new Map(
      (hasProxies ? nodes.filter(isCompared) : []).map((node) => [`${node.name} ${node.conninfo}`, node]),
    );
    for (const [key, { session }] of this.#peers) {
      if (wanted.has(key)) continue;
      session.end();
      this.#peers.delete(key);
    }
    for (const [key, node] of wanted) {
      if (this.#peers.has(key)) continue;
      const [session, reach] = [new KeptSession('pgkeeper proxies'), new ProxyReach(node)];
      this.#peers.set(key, { node, session, reach, isBusy: false, comparedAt: 0, comparedWith: '' });
    }
  }

  /** Never rejects. Other findings report a server that does not answer. */
  async #compare(peer: Peer): Promise<void> {
    const { nodeName, worker, settings, situation } = this.#options;
    const { node, session, reach } = peer;
    peer.isBusy = true;
    const read = async (client: pg.Client): ReturnType<typeof readWorkerReport> => {
      if (peer.module?.client !== client && situation().isMaster)
        peer.module = { client, servesPools: servesPools(await readModuleVersion(client)) };
      return readWorkerReport(client);
    };
    const report = await session.run(node.conninfo, timeoutMs, read).catch(() => null);
    if (session.conninfo === null) peer.module = undefined;
    peer.isBusy = false;
    const registered = worker.registry?.nodes ?? [];
    if (report === null) reach.reset();
    else
      reach.take(
        {
          proxies: this.lists.running,
          heard: report.heardProxies,
          isUnlisted: (proxy) => unlistedNodes(proxy, registered, nodeName).includes(node.name),
          failoverMs: failoverTimeMs(coreSettingsOf(settings())),
        },
        performance.now(),
      );
    const isNeededSoon = situation().isMaster || reach.hasDoubts;
    if (!isNeededSoon || ![...this.#peers.values()].includes(peer)) session.end();
  }

  #unreachedOf({ node, reach, module }: Peer): readonly UnreachedNode[] {
    const { situation, poolsNeedingModule } = this.#options;
    const pools = module?.servesPools === false && situation().isMaster ? poolsNeedingModule() : [];
    if (pools.length === 0) return reach.unreached;
    return [...reach.unreached, { node: node.name, cause: 'module', proxies: pools.join(', ') }];
  }

  #publish(): void {
    const { nodeName, worker, onChange } = this.#options;
    const ids = this.lists.running.map(idOf).sort();
    const hasListened = this.#lastRunAt - (this.#firstRunAt ?? 0) > maxSilenceMs;
    const report = {
      proxyGaps: this.lists.gaps(worker.registry?.nodes ?? [], nodeName),
      heardProxies:
        worker.registry === null ? undefined : { ids, isComplete: hasListened && ids.length < maxProxies },
      unreached: [...this.#peers.values()].flatMap((peer) => this.#unreachedOf(peer)),
    };
    if (isDeepStrictEqual(report, this.report)) return;
    this.report = report;
    const unlisted = report.proxyGaps.flatMap(({ nodes }) => nodes);
    const cutOff = report.unreached.map((one) => ({ name: one.node, why: cutOffRefusal(one) }));
    // A turn must not run inside a job: the scheduler would catch the error of a broken invariant.
    queueMicrotask(() => worker.avoidTargets([...unlisted, ...cutOff.map(({ name }) => name)], cutOff));
    onChange();
  }
}
