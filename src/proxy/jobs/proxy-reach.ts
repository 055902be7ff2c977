/** Decides which of the proxies that ask this worker do not reach one other node. It reads no clock and does no I/O. */

import type { Voter } from '../../core/model/types.js';
import type { HeardProxies, UnreachedNode } from '../../postgres/reports/worker-report.js';
import { idOf, labelOf, missesServer, type RunningProxy } from './proxy-lists.js';

/** The time in which the other worker publishes a proxy that has just begun to ask. */
const publishMs = 2500;
/** The files of Compose and the chart check the PostgreSQL port this often, whatever T is. */
const fixedServerCheckMs = 7500;
/** More would not fit into the worker report. */
const maxLabels = 3;

export interface Comparison {
  /** The proxies that ask this worker. */
  readonly proxies: readonly RunningProxy[];
  /** The other worker's report, just read from its server. Undefined if that worker does not run, or is older than 0.9.0. */
  readonly heard: HeardProxies | undefined;
  /** That proxy's file lacks the other node. */
  readonly isUnlisted: (proxy: RunningProxy) => boolean;
  /** HAProxy checks the PostgreSQL port twice in T. */
  readonly failoverMs: number;
}

type Cause = Exclude<UnreachedNode['cause'], 'module'>;

interface Doubt {
  readonly since: number;
  /** The proxy's first check after `since`. A proxy that has died sends none. */
  readonly askedAt: number | null;
}

export class ProxyReach {
  readonly #node: Voter;
  #doubts: ReadonlyMap<string, Doubt> = new Map();
  unreached: readonly UnreachedNode[] = [];

  constructor(node: Voter) {
    this.#node = node;
  }

  /** Another comparison is needed soon, to confirm a fault or to see its end. */
  get hasDoubts(): boolean {
    return this.#doubts.size > 0;
  }

  /** For a server that does not answer. A proxy rightly misses that one. */
  reset(): void {
    [this.#doubts, this.unreached] = [new Map(), []];
  }

  take(comparison: Comparison, now: number): void {
    // HAProxy sees only at its next check that a server is back.
    const serverCheckMs = Math.max(comparison.failoverMs / 2, fixedServerCheckMs);
    const doubts = new Map<string, Doubt>();
    const labels: Record<Cause, string[]> = { unlisted: [], listener: [], server: [] };
    for (const [proxy, cause] of this.#suspects(comparison)) {
      const key = `${cause} ${proxy.key}`;
      const { since, askedAt: first } = this.#doubts.get(key) ?? { since: now, askedAt: null };
      const askedAt = first ?? (proxy.seenAt > since ? proxy.seenAt : null);
      doubts.set(key, { since, askedAt });
      const isConfirmed = {
        unlisted: true,
        listener: askedAt !== null && now - askedAt >= publishMs,
        server: proxy.seenAt - since >= serverCheckMs + 2 * publishMs,
      };
      if (isConfirmed[cause]) labels[cause].push(labelOf(proxy));
    }
    this.#doubts = doubts;
    this.unreached = (Object.keys(labels) as Cause[]).flatMap((cause) => {
      const all = labels[cause].sort();
      const more = all.length > maxLabels ? ` and ${all.length - maxLabels} more` : '';
      const proxies = all.slice(0, maxLabels).join(', ') + more;
      return all.length === 0 ? [] : { node: this.#node.name, cause, proxies };
    });
  }

  #suspects({ proxies, heard, isUnlisted }: Comparison): readonly (readonly [RunningProxy, Cause])[] {
    const ids = proxies.map(idOf);
    // With NAT or several networks, an unknown id may be any proxy that is known only by its address.
    const hasUnknownId = heard?.ids.some((id) => !ids.includes(id)) === true;
    const causeOf = (proxy: RunningProxy): Cause | null => {
      const mayAsk = heard?.ids.includes(idOf(proxy)) === true || (proxy.process === null && hasUnknownId);
      if (!mayAsk && heard !== undefined && isUnlisted(proxy)) return 'unlisted';
      if (!mayAsk && heard?.isComplete === true) return 'listener';
      return missesServer(proxy, this.#node) ? 'server' : null;
    };
    return proxies.flatMap((proxy) => {
      const cause = causeOf(proxy);
      return cause === null ? [] : [[proxy, cause] as const];
    });
  }
}
