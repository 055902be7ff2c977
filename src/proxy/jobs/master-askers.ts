/** Finds a proxy that needs the master's worker: it asks for /primary regularly, and never for /stepped-down. Pure. */

import type { RoleRequest } from '../../http/route.js';

/** Some balancers ask only once a minute. */
const maxPauseMs = 65_000;
/** Requests that are closer together count as one. */
const minPauseMs = 900;
const regularCount = 3;
/** Anybody may send a role check. */
const maxAskers = 64;

interface Asker {
  count: number;
  countedAt: number;
  askedBothAt: number;
}

export class MasterAskers {
  /** By address, the most recent one last. */
  readonly #askers = new Map<string, Asker>();
  #found: { readonly address: string; readonly at: number } | null = null;

  add({ check, query, address }: RoleRequest, now: number): void {
    // Our own files mark their requests, so that they do not hide another proxy at the same address.
    if (check === 'other' || query.get('permit') === '1') return;
    const asker = this.#askerAt(address);
    if (check === 'stepped-down') asker.askedBothAt = now;
    else if (now - asker.countedAt >= minPauseMs) {
      asker.count = now - asker.countedAt > maxPauseMs ? 1 : asker.count + 1;
      asker.countedAt = now;
    }
    const isOlderFile = query.has('proxy') && query.has('nodes');
    if (isOlderFile || (asker.count >= regularCount && now - asker.askedBothAt > maxPauseMs))
      this.#found = { address, at: now };
  }

  /** The address of one such proxy. */
  find(now: number): string | null {
    return this.#found !== null && now - this.#found.at <= maxPauseMs ? this.#found.address : null;
  }

  #askerAt(address: string): Asker {
    const never = Number.NEGATIVE_INFINITY;
    const asker = this.#askers.get(address) ?? { count: 0, countedAt: never, askedBothAt: never };
    this.#askers.delete(address);
    this.#askers.set(address, asker);
    const [oldest = ''] = this.#askers.keys();
    if (this.#askers.size > maxAskers) this.#askers.delete(oldest);
    return asker;
  }
}
