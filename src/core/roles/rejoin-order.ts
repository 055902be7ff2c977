/**
 * Decides when a standby may leave for a rewind or copy (I17).
 *
 * A half-rewound or half-copied server cannot start if its source dies. With two of three nodes in that
 * state, nobody can be elected. There is no such risk once the source's cluster state is on a majority, and
 * with sync desired the source is under the commit hold until then.
 */

import { streamsFrom } from '../detection/suspicion.js';
import { matchesNodeName } from '../formats/worker-names.js';
import { needsRewindOrCopy } from '../history/ranking.js';
import { neededVotes } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince, votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { Keeper, Link, Standby } from '../model/state.js';
import { failoverTimeMs, holdNames, type Observation, type Voter } from '../model/types.js';

/**
 * How long a node waits for the rejoin of another. That rejoin gives the source its majority, so the wait
 * delays no commit unless the rejoin fails again and again.
 */
const otherRejoinTimeoutMs = 60_000;
/** Within this time, every running worker connects to a server that has started, and shows its state there. */
const reconnectMs = 1000;
const pollMs = 250;

/**
 * True while this standby must put off its rejoin, because the source is under the commit hold and the other
 * voters that answer are no majority. It waits for a node that rejoins first, and for a voter that has been
 * silent for less than T. A longer silence means a failed voter, and only this rejoin can end the outage then.
 */
export function mustPostponeRejoin(
  k: Keeper,
  turn: Turn,
  role: Standby,
  source: Voter,
  theirs: Observation,
): boolean {
  const voters = votersOf(k);
  const needed = neededVotes(k);
  if (theirs.names !== holdNames || voters.length - 1 < needed) {
    role.postponed = null;
    return false;
  }
  const links = voters.flatMap((voter) => linkOf(k, voter.name) ?? []);
  for (const link of links) observe(k, turn, link, pollMs);
  const local = ownLink(k);
  const others = links.filter((link) => link !== local);
  const first = others.filter((link) => rejoinsFirst(k, link, source, theirs));
  const absent = others.filter((link) => first.includes(link) || !answers(k, link));
  const staying = others.length - absent.length;
  if (staying >= needed) {
    role.postponed = null;
    return false;
  }
  // Keyed by name, not by epoch: a source without a majority claims again and again, each time in a new
  // epoch.
  if (role.postponed?.source !== source.name)
    role.postponed = {
      source: source.name,
      since: k.now,
      otherRejoinAt: Number.NEGATIVE_INFINITY,
      isLogged: false,
    };
  const { since, isLogged } = role.postponed;
  if (first.length > 0) role.postponed.otherRejoinAt = k.now;
  // A refused connection is no sign of life.
  const lastAlive = Math.max(...absent.map((link) => link.lastAlive));
  // Between two tries of a rejoin, a worker briefly shows another state.
  const silentSince = Math.max(Math.min(since, lastAlive), role.postponed.otherRejoinAt);
  // A worker that has just started cannot know how long a voter has been silent, and gives it lease_ttl.
  const failedAt = Math.max(silentSince + failoverTimeMs(k.settings), k.startedAt + k.settings.leaseTtlMs);
  const until = Math.min(failedAt, since + otherRejoinTimeoutMs);
  if (due(k, turn, until) && seenSince(local, local.openedAt + reconnectMs)) return false;
  // Log only after 2 s, because the sessions may still be opening.
  if (!isLogged && due(k, turn, since + 2000)) {
    role.postponed.isLogged = true;
    note(k, turn, 'rejoin-waits', { staying, voters: voters.length, needed });
  }
  return true;
}

function answers(k: Keeper, link: Link): boolean {
  return seenSince(link, Math.max(link.openedAt, k.now - Math.min(1000, k.settings.keepaliveTimeMs)));
}

/**
 * Whether that node is being rewound or copied, or will be before this one. Of the nodes that need a rejoin,
 * the lowest seqno leaves first. A node without a worker never leaves, and the sessions of a lost host linger.
 */
function rejoinsFirst(k: Keeper, link: Link, source: Voter, theirs: Observation): boolean {
  const sessions = [...theirs.workers, ...(ownLink(k).observation?.workers ?? [])].filter(
    ({ name, silentMs }) => matchesNodeName(name, link.voter) && silentMs < failoverTimeMs(k.settings),
  );
  if (link.voter === source.name || sessions.length === 0) return false;
  if (sessions.some(({ rejoining }) => rejoining)) return true;
  const { observation } = link;
  const seqnoOf = (name: string): number => votersOf(k).find((voter) => voter.name === name)?.seqno ?? 0;
  if (link.session !== 'open' || !observation?.inRecovery || seqnoOf(link.voter) > seqnoOf(k.settings.name))
    return false;
  const lacksPromotion = observation.registry?.promotionId !== theirs.registry?.promotionId;
  return needsRewindOrCopy(observation, theirs) || (lacksPromotion && !streamsFrom(observation, source));
}
