/** Looking at the others all the while: in the rhythm of the heartbeat, and more often where the master's worker is overdue. */

import { heartbeatMs, observe } from '../links.js';
import type { Keeper, Link } from '../state.js';
import { due, type Turn } from '../turn.js';
import { noticeLookAt } from '../votes/notice.js';

/** `except`: the own link of a worker whose server is down. */
export function watchVoters(k: Keeper, turn: Turn, except: Link | null = null): void {
  const everyMs = heartbeatMs(k);
  for (const link of k.links.values()) {
    if (link === except) continue;
    observe(k, turn, link, everyMs);
    const soonerAt = noticeLookAt(k, link);
    if (soonerAt !== null && due(k, turn, soonerAt)) observe(k, turn, link, 0);
  }
}
