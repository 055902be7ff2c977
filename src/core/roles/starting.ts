/** What a worker is beside its server: found by looking, when it starts and whenever the server came back. */

import { watchVoters } from '../detection/polling.js';
import { claimUnderHold, startElection } from '../election/election-round.js';
import { newMaster } from '../election/new-master.js';
import { hasLease, releaseVotes } from '../lease/lease.js';
import { isLeftAlone } from '../lease/pause.js';
import { isPromiseSeen } from '../lease/witness.js';
import { heartbeatMs, observe, ownLink, voterNamed, votersOf } from '../links/links.js';
import { note, type Turn } from '../links/turn.js';
import type { Keeper, Link } from '../model/state.js';
import { enterDown, enterStandby, lapseWhileDown, mustFence } from '../own-server/own-server.js';

export function isRegistered(k: Keeper): boolean {
  return voterNamed(k, k.settings.name) !== undefined;
}

/** Its session has failed, and not by a refusal of a server that runs. */
export function isGone({ session, failure }: Link): boolean {
  return session === 'none' && failure !== null && failure !== 'speaks';
}

export function decideStarting(k: Keeper, turn: Turn): void {
  const own = ownLink(k);
  if (isGone(own)) return enterDown(k, turn, k.role.kind === 'starting' && k.role.wasMaster === true);
  if (own.session !== 'open') return awaitOwnSession(k, turn, own);
  observe(k, turn, own, Math.min(1000, heartbeatMs(k)));
  if (own.obs === null || !Number.isFinite(own.obsAt)) return;
  if (!isRegistered(k)) {
    note(k, turn, 'not-registered');
    k.role = { kind: 'idle' };
    return;
  }
  if (own.obs.inRecovery) {
    const master = k.registry?.master ?? '-';
    const counts = { epoch: k.registry?.epoch ?? 0, voters: votersOf(k).length };
    if (master === k.settings.name) note(k, turn, 'former-master', counts);
    else note(k, turn, 'standby-connected', { master, ...counts });
    // A master that its administrator turned into a standby: its votes were kept for a restart.
    releaseVotes(k, turn);
    return enterStandby(k, k.now + pauseAfterBroken(k));
  }
  // The votes of a claim that its own session ended are no lease yet: what others have was not looked at with them in hand.
  const leads = k.leads && k.registry?.master === k.settings.name;
  if (leads && hasLease(k) && isPromiseSeen(k)) {
    k.role = newMaster(k, null, undefined);
    return;
  }
  const wasMaster = k.role.kind === 'starting' && k.role.wasMaster === true;
  if (wasMaster && mustFence(k)) {
    // Its people may have ended the pause elsewhere while it was down: it stays, and takes no writes before it has its votes again.
    return isLeftAlone(k) ? claimUnderHold(k, turn, k.now) : lapseWhileDown(k, turn);
  }
  startElection(k, turn, 'claim', k.now, own.obsAt);
}

/**
 * A server may run and take no session of this worker, which then can do nothing for it: its disk is full, all connections are taken, a
 * password was changed. The others are looked at meanwhile, and so they see what this worker shows.
 */
function awaitOwnSession(k: Keeper, turn: Turn, own: Link): void {
  const { role } = k;
  if (role.kind !== 'starting' || own.failure !== 'speaks') return;
  watchVoters(k, turn, own);
  if (role.refusal === own.detail) return;
  role.refusal = own.detail;
  note(k, turn, 'server-refuses', { detail: own.detail });
}

/** 0, 100, 200, 400 ms ... 10 s: a command that fails each time must not become a busy loop. */
function pauseAfterBroken(k: Keeper): number {
  return k.brokenElections === 0 ? 0 : Math.min(10_000, 50 * 2 ** k.brokenElections);
}
