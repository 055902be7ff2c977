/**
 * A cluster state on a majority can still be missed by an election. A candidate streams from the old master
 * until it is promoted, so it may flush a cluster state after judging by the previous one, while the old
 * master wrongly trusts its votes.
 *
 * The master therefore acts on a cluster state only when a majority of its votes has answered since the flush
 * was seen. A candidate that takes those votes later also polls later (I16). This relies on no clock.
 */

import { heldLinks, neededVotes } from '../lease/lease.js';
import { isOutvoted } from '../lease/outvoted.js';
import { observe } from '../links/links.js';
import { wasHeldAt } from '../links/renewal.js';
import { send, type Turn } from '../links/turn.js';
import type { Confirmation } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';

/** Call once the cluster state is seen on a majority. Renews the votes that have not answered since. */
export function isConfirmed(k: Keeper, turn: Turn, row: Confirmation): boolean {
  row.flushedAt ??= k.now;
  let answered = 0;
  for (const link of heldLinks(k)) {
    // A vote that was lost and regained may have served an election in between. The voter's ballot shows
    // that.
    if (link.vote === null || link.observationDoneAt <= link.vote.grantedAt) observe(k, turn, link, 0);
    else if (!wasHeldAt(link, row.flushedAt)) send(k, turn, link, { kind: 'renew' });
    // Without an observation, the master has just changed that voter. It never does so while a ballot is in
    // doubt.
    else if (link.observation === null || !isOutvoted(k, link.observation)) answered += 1;
  }
  return answered >= neededVotes(k);
}
