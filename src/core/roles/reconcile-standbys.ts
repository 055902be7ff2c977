/**
 * The master re-points every node whose vote it holds to itself. A node of another history is pointed at
 * nobody instead.
 */

import {
  followConninfo,
  followsNobody,
  hasOldPassword,
  isPointedAt,
  lacksDemands,
  mustStopFirst,
  nowhereConninfo,
  stoppedConninfo,
  usesReplicationHost,
  withDemandsOf,
} from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { hasOtherWal, walVerdict } from '../detection/wal-comparison.js';
import { hasStreamStopped, noteNotStopped, stoppedPollMs } from '../election/stopping.js';
import { keywordOf, withKeywords } from '../formats/conninfo.js';
import { ballotText } from '../history/ballot.js';
import { isAskedToPromote, isOtherHistory, isSettled, originsToKeep } from '../history/ranking.js';
import { isVoteGood } from '../lease/lease.js';
import { isOutvoted } from '../lease/outvoted.js';
import { observe, ownLink, seenSince, voterNamed } from '../links/links.js';
import { due, isIdle, note, send, type Turn } from '../links/turn.js';
import type { Command } from '../model/effects.js';
import type { Keeper, Link } from '../model/state.js';
import { holdNames, type Observation, type Voter } from '../model/types.js';
import { mayConfirmFalsely } from '../replication/earlier-timeline.js';

/** Reconciles one node whose vote this master holds. Sends at most one command in each turn. */
export function reconcileStandby(k: Keeper, turn: Turn, link: Link): void {
  const { observation } = link;
  const { registry } = k;
  if (observation === null || registry === null || !isIdle(link) || !isVoteGood(k, link)) return;
  const voter = voterNamed(k, link.voter);
  // Clear a witness's leftover ballot. Otherwise it would be taken for a rival's as long as this epoch lasts.
  if (voter?.kind === 'witness' && isOutvoted(k, observation))
    send(k, turn, link, {
      kind: 'write-witness',
      registry: null,
      ballot: registry.epoch,
      leftOver: observation.ballot,
    });
  if (voter?.kind !== 'node') return;
  if (!observation.inRecovery) return reconcileLeftover(k, turn, link, observation);
  const self = voterNamed(k, k.settings.name);
  const ours = ownLink(k).observation;
  if (self === undefined || ours === null) return;
  // A node that is being removed never becomes master, and leaves without the commit hold (membership.ts).
  const leaves = !registry.nodes.some(({ name }) => name === link.voter);
  // A standby keeps the commit hold while its own cluster state desires sync, because it would be elected by
  // that state. A standby that was asked to promote gets the hold too: nothing else stops it from
  // acknowledging.
  const isHeld = registry.syncWished > 0 || isAskedToPromote(observation);
  const resting = leaves ? observation.names : isHeld ? holdNames : '';
  if (resting === holdNames && observation.names !== holdNames) {
    change(k, turn, link, { kind: 'set-names', names: holdNames });
  } else if (
    resting === '' &&
    observation.names === holdNames &&
    observation.registry?.syncWished === 0 &&
    isClusterStateEstablished(k)
  ) {
    change(k, turn, link, { kind: 'set-names', names: null });
  } else if (observation.fenced) {
    // A fenced standby follows nobody until its own worker has checked its history. The ballot of a failed
    // election is replaced, or that worker would wait for the outcome.
    if (streamsFrom(observation, self) && isSettled(observation) && !isOtherHistory(observation, ours))
      change(k, turn, link, { kind: 'clear-fence' });
    else if (isOutvoted(k, observation)) pointNowhere(k, turn, link, observation, voter, registry.epoch);
  } else if (hasOtherWal(link, ours)) {
    if (!followsNobody(observation) || isOutvoted(k, observation))
      pointNowhere(k, turn, link, observation, voter, registry.epoch);
  } else if (
    !isPointedAt(observation, self) ||
    !usesReplicationHost(observation, self) ||
    withRegisteredTls(k, observation.primaryConninfo, self) !== observation.primaryConninfo ||
    lacksDemands(observation, voter, self) ||
    isPointedInVain(k, observation, self) ||
    goesByAnotherName(k, link, observation, self)
  ) {
    pointHere(k, turn, link, observation, voter, self, ours);
  } else if (observation.retryOverride && streamsFrom(observation, self)) {
    change(k, turn, link, { kind: 'reset-retry' });
  }
}

/**
 * Until the cluster state that ends sync is established, a candidate may be elected by the previous one. That
 * candidate assumes that every rival is under the commit hold (rivals.ts).
 */
function isClusterStateEstablished({ role, registry }: Keeper): boolean {
  return role.kind === 'master' && role.establishedVersion === registry?.version;
}

/** Returns `conninfo` itself unless replication_tls calls for a change. */
function withRegisteredTls(k: Keeper, conninfo: string, self: Voter): string {
  if (k.settings.replicationTls !== 'registered') return conninfo;
  const changes = ['sslmode', 'sslrootcert']
    .filter((keyword) => keywordOf(conninfo, keyword) !== keywordOf(self.conninfo, keyword))
    .map((keyword) => [keyword, keywordOf(self.conninfo, keyword) ?? null] as const);
  return changes.length === 0 ? conninfo : withKeywords(conninfo, Object.fromEntries(changes));
}

/**
 * True if the standby does not stream and has an outdated password or the ballot of a failed election. With
 * such a ballot its worker would wait for the outcome instead of rejoining.
 */
function isPointedInVain(k: Keeper, observation: Observation, self: Voter): boolean {
  return (
    observation.walReceiver === null && (hasOldPassword(observation, self) || isOutvoted(k, observation))
  );
}

/**
 * True if the standby streams from here under another name. An operator who set primary_conninfo left
 * application_name out, or pasted that of another node. Commits would wait for this standby in vain, or count
 * it as the other node.
 */
function goesByAnotherName(k: Keeper, link: Link, observation: Observation, self: Voter): boolean {
  const told = keywordOf(observation.primaryConninfo, 'application_name');
  if (told === link.voter || !streamsFrom(observation, self)) return false;
  if (told !== undefined) return true;
  // Without application_name, the standby appears under its cluster_name or as "walreceiver".
  const own = ownLink(k);
  return (
    seenSince(own, link.observationDoneAt) &&
    own.observation?.replication.some(({ name }) => name === link.voter) === false
  );
}

/**
 * A change is repeated at this interval, because it has no effect while a configuration file has an error.
 */
const changeAgainMs = 1000;

const textOf = (command: Command) => JSON.stringify(command);

const isAskedAgain = (link: Link, command: Command) => link.lastChange?.text === textOf(command);

/** Sends a change. That makes the last observation stale, so the next poll follows at once. */
function change(k: Keeper, turn: Turn, link: Link, command: Command): boolean {
  const last = link.lastChange;
  if (last !== null && isAskedAgain(link, command) && !due(k, turn, last.at + changeAgainMs)) {
    observe(k, turn, link, 5 + (k.now - last.at) / 2);
    return false;
  }
  if (!send(k, turn, link, command)) return false;
  link.lastChange = { text: textOf(command), at: k.now };
  link.observation = null;
  link.observedAt = Number.NEGATIVE_INFINITY;
  return true;
}

/**
 * A diverged standby must stream from nobody until it is copied: PostgreSQL cannot tell the histories apart.
 */
function keepAway(
  k: Keeper,
  turn: Turn,
  link: Link,
  observation: Observation,
  voter: Voter,
  epoch: number,
): void {
  if (observation.primaryConninfo.trim() === '' || !isSettled(observation)) return;
  if (!followsNobody(observation) || isOutvoted(k, observation))
    pointNowhere(k, turn, link, observation, voter, epoch);
}

function stopFirst(k: Keeper, turn: Turn, link: Link, observation: Observation, voter: Voter): void {
  noteNotStopped(k, link);
  if (followsNobody(observation)) return observe(k, turn, link, stoppedPollMs);
  change(k, turn, link, { kind: 'follow', conninfo: stoppedConninfo(voter, observation.primaryConninfo) });
}

function pointNowhere(
  k: Keeper,
  turn: Turn,
  link: Link,
  observation: Observation,
  voter: Voter,
  epoch: number,
): void {
  if (mustStopFirst(observation, epoch)) return stopFirst(k, turn, link, observation, voter);
  const conninfo = nowhereConninfo(
    voter,
    observation.primaryConninfo,
    ballotText(epoch, originsToKeep(observation)),
  );
  change(k, turn, link, { kind: 'follow', conninfo });
}

/**
 * Re-points a standby to this master. A standby with the same timeline number but without this promotion is
 * of another history, and its worker must copy it first.
 */
function pointHere(
  k: Keeper,
  turn: Turn,
  link: Link,
  observation: Observation,
  voter: Voter,
  self: Voter,
  ours: Observation,
): void {
  const { registry } = k;
  if (registry === null || walVerdict(link, ours) === 'asking') return;
  if (mustStopFirst(observation, registry.epoch)) return stopFirst(k, turn, link, observation, voter);
  if (!hasStreamStopped(k, turn, link)) return;
  if (isOtherHistory(observation, ours)) return keepAway(k, turn, link, observation, voter, registry.epoch);
  // Wait until the standby has left R, as any member does that has not streamed for T.
  if (!isPointedAt(observation, self) && mayConfirmFalsely(k, voter.name)) return;
  const ballot = ballotText(registry.epoch, originsToKeep(observation));
  const upstream = followConninfo(voter, observation.primaryConninfo, self, ballot, ours.primaryConninfo);
  const conninfo = withRegisteredTls(k, withDemandsOf(upstream, voter, self, observation), self);
  const command: Command = { kind: 'follow', conninfo, slots: ours.slots ?? [] };
  const isToldAlready = isAskedAgain(link, command);
  if (change(k, turn, link, command) && !isToldAlready)
    note(k, turn, 'node-following', { voter: voter.name });
}

/**
 * Handles a writable server of an older epoch: holds its commits and ends its sessions until it is fenced.
 */
function reconcileLeftover(k: Keeper, turn: Turn, link: Link, observation: Observation): void {
  if ((observation.registry?.epoch ?? 0) > (k.registry?.epoch ?? 0)) return;
  if (observation.names !== holdNames) {
    note(k, turn, 'leftover-held', { voter: link.voter, epoch: observation.registry?.epoch ?? 0 });
    change(k, turn, link, { kind: 'set-names', names: holdNames });
  } else if (due(k, turn, link.observedAt + 1000)) {
    // change() forces a new poll. Without it, this command would repeat without a pause until the next poll.
    change(k, turn, link, { kind: 'end-sessions' });
  }
}
