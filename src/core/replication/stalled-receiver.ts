/**
 * A firewall that forgets a replication connection leaves both ends waiting for PostgreSQL's timeouts (I35). The
 * standby's worker ends its WAL receiver. The master's worker then finds a sender that holds the slot of a node
 * without a receiver, and ends that (foreign-senders.ts).
 *
 * Silence is no evidence, because an idle stream is silent. The evidence is WAL that stays unconfirmed while
 * both processes only wait for the network.
 */

import { streamsFrom } from '../detection/suspicion.js';
import { isSameSpan } from '../detection/wal-comparison.js';
import { isSameName } from '../formats/standby-names.js';
import { isSettled } from '../history/ranking.js';
import { observe, ownLink, seenSince, voterNamed } from '../links/links.js';
import { due, keptMs, note, type Turn } from '../links/turn.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, type Observation, pollTimeoutMs, type ReplicationRow } from '../model/types.js';
import { mayEndStreams } from './foreign-senders.js';

export function endStalledReceiver(k: Keeper, turn: Turn, master: Link): void {
  const local = ownLink(k);
  const [ours, theirs] = [local.observation, master.observation];
  if (ours === null || theirs === null) return;
  if (ours.received >= theirs.received) k.endedReceivers = 0;
  const position = waitingPosition(k, master.voter, ours, theirs);
  if (position !== k.stall?.position)
    k.stall = position === null ? null : { position, since: k.now - blindMs(k, master) };
  if (k.stall === null) return;
  // PostgreSQL shows only whole messages, of up to 128 kB. The doubling lets a link work that needs longer than
  // T for one of them.
  const until = k.stall.since + failoverTimeMs(k.settings) * 2 ** k.endedReceivers;
  if (!due(k, turn, until)) return;
  const outdated = [local, master].filter((link) => !seenSince(link, until));
  for (const link of outdated) observe(k, turn, link, 0);
  if (outdated.length > 0 || !mayEndStreams(k) || !mayReconnect(local, ours, master, theirs)) return;
  note(k, turn, 'stream-stalled', { master: master.voter, forMs: Math.round(k.now - k.stall.since) });
  turn.effects.push({ kind: 'end-wal-receiver' });
  k.stall = null;
  k.endedReceivers += 1;
}

/** The firewall may have forgotten this worker's session too. The wait for its late poll then counts. */
function blindMs(k: Keeper, master: Link): number {
  if (master.cut !== 'timeout' || k.now - master.cutAt >= k.settings.keepaliveTimeMs) return 0;
  return Math.max(0, keptMs(k, master) - pollTimeoutMs(k.settings));
}

/**
 * The position at which the stream waits for the network with WAL outstanding. Null if it does not. The
 * master's view is preferred, because it also shows that confirmations are lost.
 */
function waitingPosition(k: Keeper, master: string, ours: Observation, theirs: Observation): string | null {
  const source = voterNamed(k, master);
  if (source === undefined || !streamsFrom(ours, source) || ours.walReceiver?.isIdle !== true) return null;
  const senders = theirs.replication.filter(({ name }) => isSameName(name, k.settings.name));
  if (senders.length === 0) return ours.received < theirs.received ? String(ours.received) : null;
  if (!senders.every(awaitsConfirmation)) return null;
  // A new stream starts at the beginning of a WAL segment. Until it has caught up, only its write position moves.
  return senders.map(({ pid, writeLsn }) => `${pid} ${writeLsn}`).join();
}

function awaitsConfirmation({ isIdle, sentLsn, writeLsn }: ReplicationRow): boolean {
  return isIdle === true && sentLsn !== null && sentLsn > (writeLsn ?? 0n);
}

/** True if a new WAL receiver would start at once, and would continue the WAL that this standby has. */
function mayReconnect(local: Link, ours: Observation, master: Link, theirs: Observation): boolean {
  // PostgreSQL starts a WAL receiver only when replay has run out of WAL.
  if (ours.replayHeldUp || !(isSettled(ours) || ours.waitsForWal)) return false;
  const isElecting = ours.ballot > (theirs.registry?.epoch ?? 0);
  if (isElecting || ours.fenced || !isSameSpan(ours, theirs)) return false;
  // A master that has started since the last message may have been restored from a backup (I31).
  const heardAt = local.observedAt - (ours.walReceiver?.lastMessageAgeMs ?? Number.POSITIVE_INFINITY);
  return heardAt > master.observationDoneAt - theirs.birthAgeMs;
}
