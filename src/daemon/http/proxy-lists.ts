/** Which nodes each HAProxy knows. Its role checks list them, as in `/primary?proxy=NAME&nodes=A,B`. Pure. */

import { addressOf } from '../../core/detection/suspicion.js';
import type { Voter } from '../../core/model/types.js';
import type { ProxyGap } from '../../postgres/reports/login-report.js';

/** Above the longest --check-interval. */
const maxAgeMs = 6000;
/** Anybody may send a role check. */
const maxLists = 16;

export class ProxyLists {
  readonly #lists = new Map<string, { proxy: string; nodes: string; seenAt: number }>();

  add(query: URLSearchParams, now: number): void {
    const [proxy, nodes] = [query.get('proxy'), query.get('nodes')];
    if (proxy === null || nodes === null || !/^[\w.:*-]{1,80}$/.test(proxy)) return;
    const key = `${proxy} ${nodes}`;
    if (this.#lists.size < maxLists || this.#lists.has(key))
      this.#lists.set(key, { proxy, nodes, seenAt: now });
  }

  /** A list without the node that it was sent to has other names for the nodes, so it says nothing. */
  gaps(registered: readonly Voter[], self: string, now: number): readonly ProxyGap[] {
    for (const [key, { seenAt }] of this.#lists) if (now - seenAt > maxAgeMs) this.#lists.delete(key);
    return [...this.#lists.values()].flatMap(({ proxy, nodes: text }) => {
      const listed = text.split(',');
      const nodes = registered
        .filter((node) => node.kind === 'node' && !isListed(node, listed))
        .map(({ name }) => name);
      return nodes.length === 0 || nodes.includes(self) ? [] : { proxy, nodes };
    });
  }
}

function isListed({ conninfo }: Voter, listed: readonly string[]): boolean {
  const address = addressOf(conninfo);
  return address !== null && listed.includes(`${address.host}:${address.port}`);
}
