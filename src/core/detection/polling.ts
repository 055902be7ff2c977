/** Looking at the others all the while: in the rhythm of the heartbeat, and more often where the master's worker is overdue. */

import { leadsAnotherByItsName } from '../history/same-voter.js';
import { noticePollAt } from '../lease/notice.js';
import { heartbeatMs, observe, ownLink } from '../links/links.js';
import { due, type Turn } from '../links/turn.js';
import type { Keeper, Link } from '../model/state.js';

/** While the own server is down or is being remade: who is master may have changed when it is back. */
export function watchWithoutServer(k: Keeper, turn: Turn): void {
  // Not by a namesake of the master: its looks would pass for that one's.
  if (!leadsAnotherByItsName(k)) watchVoters(k, turn, ownLink(k));
}

/** `except`: the own link, where that server is looked at in another way or not at all. */
export function watchVoters(k: Keeper, turn: Turn, except: Link | null = null): void {
  const everyMs = heartbeatMs(k);
  for (const link of k.links.values()) {
    if (link === except) continue;
    observe(k, turn, link, everyMs);
    const soonerAt = noticePollAt(k, link);
    if (soonerAt !== null && due(k, turn, soonerAt)) observe(k, turn, link, 0);
  }
}
