/**
 * The decisions of a replica's worker: it re-points its own server, and rewinds or copies it if it cannot
 * stream. No other worker has a session on a replica, so no election waits for one.
 *
 * The worker changes its server only while it holds that server's vote (rule 3). A replica may have been a
 * voter a moment ago, or may be one again before this worker learns of it.
 */
import {
  followConninfo,
  hasOldPassword,
  isPointedAt,
  lacksDemands,
  usesReplicationHost,
  withDemandsOf,
} from '../detection/following.js';
import { watchVoters } from '../detection/polling.js';
import { streamsFrom } from '../detection/suspicion.js';
import { ballotText } from '../history/ballot.js';
import { isManualPromotion, isOtherHistory, isSettled } from '../history/ranking.js';
import { releaseVotes } from '../lease/lease.js';
import { livingMaster, observe, ownLink, seenSince, serverNamed } from '../links/links.js';
import { due, note, send, type Turn } from '../links/turn.js';
import type { RejoinMode } from '../model/effects.js';
import { isReplica } from '../model/replicas.js';
import type { Keeper, Link, ReplicaRole } from '../model/state.js';
import type { Observation } from '../model/types.js';
import { enterDown } from '../own-server/own-server.js';
import { enterRejoin } from '../own-server/rejoin.js';
import { mayNeverSettle } from '../replication/archive-readers.js';
import { detachedTimeoutMs, modeFor, otherHistoryMs } from './coming-back.js';
import { hasSource, leaveDeadEnd, mayLeave } from './leaving.js';
import { findMissingWal } from './missing-wal.js';
import { chooseSource } from './replica-upstream.js';
import { isGone } from './starting.js';

const waitingPollMs = 500;
/** A re-pointing is repeated at this interval, because it has no effect while a configuration file has an error. */
const pointAgainMs = 1000;
/** How long a replica stays with the master after a fit upstream did not serve it. */
const avoidUpstreamMs = 300_000;

/** The polls that one decision rests on. */
interface Seen {
  readonly role: ReplicaRole;
  readonly master: Link;
  readonly theirs: Observation;
  readonly ours: Observation;
}

export function decideReplica(k: Keeper, turn: Turn, role: ReplicaRole): void {
  const local = ownLink(k);
  if (!isReplica(k)) {
    releaseVotes(k, turn);
    // Poll the local server again, because the new cluster state may have come from another server. A master
    // whose last poll does not show it as a voter would be fenced.
    local.observedAt = Number.NEGATIVE_INFINITY;
    k.role = { kind: 'starting' };
    return;
  }
  watchVoters(k, turn);
  const ours = local.observation;
  // An operator promotes a replica to rescue data from it. Fencing or rewinding it would destroy them.
  if (ours?.inRecovery === false) return show(k, turn, role, 'promoted');
  if (isGone(local)) return enterDown(k, turn, false);
  if (ours === null || !seenSince(local, local.openedAt)) return;
  if (role.shown === 'promoted') role.shown = 'waiting';
  const master = livingMaster(k);
  const isChanging =
    master?.observation != null && follow(k, turn, { role, master, theirs: master.observation, ours });
  if (master === undefined) {
    role.stuckSince = null;
    role.unfitSince = null;
    if (role.shown !== 'diverged') role.shown = isStreaming(ours) ? 'streaming' : 'waiting';
  }
  if (isChanging || k.role !== role) return;
  if (local.vote !== null) releaseVotes(k, turn);
  // With the short retry interval, a replica would ask a dead source a hundred times a second.
  if (ours.retryOverride && due(k, turn, role.leftAt + pointAgainMs)) {
    if (send(k, turn, local, { kind: 'reset-retry' })) local.observedAt = Number.NEGATIVE_INFINITY;
  }
}

function isStreaming({ walReceiver }: Observation): boolean {
  return walReceiver?.status === 'streaming';
}

/** Returns true while it is changing the local server, and so needs the local vote. */
function follow(k: Keeper, turn: Turn, seen: Seen): boolean {
  const { role, master, theirs, ours } = seen;
  const isOther = isOtherHistory(ours, theirs);
  if (ours.fenced) return rebuild(k, turn, seen, modeFor(isOther), 'this replica is fenced');
  const source = chooseSource(k, turn, role, master, ours);
  const server = serverNamed(k, source.voter);
  if (server === undefined) return false;
  const isCurrent = isPointedAt(ours, server) && usesReplicationHost(ours, server);
  const self = serverNamed(k, k.settings.name);
  const hasOldLogin =
    hasOldPassword(ours, server) || (self !== undefined && lacksDemands(ours, self, server));
  if (!isOther && (!isCurrent || hasOldLogin)) return point(k, turn, seen, source);
  const moves = role.replayedTo !== null && ours.replayed > role.replayedTo;
  role.replayedTo = ours.replayed;
  const lacksPromotion = ours.registry?.promotionId !== theirs.registry?.promotionId;
  // A standby asks for WAL only when it has replayed what it has, so an apply delay is no reason to act.
  const isReplaying = moves || !(isSettled(ours) || (mayNeverSettle(ours) && ours.waitsForWal));
  // A standby that its source keeps refusing shows as streaming in up to half of the polls (P34).
  const streams = streamsFrom(ours, server) && (isReplaying || !(lacksPromotion || isOther));
  if (streams) k.rejoinTries = 0;
  if (streams || isReplaying) {
    role.stuckSince = null;
    role.shown = isStreaming(ours) ? 'streaming' : 'waiting';
    return false;
  }
  if (role.stuckSince === null)
    Object.assign(role, { stuckSince: k.now, shown: 'waiting', loggedStuck: false });
  if (!role.loggedStuck) observe(k, turn, ownLink(k), waitingPollMs);
  // Twice the wait of a node, because PostgreSQL's own retry interval of 5 s must fit in.
  const stuckAt = (role.stuckSince ?? k.now) + (isOther ? otherHistoryMs : 2 * detachedTimeoutMs(k));
  if (!due(k, turn, stuckAt)) return false;
  if (!seenSince(master, stuckAt)) {
    observe(k, turn, master, 0);
    return false;
  }
  if (isOther) return rebuild(k, turn, seen, 'copy-other-history', 'this replica has another history');
  if (source === master) return repair(k, turn, seen, lacksPromotion);
  role.avoidUpstreamUntil = k.now + avoidUpstreamMs;
  return point(k, turn, seen, master);
}

function point(k: Keeper, turn: Turn, { role, ours }: Seen, source: Link): true {
  const own = ownLink(k);
  const [self, target] = [serverNamed(k, k.settings.name), serverNamed(k, source.voter)];
  if (self === undefined || target === undefined) return true;
  if (!due(k, turn, role.leftAt + pointAgainMs) || !mayLeave(k, turn)) return true;
  const ballot = ballotText(Math.max(k.registry?.epoch ?? 0, ours.ballot));
  const upstream = followConninfo(
    self,
    ours.primaryConninfo,
    target,
    ballot,
    source.observation?.primaryConninfo,
  );
  const conninfo = withDemandsOf(upstream, self, target, ours);
  if (!send(k, turn, own, { kind: 'follow', conninfo, slots: source.observation?.slots ?? [] })) return true;
  if (role.pointedTo !== source.voter) note(k, turn, 'replica-follows', { source: source.voter });
  Object.assign(role, { pointedTo: source.voter, leftAt: k.now, stuckSince: null });
  own.observedAt = Number.NEGATIVE_INFINITY;
  return true;
}

/** The replica points at the master, has replayed all its WAL, and gets no more. */
function repair(k: Keeper, turn: Turn, seen: Seen, lacksPromotion: boolean): boolean {
  const { role, master, ours } = seen;
  const wal = findMissingWal(k, turn, role, master, ours);
  if (wal === 'gone')
    return rebuild(
      k,
      turn,
      seen,
      'copy-missing-wal',
      'the master has removed the WAL that this replica needs',
    );
  if (wal === 'asking') return false;
  if (lacksPromotion)
    return rebuild(k, turn, seen, 'rewind-or-copy', 'this replica cannot follow the last promotion');
  const forMs = Math.round(k.now - (role.stuckSince ?? k.now));
  if (!role.loggedStuck) note(k, turn, 'not-streaming', { master: master.voter, forMs });
  role.loggedStuck = true;
  return false;
}

/**
 * A rewind or a copy would discard what a delayed replica is kept for. It would also discard the writes on a
 * promoted one, which comes back fenced if it was down when this worker started.
 */
function rebuild(k: Keeper, turn: Turn, seen: Seen, mode: RejoinMode, why: string): boolean {
  const { role, master, ours } = seen;
  const isKept = ours.isDelayed === true || (ours.fenced && isManualPromotion(ours));
  if (!isKept && !k.isRejoinRefused) {
    if (mayLeave(k, turn)) enterRejoin(k, turn, master, mode, why);
    return true;
  }
  if (isKept) show(k, turn, role, 'diverged', why);
  role.loggedStuck = true;
  // PostgreSQL compares only timeline numbers, and would stream the other history over this one.
  const mustLeave = mode === 'copy-other-history' && hasSource(ours);
  if (mustLeave) leaveDeadEnd(k, turn, role, ours);
  return mustLeave;
}

function show(k: Keeper, turn: Turn, role: ReplicaRole, state: 'promoted' | 'diverged', why = ''): void {
  if (role.shown === state) return;
  role.shown = state;
  if (state === 'promoted') note(k, turn, 'replica-promoted');
  else note(k, turn, 'replica-diverged', { why });
}
