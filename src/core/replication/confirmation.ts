/**
 * A row on a majority is not yet one that every election meets. A candidate streams from the old master until it is promoted, and may flush a row
 * after it has judged by the one before, while that master only believes in its votes. So nothing goes by a row until a majority of the votes
 * has answered since it was seen flushed: whoever takes them later looks later (I16). No clock has a part in that.
 */

import { heldLinks, neededVotes } from '../lease/lease.js';
import { isOutvoted } from '../lease/outvoted.js';
import { observe } from '../links/links.js';
import { wasHeldAt } from '../links/renewal.js';
import { send, type Turn } from '../links/turn.js';
import type { Confirmation } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';

/** To be asked once the row is seen on a majority; renews the votes that have not answered since. */
export function isConfirmed(k: Keeper, turn: Turn, row: Confirmation): boolean {
  row.flushedAt ??= k.now;
  let answered = 0;
  for (const link of heldLinks(k)) {
    // A vote that was lost and had again may have served an election in between: its ballot tells.
    if (link.vote === null || link.obsDoneAt <= link.vote.grantedAt) observe(k, turn, link, 0);
    else if (!wasHeldAt(link, row.flushedAt)) send(k, turn, link, { kind: 'renew' });
    // No look: a master has changed something there since, which it does not while a ballot is in doubt.
    else if (link.obs === null || !isOutvoted(k, link.obs)) answered += 1;
  }
  return answered >= neededVotes(k);
}
