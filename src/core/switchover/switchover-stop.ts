/**
 * The second half of a switchover: stop the local server cleanly, verify that the target has all WAL, fence
 * the server, and free the votes. The votes are held until the fence, so after an earlier failure this server
 * restarts as master. After the fence, an ordinary election follows.
 */

import { formatLsn } from '../formats/lsn.js';
import { hasLease } from '../lease/lease.js';
import { endSession, linkOf, observe, ownLink, seenSince } from '../links/links.js';
import { due, note, type Turn, wake } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Keeper, Role } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';

type Down = Extract<Role, { kind: 'down' }>;

/** T begins when the server has stopped. This share is for the target's answer, and the rest for a restart. */
const verifyShare = 0.25;

export function enterHandover(k: Keeper, turn: Turn, target: string): void {
  const { shutdownTimeoutMs } = k.settings;
  const until = k.now + shutdownTimeoutMs + failoverTimeMs(k.settings);
  k.role = {
    kind: 'down',
    wasMaster: true,
    since: k.now,
    server: 'stopping',
    retryAt: k.now,
    tries: 0,
    handover: { target, end: null, phaseAt: k.now, until },
  };
  turn.effects.push({ kind: 'stop-server', timeoutMs: shutdownTimeoutMs });
}

export function isHandingOver(role: Down): boolean {
  return role.server === 'stopping' || role.server === 'verifying' || role.server === 'resuming';
}

/** What own-server.ts is to do with the server next. */
export type HandoverStep = 'wait' | 'retire' | 'back';

export function decideHandoverStop(k: Keeper, turn: Turn, role: Down): HandoverStep {
  const { handover } = role;
  if (handover === undefined) return 'retire';
  // Without the lease another node may be elected, so this server must not be master.
  if (!hasLease(k) || due(k, turn, handover.until)) return 'retire';
  if (role.server === 'resuming') return untilWritable(k, turn, handover.phaseAt);
  if (role.server === 'stopping') return 'wait';
  const link = linkOf(k, handover.target);
  const { end } = handover;
  if (link === undefined || end === null)
    return breakOff(k, turn, role, `${handover.target} is no longer in the cluster`);
  const shown = seenSince(link, handover.phaseAt) ? link.observation : null;
  if (shown !== null && !shown.inRecovery) return 'retire';
  if (shown !== null && shown.received > end) {
    note(k, turn, 'handed-over', { target: handover.target, end: formatLsn(end) });
    k.yields = {
      epoch: k.registry?.epoch ?? 0,
      target: handover.target,
      until: k.now + failoverTimeMs(k.settings),
    };
    return 'retire';
  }
  if (due(k, turn, handover.phaseAt + verifyShare * failoverTimeMs(k.settings)))
    return breakOff(
      k,
      turn,
      role,
      shown === null
        ? `${handover.target} does not answer`
        : `${handover.target} has received WAL only up to ${formatLsn(shown.received)}, and the master stopped at ${formatLsn(end)}`,
    );
  observe(k, turn, link, 3);
  wake(k, turn, k.now + 3);
  return 'wait';
}

/**
 * Waits for the restart as master. If somebody else started the server meanwhile, it stays a standby, and
 * this worker's start fails.
 */
function untilWritable(k: Keeper, turn: Turn, since: number): HandoverStep {
  const own = ownLink(k);
  if (own.session !== 'open' || own.openedAt < since) return 'wait';
  if (seenSince(own, since) && own.observation?.inRecovery === false) return 'back';
  observe(k, turn, own, 3);
  wake(k, turn, k.now + 3);
  return 'wait';
}

/**
 * Restarts the server as master. It is not fenced and every vote is held, so this is like an operator's
 * restart.
 */
function breakOff(k: Keeper, turn: Turn, role: Down, why: string): HandoverStep {
  const { handover } = role;
  if (handover === undefined) return 'retire';
  note(k, turn, 'handover-broken-off', { target: handover.target, why });
  k.handoverTrouble = why;
  endSession(k, turn, ownLink(k));
  role.server = 'resuming';
  handover.phaseAt = k.now;
  turn.effects.push({ kind: 'start-server', as: 'master' });
  return 'wait';
}

export function ingestHandoverStop(k: Keeper, turn: Turn, role: Down, event: KeeperEvent): HandoverStep {
  const { handover } = role;
  if (handover === undefined) return 'wait';
  if (event.kind === 'server-stopped' && role.server === 'stopping') {
    handover.until = k.now + failoverTimeMs(k.settings);
    if (!event.ok || event.end === null) {
      return breakOff(k, turn, role, event.ok ? 'the master did not shut down cleanly' : event.detail);
    }
    note(k, turn, 'handover-stopped', {
      target: handover.target,
      tookMs: Math.round(k.now - handover.phaseAt),
    });
    handover.end = event.end;
    handover.phaseAt = k.now;
    role.server = 'verifying';
    // The server is certainly down, even if the socket has not reported that yet.
    endSession(k, turn, ownLink(k));
    return 'wait';
  }
  if (event.kind === 'server-started' && role.server === 'resuming') {
    if (!event.ok) {
      note(k, turn, 'handover-not-resumed', { detail: event.detail });
      return 'retire';
    }
    const own = ownLink(k);
    if (own.session === 'none') own.retryAt = k.now;
  }
  return 'wait';
}
