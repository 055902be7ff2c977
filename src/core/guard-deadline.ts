/**
 * The guard's deadline: how long the local server may keep running if this worker goes silent. The guard is a
 * separate process, so it can kill the server even after the worker has hung or died.
 */

import { isUndecided, mayHaveLeftRecovery } from './election/election-round.js';
import { hasLaterTimeline } from './election/overtaken.js';
import { isAskedToPromote } from './history/ranking.js';
import { hasLease, heldVoters, leaseUntil } from './lease/lease.js';
import { isHeldInPause, isLeftAlone } from './lease/pause.js';
import { allowsPermit, expectsPermit } from './lease/permit.js';
import { hasRestartedClosed } from './lease/restarted-master.js';
import { linkOf, ownLink } from './links/links.js';
import type { Election } from './model/election-state.js';
import { phases } from './model/election-state.js';
import type { Keeper } from './model/state.js';
import { failoverTimeMs, leaseMarginMs, type Voter } from './model/types.js';
import { downUntil, isAlone, mustFence, silenceTimeoutMs } from './own-server/own-server.js';

/** With this, the guard spares the server after the deadline while the watcher reports a valid permit. */
export interface Sparing {
  /** 0 = no poll has shown a permit yet, so the guard looks for the watcher. */
  readonly watcher: number;
  readonly failoverMs: number;
  readonly shutdownTimeoutMs: number;
}

export type GuardOrder =
  /** Kill the server at `at` (the worker's monotonic time, ms) unless another order arrives first. */
  | {
      readonly kind: 'end-at';
      readonly at: number;
      readonly syncWished: boolean;
      /** The deadline is backed by a lease, or by the closed gate of a server that has just restarted. An unproven deadline never postpones an earlier one. */
      readonly proven: boolean;
      readonly sparing?: Sparing;
    }
  /**
   * There is nothing to kill. `stays`: keep the guard running anyway, because this node may be promoted and
   * starting a process would take half the time of a failover.
   */
  | { readonly kind: 'stand-down'; readonly stays?: true }
  /** The last order stays in force, whether this worker or its predecessor gave it. */
  | { readonly kind: 'unchanged'; readonly stays?: true };

/**
 * The guard's deadline is half a lease margin after the worker's, so the worker acts first and the guard has
 * the other half for its work. With sync in effect the deadline extends to T, so that the worker can claim a
 * lapsed lease again. That is safe because no commit is acknowledged without standbys.
 */
export function guardOrder(k: Keeper): GuardOrder {
  const slackMs = leaseMarginMs(k.settings) / 2;
  const { role, registry } = k;
  // A single-node cluster needs no guard, because no other node can become master. Registered nodes count as
  // well as voters, since the next cluster state may make them voters.
  if (isAlone(k)) return { kind: 'stand-down' };
  const syncWished = (registry?.syncWished ?? 0) > 0;
  // A cluster state that names another master says nothing about this server, which may have been promoted
  // without the commit hold.
  const isInEffect = registry?.master === k.settings.name && registry.syncNeeded > 0;
  const graceMs = isInEffect ? failoverTimeMs(k.settings) - k.settings.leaseTtlMs : 0;
  const endAt = (at: number, proven: boolean): GuardOrder => ({
    kind: 'end-at',
    at: at + slackMs,
    syncWished,
    proven,
    ...sparingOf(k),
  });
  // No other node is promoted during an established pause. Only a worker with the lease writes a cluster
  // state that lets others stand for election, and it stops relying on the pause when it does.
  if (role.kind === 'master' && isLeftAlone(k)) return { kind: 'stand-down' };
  const isWaiting =
    role.kind === 'down'
      ? role.wasMaster && role.server === 'unknown'
      : role.kind === 'electing' && role.cause === 'claim' && isUndecided(role);
  if (isWaiting && isHeldInPause(k)) return { kind: 'stand-down' };
  if (role.kind === 'down' && role.server === 'unknown' && isLeftAlone(k))
    return role.wasMaster && mustFence(k)
      ? endAt(role.since + failoverTimeMs(k.settings), false)
      : { kind: 'stand-down' };
  // Also bound the time that the server may be silent. If it hangs and its worker then dies, its votes are
  // free at once, and the other nodes count from their last contact before the hang.
  const silentUntil = ownLink(k).lastAlive + silenceTimeoutMs(k);
  switch (role.kind) {
    case 'master':
      if (role.usesPermit) return endAt(role.leaseUntil + graceMs, false);
      return endAt(Math.min(leaseUntil(k) + graceMs, silentUntil), true);
    case 'electing': {
      const mayBeWritable =
        role.cause === 'claim' || mayHaveLeftRecovery(role) || ownLink(k).observation?.inRecovery === false;
      if (!mayBeWritable) return { kind: isPromotedBefore(k) ? 'unchanged' : 'stand-down' };
      if (role.giveUpAt !== null && isUndecided(role))
        return isNobodyElse(k, role, graceMs > 0)
          ? endAt(Math.min(role.giveUpAt, leaseUntil(k) + graceMs), true)
          : endAt(role.giveUpAt, hasRestartedClosed(k));
      // A claim without a deadline waits under the commit hold. The server acknowledges nothing, and other
      // nodes may be copying from it. The last phase releases the hold, so the guard must be armed before
      // then.
      const waits = role.cause === 'claim' && role.giveUpAt === null && !phases[role.phase].needsGuard;
      return waits ? { kind: 'stand-down' } : endAt(leaseUntil(k) + graceMs, true);
    }
    case 'down': {
      // The server is known to be dead and is fenced. Let it start, however long recovery takes.
      if (role.server === 'crashed' || role.server === 'retired' || role.server === 'starting')
        return { kind: 'stand-down' };
      // This worker never saw the server answer. It may be a hung master, so keep the previous worker's
      // order.
      if (!role.wasMaster) return { kind: 'unchanged' };
      const atLatest = downUntil(k, role);
      if (!hasLease(k))
        return endAt(role.server === 'unknown' ? Math.min(silentUntil, atLatest) : atLatest, false);
      // A server that answers but rejects this worker (too many clients, a changed password) is not dead.
      const mayGoOnUntil = role.server === 'unknown' ? silentUntil : atLatest;
      return endAt(Math.min(leaseUntil(k) + graceMs, mayGoOnUntil), true);
    }
    case 'starting':
      return { kind: 'unchanged' };
    case 'standby':
      return { kind: isPromotedBefore(k) ? 'unchanged' : 'stand-down', stays: true };
    case 'replica':
      return isPromotedBefore(k) ? { kind: 'unchanged' } : { kind: 'stand-down' };
    case 'rejoining':
      return { kind: 'stand-down' };
    case 'idle':
      // A worker started with the wrong database or node name finds itself unregistered. Its server may still
      // be a master that needs its guard.
      return { kind: role.removed === true && !isPromotedBefore(k) ? 'stand-down' : 'unchanged' };
  }
}

function sparingOf(k: Keeper): { readonly sparing: Sparing } | null {
  const { permit, settings } = k;
  if (permit === null ? !expectsPermit(k) : !allowsPermit(k)) return null;
  const { shutdownTimeoutMs } = settings;
  const watcher = permit?.watcher ?? 0;
  return { sparing: { watcher, failoverMs: failoverTimeMs(settings), shutdownTimeoutMs } };
}

/**
 * Whether the previous worker may have requested a promotion that is still pending. If so, the guard already
 * has the right deadline. A request becomes visible only with the reload that follows it, and that reload may
 * be late or cancelled. So assume a request for the first T, after which the guard has acted.
 */
function isPromotedBefore(k: Keeper): boolean {
  if (k.now - k.startedAt < failoverTimeMs(k.settings)) return true;
  const { observation } = ownLink(k);
  return observation !== null && isAskedToPromote(observation);
}

/**
 * Whether a claim that has regained a majority can count it as a master's lease. No other node can be elected
 * from now on, but one may have been elected while the votes were free. With sync in effect that is harmless:
 * the winner re-pointed the standbys that this server needs to acknowledge a commit. Otherwise the polls that
 * chose the claim's epoch, sent while holding the votes, must show that no voter followed a promotion.
 */
function isNobodyElse(k: Keeper, claim: Election, syncInEffect: boolean): boolean {
  if (!hasLease(k) || k.registry?.master !== k.settings.name) return false;
  return syncInEffect || (claim.epoch > 0 && !heldVoters(k).some((voter) => hasFollowedAnother(k, voter)));
}

function hasFollowedAnother(k: Keeper, { name, kind }: Voter): boolean {
  const theirs = linkOf(k, name)?.observation;
  return kind === 'node' && theirs != null && hasLaterTimeline(k, theirs);
}
