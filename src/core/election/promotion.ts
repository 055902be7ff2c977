/**
 * The phases after the candidate has shown that no commit is missing. It runs fencing_command, promotes under
 * the commit hold, establishes the epoch, and only then sets the real synchronous_standby_names. Once
 * pg_promote was sent, the only way back is to fence the server.
 */

import { nowhereConninfo } from '../detection/following.js';
import { formatLsn } from '../formats/lsn.js';
import { ballotText, type Origin } from '../history/ballot.js';
import { isAskedToPromote, unfinishedOf } from '../history/ranking.js';
import { mayStartFencing } from '../lease/fencing-window.js';
import { hasLease, heldVoters, isForced, neededVotes } from '../lease/lease.js';
import { areTwoNodes } from '../lease/two-nodes.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { stretched } from '../links/patience.js';
import { wasHeldAt } from '../links/renewal.js';
import { due, isIdle, note, randomBetween, send, type Turn } from '../links/turn.js';
import type { Election, PromotionPhase } from '../model/election-state.js';
import type { KeeperEvent } from '../model/events.js';
import { isHandedTo } from '../model/plan.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, holdNames, type Observation } from '../model/types.js';
import { retire } from '../own-server/own-server.js';
import { configuredNames } from '../replication/sync-plan.js';
import { abandon, enterPhase, isRepointed, mayHaveLeftRecovery } from './election-round.js';
import { isLossAccepted } from './failover-request.js';
import { keepWaiting, mayWait, stepEpoch, stepEstablish, stepNames, willSync } from './new-epoch.js';
import { enterMaster } from './new-master.js';
import { ingestLackOfIds } from './transaction-ids.js';
import { hasFormerMasterSteppedDown } from './voting.js';

/**
 * The limit is long although replay has finished. With a restore_command, PostgreSQL tries the archive a few
 * more times, and each try takes a minute if that host was lost with the master's site. There is a limit
 * because nobody else can be elected while the votes are held. A server that is ended here may be unable to
 * stand again.
 */
const promoteTimeoutMs = 300_000;
/** Every re-pointed node must be confirmed once more within this time, or the election starts again. */
const renewTimeoutMs = 3000;

/** The phase that follows once no commit can be missing. */
export function firstPromotionPhase(k: Keeper, e: Election): PromotionPhase {
  if (e.cause === 'claim') return 'epoch';
  if (e.fencedBy !== null) return 'fencing-command';
  // In a switchover the old master's worker has stopped its server and freed the votes. Nothing needs
  // fencing.
  const given =
    e.oldMaster !== null &&
    isHandedTo(k.registry, k.settings.name) &&
    hasFormerMasterSteppedDown(k, e, e.oldMaster);
  const wantsHook = k.settings.fencingCommand && e.oldMaster !== k.settings.name && !given;
  return wantsHook ? 'fencing-command' : 'promote';
}

export function stepPromotion(k: Keeper, turn: Turn, e: Election, phase: PromotionPhase): void {
  const fenceable = mayHaveLeftRecovery(e);
  // A newer epoch means that votes were lost unnoticed. The code below takes the newest cluster state to be
  // that of this epoch.
  if (k.registry !== null && k.registry.epoch > e.epoch) {
    const why = `${k.registry.master} is master of epoch ${k.registry.epoch}`;
    if (fenceable) return fail(k, turn, why);
    note(k, turn, 'election-aborted', { why });
    return abandon(k, turn, e, 0);
  }
  if (!hasLease(k)) {
    const waits = phase === 'establish' || (phase === 'epoch' && e.cause === 'claim');
    if (waits && mayWait(k, e)) return keepWaiting(k, turn, 'lost the majority of the votes');
    if (fenceable) return fail(k, turn, 'lost the majority of the votes');
    note(k, turn, 'election-aborted', { why: 'lost the majority of the votes' });
    return abandon(k, turn, e, randomBetween(k, 50, 250));
  }
  if (!fenceable && !repointedHeld(k, e)) {
    const lost = [...e.frozen].filter((name) => !heldVoters(k).some((voter) => voter.name === name));
    const why = `lost the vote of ${lost.join(', ')}, which had been re-pointed to this node`;
    note(k, turn, 'election-aborted', { why });
    return abandon(k, turn, e, randomBetween(k, 50, 250));
  }
  if (!fenceable && e.lossAccepted && !isLossAccepted(k)) {
    const why = k.isLossOutdated
      ? 'the master has been seen since the failover request'
      : 'the failover request was cancelled';
    note(k, turn, 'election-aborted', { why });
    return abandon(k, turn, e, 0);
  }
  switch (phase) {
    case 'fencing-command':
      return askFencing(k, turn, e);
    case 'promote':
      return stepPromote(k, turn, e);
    case 'epoch':
      return stepEpoch(k, turn, e);
    case 'establish':
      return stepEstablish(k, turn, e);
    case 'names':
      return stepNames(k, turn, e);
    default:
      return phase satisfies never;
  }
}

/** The candidate must hold the vote of every re-pointed node until the promotion. */
function repointedHeld(k: Keeper, e: Election): boolean {
  const held = new Set(heldVoters(k).map((voter) => voter.name));
  return [...e.frozen].every((name) => held.has(name));
}

function fail(k: Keeper, turn: Turn, why: string): void {
  note(k, turn, 'promotion-failed', { why });
  retire(k, turn);
}

/**
 * Reads a failover request that accepts a loss once more in this phase. The operator may have cancelled it
 * during a wait for a lease, for replay or for fencing_command.
 */
function awaitsFailoverRequest(k: Keeper, turn: Turn, e: Election): boolean {
  if (!e.lossAccepted) return false;
  const own = ownLink(k);
  if (!e.sent.has('failover-request') && send(k, turn, own, { kind: 'read-failover-request' }))
    e.sent.add('failover-request');
  return !e.sent.has('failover-request') || own.busy?.command.kind === 'read-failover-request';
}

/**
 * Runs one fencing_command at a time. That of an abandoned election may still be running, and its result
 * proves nothing for this one.
 */
function askFencing(k: Keeper, turn: Turn, e: Election): void {
  if (e.hookAsked || k.fencingRuns || awaitsFailoverRequest(k, turn, e)) return;
  if (e.fencedBy !== null && !mayStartFencing(k)) return abandon(k, turn, e, 0);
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

/**
 * Holds commits, ends sessions (recovery conflicts), renews every vote once more, promotes, and waits for the
 * end of recovery.
 */
function stepPromote(k: Keeper, turn: Turn, e: Election): void {
  const own = ownLink(k);
  if (e.sent.has('promote')) {
    if (seenSince(own, e.phaseAt) && own.observation?.inRecovery === false) {
      note(k, turn, 'promoted', { tookMs: Math.round(k.now - e.phaseAt) });
      // The server kept streaming until pg_promote, so sync may have been switched on meanwhile. A candidate
      // that sees that cluster state assumes that every rival holds its commits (rivals.ts).
      if (e.sent.has('without hold') && (own.observation.registry?.syncWished ?? 0) > 0)
        return fail(
          k,
          turn,
          'synchronous replication was switched on during the promotion, and commits are not held',
        );
      enterPhase(k, e, 'epoch');
      return stepEpoch(k, turn, e);
    }
    observe(k, turn, own, 3, { kind: 'writable' });
    // The session ended with its vote, perhaps before pg_promote. Only the holder of that vote may ask again.
    // The reload that shows the request comes after pg_promote.
    const isLost =
      own.openedAt > e.phaseAt &&
      seenSince(own, own.openedAt) &&
      own.observation !== null &&
      !isAskedToPromote(own.observation);
    if (isLost && due(k, turn, own.openedAt + stretched(k, failoverTimeMs(k.settings))))
      fail(k, turn, 'the local server did not answer the request to promote, and is still in recovery');
    else if (due(k, turn, e.phaseAt + promoteTimeoutMs))
      fail(k, turn, `still in recovery after ${promoteTimeoutMs} ms`);
    return;
  }
  prepareOwnServer(k, turn, e);
  // Send the renewals now, so that the other voters answer while the local server is busy.
  const renewed = allRenewed(k, turn, e);
  if (!renewed && due(k, turn, e.phaseAt + stretched(k, renewTimeoutMs))) {
    note(k, turn, 'election-aborted', {
      why: 'could not confirm that the votes are still held and the re-pointed nodes still replicate from this node',
    });
    return abandon(k, turn, e, randomBetween(k, 50, 250));
  }
  if (!renewed || !e.sent.has('end-sessions') || !isIdle(own)) return;
  const { registry } = k;
  const members = registry?.syncMembers.join(', ') ?? '';
  const needed = registry?.syncNeeded ?? 0;
  const details = {
    epoch: e.epoch,
    lsn: formatLsn(own.observation?.received ?? (0n as never)),
    held: heldVoters(k).length,
    voters: votersOf(k).length,
    members: `{${members}}`,
    needed,
    commits:
      needed > 0
        ? `every acknowledged commit is on at least ${needed} of ${members}`
        : 'commits did not wait for a standby',
  };
  const conninfo = nowhereConninfo(
    { name: k.settings.name },
    own.observation?.primaryConninfo ?? '',
    ballotText(e.epoch, originsOfPromotion(e, own.observation)),
  );
  // Write the commit hold even if it is in force. It may be missing from the file after a reset whose reload
  // was lost, and the next reload would lift it.
  const names = willSync(k, e) ? holdNames : null;
  if (!send(k, turn, own, { kind: 'promote', conninfo, names })) return;
  // A hung startup process does not stop its WAL receiver. The old master could return and count this server
  // among its standbys.
  if (own.observation?.walReceiver != null) turn.effects.push({ kind: 'end-wal-receiver' });
  e.sent.add('promote');
  if (!willSync(k, e)) e.sent.add('without hold');
  note(k, turn, 'promoting', details);
}

/**
 * The origins for the candidate's own ballot: the timeline it is about to create, and any unrecorded
 * promotion it already has. Another candidate may re-point this server under another ballot before it has
 * left recovery. The origins then show which election created its timeline.
 */
function originsOfPromotion(e: Election, observation: Observation | null): readonly Origin[] {
  if (observation === null) return [];
  const promised: Origin = {
    timeline: observation.timeline + 1,
    epoch: e.epoch,
    promisedBy: observation.startedAt,
  };
  const unfinished = unfinishedOf(observation);
  return unfinished === null ? [promised] : [unfinished, promised];
}

/**
 * Reads the desired configuration, sets the commit hold, and ends sessions that could block replay. Sends one
 * command per call.
 */
function prepareOwnServer(k: Keeper, turn: Turn, e: Election): void {
  const own = ownLink(k);
  const mustHold = willSync(k, e) && own.observation?.names !== holdNames && !e.sent.has('hold');
  if (!e.desiredSyncRead) send(k, turn, own, { kind: 'read-desired-sync' });
  else if (mustHold) {
    if (send(k, turn, own, { kind: 'set-names', names: holdNames })) e.sent.add('hold');
  } else if (
    !awaitsFailoverRequest(k, turn, e) &&
    !e.sent.has('end-sessions') &&
    send(k, turn, own, { kind: 'end-sessions' })
  )
    e.sent.add('end-sessions');
}

/**
 * True if a majority of the votes has answered a renewal sent in this phase, on the sessions that got those
 * votes.
 */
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
    // A poll also renews the vote, and shows that nobody has pointed the node elsewhere meanwhile.
    if (self !== undefined && seenSince(link, e.phaseAt) && isRepointed(link, self, e.epoch)) return true;
    // Its WAL receiver may just be restarting under the new ballot, so poll again.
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
    if (event.ok && (e.fencedBy === null || k.now < e.fencedBy)) return enterPhase(k, e, 'promote');
    // The power switch may have died with the host, and the operator has given that host up.
    if (isForced(k) && areTwoNodes(k.forced?.before.voters ?? [])) return enterPhase(k, e, 'promote');
    const detail = event.ok ? 'it ended so late that the master may have committed alone' : event.detail;
    note(k, turn, 'fencing-command-failed', { detail });
    return abandon(k, turn, e, Math.max(5000, k.settings.keepaliveTimeMs), 'fencing_command failed');
  }
  if (arrived === null || arrived.voter !== k.settings.name) return;
  const { answer, command } = arrived;
  if (answer.kind === 'desired-sync') {
    e.file = configuredNames(k, answer.file);
    e.desiredSyncRead = true;
    // With an error in the files, the commit hold could never be lifted, and nobody could see that this
    // server was asked to promote. Let a node with working files go first.
    if (!answer.readable && e.cause === 'failover' && !e.sent.has('promote')) {
      note(k, turn, 'election-aborted', {
        why: 'the configuration files of this server contain an error (pgkeeper check names the line)',
      });
      return abandon(
        k,
        turn,
        e,
        Math.max(5000, k.settings.keepaliveTimeMs),
        'the configuration files to be fixed',
      );
    }
  }
  if (command.kind === 'set-names') e.holdWritten = command.names === holdNames && answer.kind !== 'busy';
  if (answer.kind === 'no-transaction-id') ingestLackOfIds(k, turn, e, answer.detail);
  if (answer.kind === 'proven') e.holdProven = answer.proven;
  if (answer.kind === 'written' && (e.phase === 'epoch' || e.phase === 'establish')) {
    e.writtenLsn = answer.lsn;
    e.writtenVersion = answer.registry.version;
    e.flushedAt = null;
    if (e.phase === 'epoch') enterPhase(k, e, 'establish');
  } else if (command.kind === 'set-names' && answer.kind === 'busy') {
    // The value did not take effect, so send it again. A claim goes on without the commit hold if no other
    // node has stood for an epoch.
    e.sent.delete('names');
    e.sent.delete('hold');
  } else if (e.phase === 'names' && command.kind === 'set-names') enterMaster(k, turn, e);
}
