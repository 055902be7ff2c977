/**
 * A claim re-points the standbys, and each then needs its slot for a new connection. If the old connection is
 * dead, its sender still holds that slot (I35). An election ends no sender, so the standby streams without the
 * slot. It takes the slot again when that is free (replication/slot-plan.ts).
 */

import { isPointedAt } from '../detection/following.js';
import { slotNameOf } from '../formats/slot-names.js';
import { isVoteGood } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince, voterNamed } from '../links/links.js';
import { due, send, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Keeper } from '../model/state.js';

/** The sender of a connection that works has ended long before this time. */
const senderEndsMs = 500;
const pollMs = 250;

export function bypassHeldSlots(k: Keeper, turn: Turn, e: Election): void {
  const local = ownLink(k);
  const self = voterNamed(k, k.settings.name);
  const since = e.phaseAt + senderEndsMs;
  if (e.cause !== 'claim' || self === undefined || !due(k, turn, since)) return;
  if (!seenSince(local, since)) return observe(k, turn, local, 0);
  for (const name of e.balloted) {
    const link = linkOf(k, name);
    const slot = slotNameOf(name);
    if (!link?.vote || !isVoteGood(k, link) || e.sentTo.slotless.has(name)) continue;
    if (!local.observation?.replication.some((sender) => sender.slot === slot)) continue;
    const observation = seenSince(link, Math.max(since, link.vote.grantedAt)) ? link.observation : null;
    const isKeptOut =
      observation?.walReceiver === null &&
      observation.slotName === slot &&
      observation.ballot === e.epoch &&
      isPointedAt(observation, self);
    if (!isKeptOut) observe(k, turn, link, pollMs);
    else if (send(k, turn, link, { kind: 'follow', conninfo: observation.primaryConninfo, slots: [] }))
      e.sentTo.slotless.add(name);
  }
}
