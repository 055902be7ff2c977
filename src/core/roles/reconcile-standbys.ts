/** Keeping nodes behind the master: whose vote is held is pointed here, or kept away where its history is another one. */

import {
  followConninfo,
  followsNobody,
  hasOldPassword,
  isPointedAt,
  mustStopFirst,
  nowhereConninfo,
  stoppedConninfo,
} from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { hasComeToRest, noteNotStopped, stoppedPollMs } from '../election/stopping.js';
import { keywordOf } from '../formats/conninfo.js';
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

/** Keeps a node whose vote is held behind this master. One command at a time; the next turn goes on. */
export function reconcileStandby(k: Keeper, turn: Turn, link: Link): void {
  const { obs } = link;
  const { registry } = k;
  if (obs === null || registry === null || !isIdle(link) || !isVoteGood(k, link)) return;
  const voter = voterNamed(k, link.voter);
  // It would pass for one of a rival as long as this epoch lasts.
  if (voter?.kind === 'witness' && isOutvoted(k, obs))
    send(k, turn, link, {
      kind: 'write-witness',
      registry: null,
      ballot: registry.epoch,
      leftOver: obs.ballot,
    });
  if (voter?.kind !== 'node') return;
  if (!obs.inRecovery) return reconcileLeftover(k, turn, link, obs);
  const self = voterNamed(k, k.settings.name);
  const ours = ownLink(k).obs;
  if (self === undefined || ours === null) return;
  // One that is to be removed never leads again, and leaves without our names (membership.ts).
  const leaves = !registry.nodes.some(({ name }) => name === link.voter);
  // Where its own row still wishes sync, it would be elected by that. Who may be promoted beside this master has nothing but the hold.
  const isHeld = registry.syncWished > 0 || isAskedToPromote(obs);
  const resting = leaves ? obs.names : isHeld ? holdNames : '';
  if (resting === holdNames && obs.names !== holdNames) {
    change(k, turn, link, { kind: 'set-names', names: holdNames });
  } else if (
    resting === '' &&
    obs.names === holdNames &&
    obs.registry?.syncWished === 0 &&
    isRowEstablished(k)
  ) {
    change(k, turn, link, { kind: 'set-names', names: null });
  } else if (obs.fenced) {
    // Its own worker checks its history first; until then it follows nobody. It must not wait for an election that failed.
    if (streamsFrom(obs, self) && isSettled(obs) && !isOtherHistory(obs, ours))
      change(k, turn, link, { kind: 'clear-fence' });
    else if (isOutvoted(k, obs)) pointNowhere(k, turn, link, obs, voter, registry.epoch);
  } else if (
    !isPointedAt(obs, self) ||
    isPointedInVain(k, obs, self) ||
    goesByAnotherName(k, link, obs, self)
  ) {
    pointHere(k, turn, link, obs, voter, self, ours);
  } else if (obs.retryOverride && streamsFrom(obs, self)) {
    change(k, turn, link, { kind: 'reset-retry' });
  }
}

/** Until the row that ends sync is, somebody may be elected by the one before, and take every rival to be under hold (rivals.ts). */
function isRowEstablished({ role, registry }: Keeper): boolean {
  return role.kind === 'master' && role.establishedVersion === registry?.version;
}

/** By an old password; or by the ballot of an election that failed, for whose outcome its worker would wait instead of bringing it back. */
function isPointedInVain(k: Keeper, obs: Observation, self: Voter): boolean {
  return obs.walReceiver === null && (hasOldPassword(obs, self) || isOutvoted(k, obs));
}

/**
 * It streams from here under another name: people who set primary_conninfo left application_name out, or pasted that of another node. Commits
 * would wait for it in vain, or count it for the other one.
 */
function goesByAnotherName(k: Keeper, link: Link, obs: Observation, self: Voter): boolean {
  const told = keywordOf(obs.primaryConninfo, 'application_name');
  if (told === link.voter || !streamsFrom(obs, self)) return false;
  if (told !== undefined) return true;
  // By cluster_name, or "walreceiver".
  const own = ownLink(k);
  return (
    seenSince(own, link.obsDoneAt) && own.obs?.replication.some(({ name }) => name === link.voter) === false
  );
}

/** What was last asked for there. */
const lastChange = new WeakMap<Link, { readonly text: string; readonly at: number }>();
/** Where the files there have a mistake it takes no effect, and the next look shows the same. */
const changeAgainMs = 1000;

const textOf = (command: Command) => JSON.stringify(command);

const isAskedAgain = (link: Link, command: Command) => lastChange.get(link)?.text === textOf(command);

/** After a change the old look says nothing: the next one comes at once. */
function change(k: Keeper, turn: Turn, link: Link, command: Command): boolean {
  const last = lastChange.get(link);
  if (last !== undefined && isAskedAgain(link, command) && !due(k, turn, last.at + changeAgainMs)) {
    observe(k, turn, link, 5 + (k.now - last.at) / 2);
    return false;
  }
  if (!send(k, turn, link, command)) return false;
  lastChange.set(link, { text: textOf(command), at: k.now });
  link.obs = null;
  link.obsAt = Number.NEGATIVE_INFINITY;
  return true;
}

/** Until it is copied afresh a lost branch may stream from nobody: PostgreSQL would not tell its history from this one. */
function keepAway(k: Keeper, turn: Turn, link: Link, obs: Observation, voter: Voter, epoch: number): void {
  if (obs.primaryConninfo.trim() === '' || !isSettled(obs)) return;
  if (!followsNobody(obs) || isOutvoted(k, obs)) pointNowhere(k, turn, link, obs, voter, epoch);
}

function stopFirst(k: Keeper, turn: Turn, link: Link, obs: Observation, voter: Voter): void {
  noteNotStopped(k, link);
  if (followsNobody(obs)) return observe(k, turn, link, stoppedPollMs);
  change(k, turn, link, { kind: 'follow', conninfo: stoppedConninfo(voter, obs.primaryConninfo) });
}

function pointNowhere(
  k: Keeper,
  turn: Turn,
  link: Link,
  obs: Observation,
  voter: Voter,
  epoch: number,
): void {
  if (mustStopFirst(obs, epoch)) return stopFirst(k, turn, link, obs, voter);
  const conninfo = nowhereConninfo(voter, obs.primaryConninfo, ballotText(epoch, originsToKeep(obs)));
  change(k, turn, link, { kind: 'follow', conninfo });
}

/** The same timeline number without this promotion is another history: its worker must copy it afresh first. */
function pointHere(
  k: Keeper,
  turn: Turn,
  link: Link,
  obs: Observation,
  voter: Voter,
  self: Voter,
  ours: Observation,
): void {
  const { registry } = k;
  if (registry === null) return;
  if (mustStopFirst(obs, registry.epoch)) return stopFirst(k, turn, link, obs, voter);
  if (!hasComeToRest(k, turn, link)) return;
  if (isOtherHistory(obs, ours)) return keepAway(k, turn, link, obs, voter, registry.epoch);
  // It leaves R first, as everybody does who has not streamed for T.
  if (!isPointedAt(obs, self) && mayConfirmFalsely(k, voter.name)) return;
  const ballot = ballotText(registry.epoch, originsToKeep(obs));
  const conninfo = followConninfo(voter, obs.primaryConninfo, self, ballot, ours.primaryConninfo);
  const command: Command = { kind: 'follow', conninfo, slots: ours.slots ?? [] };
  const isToldAlready = isAskedAgain(link, command);
  if (change(k, turn, link, command) && !isToldAlready)
    note(k, turn, 'node-following', { voter: voter.name });
}

/** A writable leftover of an older epoch: its commits are held and its sessions ended until its worker fences it. */
function reconcileLeftover(k: Keeper, turn: Turn, link: Link, obs: Observation): void {
  if ((obs.registry?.epoch ?? 0) > (k.registry?.epoch ?? 0)) return;
  if (obs.names !== holdNames) {
    note(k, turn, 'leftover-held', { voter: link.voter, epoch: obs.registry?.epoch ?? 0 });
    change(k, turn, link, { kind: 'set-names', names: holdNames });
  } else if (due(k, turn, link.obsAt + 1000)) {
    // Looked at again before the next time, or it would be asked without a pause until the next look is due.
    change(k, turn, link, { kind: 'end-sessions' });
  }
}
