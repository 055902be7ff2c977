/**
 * From "nothing can be missing" to "this node is master": fencing_command, promote under hold, write the epoch, wait
 * until it is established, only then the real names. After pg_promote was sent there is no way back but fencing.
 */

import { nowhereConninfo } from '../detection/following.js';
import { formatLsn } from '../formats/lsn.js';
import { ballotText, type Origin } from '../history/ballot.js';
import { unfinishedOf } from '../history/ranking.js';
import { hasLease, heldVoters, neededVotes } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { wasHeldAt } from '../links/renewal.js';
import { due, isIdle, note, randomBetween, send, type Turn } from '../links/turn.js';
import type { Election, ElectionPhase } from '../model/election-state.js';
import type { KeeperEvent } from '../model/events.js';
import { isHandedTo } from '../model/plan.js';
import type { Arrived, Keeper } from '../model/state.js';
import { holdNames, type Observation } from '../model/types.js';
import { retire } from '../own-server/own-server.js';
import { abandon, enterPhase, isFrozen } from './election-round.js';
import { isLossAccepted } from './failover-request.js';
import { keepWaiting, mayWait, walkEpoch, walkEstablish, walkNames, willSync } from './new-epoch.js';
import { won } from './new-master.js';
import { hasLetGo } from './voting.js';

/**
 * Replay is done by then. But with a restore_command PostgreSQL looks into the archive some times more, and a host that is gone with the
 * master's site is asked for a minute each time. While the votes are held nobody else can be elected, and a server ended here may not stand again.
 */
const promoteBoundMs = 300_000;
/** What was frozen is found so once more within that time, or the election begins anew. */
const renewBoundMs = 3000;

/** Nothing can be missing: with which phase the promotion begins. */
export function firstOfPromotion(k: Keeper, e: Election): ElectionPhase {
  if (e.cause === 'claim') return 'epoch';
  // Its worker has ended its server and given the votes back: there is nothing to fence.
  const given =
    e.oldMaster !== null && isHandedTo(k.registry, k.settings.name) && hasLetGo(k, e, e.oldMaster);
  const wantsHook = k.settings.fencingCommand && e.oldMaster !== k.settings.name && !given;
  return wantsHook ? 'fencing-command' : 'promote';
}

export function walkPromotion(k: Keeper, turn: Turn, e: Election): void {
  const fenceable =
    e.sent.has('promote') || e.phase === 'epoch' || e.phase === 'establish' || e.phase === 'names';
  // Votes were lost unnoticed. What follows takes the newest row for that of this epoch.
  if (k.registry !== null && k.registry.epoch > e.epoch) {
    const why = `${k.registry.master} is master of epoch ${k.registry.epoch}`;
    if (fenceable) return fail(k, turn, why);
    note(k, turn, 'election-aborted', { why });
    return abandon(k, turn, e, 0);
  }
  if (!hasLease(k)) {
    const waits = e.phase === 'establish' || (e.phase === 'epoch' && e.cause === 'claim');
    if (waits && mayWait(k, e)) return keepWaiting(k, turn, 'the votes are lost');
    if (fenceable) return fail(k, turn, 'the votes are lost');
    note(k, turn, 'election-aborted', { why: 'the votes are lost' });
    return abandon(k, turn, e, randomBetween(k, 50, 250));
  }
  if (!fenceable && !frozenHeld(k, e)) {
    note(k, turn, 'election-aborted', { why: 'a node that follows this one is out of hand' });
    return abandon(k, turn, e, randomBetween(k, 50, 250));
  }
  if (!fenceable && e.lossAccepted && !isLossAccepted(k)) {
    const why = k.isLossOutdated ? 'the master was heard again' : 'the operator has taken the word back';
    note(k, turn, 'election-aborted', { why });
    return abandon(k, turn, e, 0);
  }
  switch (e.phase) {
    case 'fencing-command':
      return askFencing(k, turn, e);
    case 'promote':
      return walkPromote(k, turn, e);
    case 'epoch':
      return walkEpoch(k, turn, e);
    case 'establish':
      return walkEstablish(k, turn, e);
    case 'names':
      return walkNames(k, turn, e);
    default:
      return;
  }
}

/** Nodes counted as frozen may not be in anybody else's hands until the promotion. */
function frozenHeld(k: Keeper, e: Election): boolean {
  const held = new Set(heldVoters(k).map((voter) => voter.name));
  return [...e.frozen].every((name) => held.has(name));
}

function fail(k: Keeper, turn: Turn, why: string): void {
  note(k, turn, 'promotion-failed', { why });
  retire(k, turn);
}

/** Waits for a lease, for replay or for fencing_command may lie between an accepted loss and now: the word is read once more in this phase. */
function awaitsFailoverRequest(k: Keeper, turn: Turn, e: Election): boolean {
  if (!e.lossAccepted) return false;
  const own = ownLink(k);
  if (!e.sent.has('word') && send(k, turn, own, { kind: 'read-word' })) e.sent.add('word');
  return !e.sent.has('word') || own.busy?.command.kind === 'read-word';
}

/** One at a time: the command of an election that was given up may still run, and what it did then says nothing of now. */
function askFencing(k: Keeper, turn: Turn, e: Election): void {
  if (e.hookAsked || k.fencingRuns || awaitsFailoverRequest(k, turn, e)) return;
  e.hookAsked = true;
  k.fencingRuns = true;
  const newMaster = k.settings.name;
  turn.effects.push({
    kind: 'run-hook',
    hook: 'fencing',
    event: 'fencing',
    oldMaster: e.oldMaster,
    newMaster,
    epoch: e.epoch,
  });
}

/** End sessions (recovery conflicts), hold, renew every vote once more, promote, see it leave recovery. */
function walkPromote(k: Keeper, turn: Turn, e: Election): void {
  const own = ownLink(k);
  if (e.sent.has('promote')) {
    if (seenSince(own, e.phaseAt) && own.obs?.inRecovery === false) {
      note(k, turn, 'promoted', { tookMs: Math.round(k.now - e.phaseAt) });
      // Its stream has gone on until the request. Whoever finds that row takes every rival to be under hold (rivals.ts).
      if (e.sent.has('without hold') && (own.obs.registry?.syncWished ?? 0) > 0)
        return fail(k, turn, 'sync was switched on in the last moment, and commits are not held');
      enterPhase(k, e, 'epoch');
      return walkEpoch(k, turn, e);
    }
    observe(k, turn, own, 3, { kind: 'writable' });
    if (due(k, turn, e.phaseAt + promoteBoundMs))
      fail(k, turn, `still in recovery after ${promoteBoundMs} ms`);
    return;
  }
  prepareOwnServer(k, turn, e);
  // Asked for at once, so that the answers of the others come while the own server is busy.
  const renewed = allRenewed(k, turn, e);
  if (!renewed && due(k, turn, e.phaseAt + renewBoundMs)) {
    note(k, turn, 'election-aborted', { why: 'a node that followed this one does so no more' });
    return abandon(k, turn, e, randomBetween(k, 50, 250));
  }
  if (!renewed || !e.sent.has('end-sessions') || !isIdle(own)) return;
  const { registry } = k;
  const details = {
    epoch: e.epoch,
    lsn: formatLsn(own.obs?.received ?? (0n as never)),
    held: heldVoters(k).length,
    voters: votersOf(k).length,
    members: `{${registry?.syncMembers.join(', ') ?? ''}}`,
    needed: registry?.syncNeeded ?? 0,
  };
  const conninfo = nowhereConninfo(
    { name: k.settings.name },
    own.obs?.primaryConninfo ?? '',
    ballotText(e.epoch, originsOfPromotion(e, own.obs)),
  );
  // What is in force may be out of the file: a reset whose reload got lost would come with the next one.
  const names = willSync(k, e) ? holdNames : null;
  if (!send(k, turn, own, { kind: 'promote', conninfo, names })) return;
  // A startup process that hangs leaves its stream alone: the old master could be back, and count this server among its standbys.
  if (own.obs?.walReceiver != null) turn.effects.push({ kind: 'end-wal-receiver' });
  e.sent.add('promote');
  if (!willSync(k, e)) e.sent.add('without hold');
  note(k, turn, 'promoting', details);
}

/**
 * Somebody may point this server elsewhere, under a ballot of theirs, before it has left recovery: then this tells whose
 * timeline it makes, beside what it has already without a row.
 */
function originsOfPromotion(e: Election, obs: Observation | null): readonly Origin[] {
  if (obs === null) return [];
  const promised: Origin = { timeline: obs.timeline + 1, epoch: e.epoch, promisedBy: obs.startedAt };
  const unfinished = unfinishedOf(obs);
  return unfinished === null ? [promised] : [unfinished, promised];
}

/** The wish read, commits held, sessions ended that could block replay: one command after the other. */
function prepareOwnServer(k: Keeper, turn: Turn, e: Election): void {
  const own = ownLink(k);
  const mustHold = willSync(k, e) && own.obs?.names !== holdNames && !e.sent.has('hold');
  if (!e.wishRead) send(k, turn, own, { kind: 'read-wish' });
  else if (mustHold) {
    if (send(k, turn, own, { kind: 'set-names', names: holdNames })) e.sent.add('hold');
  } else if (
    !awaitsFailoverRequest(k, turn, e) &&
    !e.sent.has('end-sessions') &&
    send(k, turn, own, { kind: 'end-sessions' })
  )
    e.sent.add('end-sessions');
}

/** A majority of the votes answered a renewal that was sent in this phase, on the sessions held since the vote. */
function allRenewed(k: Keeper, turn: Turn, e: Election): boolean {
  const self = voterNamed(k, k.settings.name);
  const renewed = heldVoters(k).filter((voter) => {
    const link = linkOf(k, voter.name);
    if (link === undefined || link.vote === null) return false;
    if (!e.frozen.has(voter.name)) {
      if (wasHeldAt(link, e.phaseAt)) return true;
      send(k, turn, link, { kind: 'renew' });
      return false;
    }
    // A look renews as well, and shows that nobody has pointed it elsewhere meanwhile.
    if (self !== undefined && seenSince(link, e.phaseAt) && isFrozen(link, self, e.epoch)) return true;
    // Its receiver may just be starting anew under the ballot: once more.
    observe(k, turn, link, 5);
    return false;
  });
  const names = new Set(renewed.map((voter) => voter.name));
  return renewed.length >= neededVotes(k) && [...e.frozen].every((name) => names.has(name));
}

export function ingestPromotion(
  k: Keeper,
  turn: Turn,
  e: Election,
  event: KeeperEvent,
  arrived: Arrived | null,
): void {
  if (
    event.kind === 'hook-done' &&
    event.hook === 'fencing' &&
    e.phase === 'fencing-command' &&
    e.hookAsked
  ) {
    if (event.ok) return enterPhase(k, e, 'promote');
    note(k, turn, 'fencing-command-failed', { detail: event.detail });
    return abandon(k, turn, e, Math.max(5000, k.settings.keepaliveTimeMs), 'fencing_command failed');
  }
  if (arrived === null || arrived.voter !== k.settings.name) return;
  const { answer, command } = arrived;
  if (answer.kind === 'wish') {
    e.file = answer.file;
    e.wishRead = true;
    // Here a hold would never end, and nobody would see that this server was asked to promote. Whoever has files that work goes first.
    if (!answer.readable && e.cause === 'failover' && !e.sent.has('promote')) {
      note(k, turn, 'election-aborted', { why: 'the configuration files of this server have a mistake' });
      return abandon(k, turn, e, Math.max(5000, k.settings.keepaliveTimeMs), 'the files to be mended');
    }
  }
  if (command.kind === 'set-names') e.holdWritten = command.names === holdNames && answer.kind !== 'busy';
  if (answer.kind === 'proven') e.holdProven = answer.proven;
  if (answer.kind === 'written' && (e.phase === 'epoch' || e.phase === 'establish')) {
    e.writtenLsn = answer.lsn;
    e.flushedAt = null;
    if (e.phase === 'epoch') enterPhase(k, e, 'establish');
  } else if (command.kind === 'set-names' && answer.kind === 'busy') {
    // They did not take effect: asked for again. (A claim goes on without the hold where nobody else has fought for an epoch.)
    e.sent.delete('names');
    e.sent.delete('hold');
  } else if (e.phase === 'names' && command.kind === 'set-names') won(k, turn, e);
}
