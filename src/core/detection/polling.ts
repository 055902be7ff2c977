/** Polls the voters at every heartbeat, and sooner when the master's worker is overdue. */

import { isNameTakenByMaster } from '../history/same-voter.js';
import { noticePollAt } from '../lease/notice.js';
import { heartbeatMs, masterLink, observe, ownLink } from '../links/links.js';
import { isAtRest } from '../links/rest.js';
import { due, type Turn } from '../links/turn.js';
import type { Keeper, Link } from '../model/state.js';

/** Keeps polling while the local server is down or rejoining, because the master may change meanwhile. */
export function watchWithoutServer(k: Keeper, turn: Turn): void {
  // Skip this if the master is another server with this node's name: these polls would pass for its worker's.
  if (!isNameTakenByMaster(k)) watchVoters(k, turn, ownLink(k));
}

/** `except`: the local link, when that server is polled in another way or not at all. */
export function watchVoters(k: Keeper, turn: Turn, except: Link | null = null): void {
  const everyMs = heartbeatMs(k);
  for (const link of k.links.values()) if (link !== except) watchVoter(k, turn, link, everyMs);
}

/**
 * For a node that waits until another one is master: N such nodes would send N x N polls in every heartbeat of that
 * election. Once a peer is late, all are polled as usual, because the next candidates may be lost with it.
 */
export function watchVotersSlowly(k: Keeper, turn: Turn): void {
  const isPeer = (link: Link): boolean => link !== masterLink(k) && link !== ownLink(k);
  const links = [...k.links.values()];
  if (links.some((link) => isPeer(link) && link.session === 'late')) return watchVoters(k, turn);
  for (const link of links) {
    // A gap in the polls would make this worker forget its ballot (links.ts).
    const isSlow = isPeer(link) && link.foughtFor === 0;
    watchVoter(k, turn, link, isSlow ? k.settings.leaseTtlMs / 2 : heartbeatMs(k));
  }
}

function watchVoter(k: Keeper, turn: Turn, link: Link, everyMs: number): void {
  if (!isAtRest(k)) observe(k, turn, link, everyMs);
  const soonerAt = noticePollAt(k, link);
  if (soonerAt !== null && due(k, turn, soonerAt)) observe(k, turn, link, 0);
}
