/**
 * The whole cluster as `status` polls it, for the HTTP routes. Requests share one poll, and nothing is polled
 * while nobody asks.
 */

import { type ClusterPoll, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { sharedRead } from '../../http/shared-read.js';
import { type NodeAddress, readFromAny } from './any-node.js';

export type Snapshot =
  /** `cluster` holds conninfos: never send it as it is. `at` is when the poll ended. */
  | { readonly kind: 'polled'; readonly cluster: ClusterPoll; readonly at: Date }
  /** No server answers, or no node is registered. `reason` is fit for an HTTP answer. */
  | { readonly kind: 'none'; readonly reason: string };

export const snapshotKeepMs = 1000;

export class ClusterSnapshot {
  /** Never rejects. A server that does not answer delays the result by a few seconds. */
  readonly latest: () => Promise<Snapshot>;

  /** `nodes`: the servers through which to poll, best first. */
  constructor(nodes: () => readonly NodeAddress[]) {
    this.latest = sharedRead(() => poll(nodes()), snapshotKeepMs);
  }

  /**
   * Like `latest`, and calls `shape` once for each poll. All requests that waited for a slow poll are answered
   * in one turn of the event loop, which also renews the lease.
   */
  shaped<T extends object>(shape: (snapshot: Snapshot) => T): () => Promise<T> {
    const results = new WeakMap<Snapshot, T>();
    return async () => {
      const latest = await this.latest();
      const result = results.get(latest) ?? shape(latest);
      results.set(latest, result);
      return result;
    };
  }
}

async function poll(nodes: readonly NodeAddress[]): Promise<Snapshot> {
  const read = await readFromAny(nodes, pollWithReplicas);
  if (read.kind === 'failed') return { kind: 'none', reason: read.reason };
  if (read.value === null)
    return { kind: 'none', reason: 'no node is registered; on the master, run pgkeeper add-node' };
  return { kind: 'polled', cluster: read.value, at: new Date() };
}
