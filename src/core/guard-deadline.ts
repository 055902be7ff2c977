/**
 * Until when the own server may go on if nothing more is heard of this worker. The guard, a process of its own, ends the
 * server then: a worker that was killed or hangs cannot do it any more.
 */
import { isUndecided, mayHaveLeftRecovery } from './election/election-round.js';
import { hasLaterTimeline } from './election/overtaken.js';
import { isAskedToPromote } from './history/ranking.js';
import { hasLease, heldVoters, leaseUntil } from './lease/lease.js';
import { isLeftAlone } from './lease/pause.js';
import { linkOf, ownLink, votersOf } from './links/links.js';
import type { Election } from './model/election-state.js';
import type { Keeper } from './model/state.js';
import { failoverTimeMs, leaseMarginMs, type Registry, type Voter } from './model/types.js';
import { mustFence, silenceBoundMs } from './own-server/own-server.js';

export type GuardOrder =
  /** End the server at `at` (the worker's monotonic ms) unless told otherwise before. */
  | {
      readonly kind: 'end-at';
      readonly at: number;
      readonly syncWished: boolean;
      /** A lease stands behind it. What is only hoped for never moves an earlier deadline back. */
      readonly proven: boolean;
    }
  /** Nothing to end. `stays`: there all the same, since this node may be promoted, and half a failover is over before a process has started. */
  | { readonly kind: 'stand-down'; readonly stays?: true }
  /** What was said last holds, by this worker or the one before. */
  | { readonly kind: 'unchanged'; readonly stays?: true };

/**
 * The worker acts first: the guard comes half a margin later, which leaves the other half for its work. While sync is in
 * effect no commit is acknowledged without standbys that follow, so a lapsed lease may be asked for again until T.
 */
export function guardOrder(k: Keeper): GuardOrder {
  const slackMs = leaseMarginMs(k.settings) / 2;
  const { role, registry } = k;
  // Alone in its cluster: nobody else can become master, so going on without a worker harms nobody. A node that is registered may vote from
  // the next row on.
  if (registry !== null && isAlone(k, registry)) return { kind: 'stand-down' };
  const syncWished = (registry?.syncWished ?? 0) > 0;
  // The row of another master says nothing of this server: it may have been read after a promotion without the hold.
  const isInEffect = registry?.master === k.settings.name && registry.syncNeeded > 0;
  const graceMs = isInEffect ? failoverTimeMs(k.settings) - k.settings.leaseTtlMs : 0;
  const endAt = (at: number, proven: boolean): GuardOrder => ({
    kind: 'end-at',
    at: at + slackMs,
    syncWished,
    proven,
  });
  // Nobody is promoted beside it. A row by which others may stand goes out from a worker that holds the lease, and no pause counts from then on.
  if (role.kind === 'master' && isLeftAlone(k)) return { kind: 'stand-down' };
  if (role.kind === 'down' && role.server === 'unknown' && isLeftAlone(k))
    return role.wasMaster && mustFence(k)
      ? endAt(role.since + failoverTimeMs(k.settings), false)
      : { kind: 'stand-down' };
  // A frozen server whose worker dies: its votes are free at once, and others last saw the server before it froze.
  const silentUntil = ownLink(k).lastAlive + silenceBoundMs(k);
  switch (role.kind) {
    case 'master':
      return endAt(Math.min(leaseUntil(k) + graceMs, silentUntil), true);
    case 'electing': {
      const mayBeWritable =
        role.cause === 'claim' || mayHaveLeftRecovery(role) || ownLink(k).obs?.inRecovery === false;
      if (!mayBeWritable) return { kind: isPromotedBefore(k) ? 'unchanged' : 'stand-down' };
      if (role.giveUpAt !== null && isUndecided(role))
        return isNobodyElse(k, role, graceMs > 0)
          ? endAt(Math.min(role.giveUpAt, leaseUntil(k) + graceMs), true)
          : endAt(role.giveUpAt, false);
      // A claim without an end waits under hold: nothing is acknowledged, and others are copied from this server.
      // The hold ends with its last phase: the guard has to be there before that.
      const waits =
        role.cause === 'claim' &&
        role.giveUpAt === null &&
        role.phase !== 'establish' &&
        role.phase !== 'names';
      return waits ? { kind: 'stand-down' } : endAt(leaseUntil(k) + graceMs, true);
    }
    case 'down': {
      // Dead for certain and marked: it must be let start, however long its recovery takes.
      if (role.server === 'crashed' || role.server === 'retired' || role.server === 'starting')
        return { kind: 'stand-down' };
      // This worker never saw it answer: it may be a master that hangs, and the worker before knew more.
      if (!role.wasMaster) return { kind: 'unchanged' };
      const atLatest = role.since + failoverTimeMs(k.settings);
      if (!hasLease(k))
        return endAt(role.server === 'unknown' ? Math.min(silentUntil, atLatest) : atLatest, false);
      // A server that answers and lets this worker not in (too many clients, a changed password) is no dead one.
      const mayGoOnUntil = role.server === 'unknown' ? silentUntil : atLatest;
      return endAt(Math.min(leaseUntil(k) + graceMs, mayGoOnUntil), true);
    }
    case 'starting':
      return { kind: 'unchanged' };
    case 'standby':
      return { kind: isPromotedBefore(k) ? 'unchanged' : 'stand-down', stays: true };
    case 'rejoining':
      return { kind: 'stand-down' };
    case 'idle':
      // One that was started with a wrong database or name finds itself not registered, beside a master that has a guard.
      return { kind: role.removed === true && !isPromotedBefore(k) ? 'stand-down' : 'unchanged' };
  }
}

/** Not by the row of a cluster that another node is left alone in. */
function isAlone(k: Keeper, { nodes }: Registry): boolean {
  const isOwn = ({ name }: Voter) => name === k.settings.name;
  return nodes.every(isOwn) && votersOf(k).every(isOwn);
}

/**
 * The worker before asked for a promotion, which may still come. The guard knows until when that server may lead. A request shows only with the
 * reload after it, which may be late, or cancelled with its statement; after T the guard has acted on it.
 */
function isPromotedBefore(k: Keeper): boolean {
  if (k.now - k.startedAt < failoverTimeMs(k.settings)) return true;
  const { obs } = ownLink(k);
  return obs !== null && isAskedToPromote(obs);
}

/**
 * A claim that holds a majority again: nobody can be elected from now on, and what it holds is a lease like a master's.
 * Somebody may have been elected before, while the votes were free. With sync in effect that one has taken along the
 * standbys without which nothing is acknowledged here; else only looks with the votes in hand, by which the epoch to
 * fight for was chosen, show that nobody was: no voter has followed a promotion.
 */
function isNobodyElse(k: Keeper, claim: Election, syncInEffect: boolean): boolean {
  if (!hasLease(k) || k.registry?.master !== k.settings.name) return false;
  return syncInEffect || (claim.epoch > 0 && !heldVoters(k).some((voter) => hasFollowedAnother(k, voter)));
}

function hasFollowedAnother(k: Keeper, { name, kind }: Voter): boolean {
  const theirs = linkOf(k, name)?.obs;
  return kind === 'node' && theirs != null && hasLaterTimeline(k, theirs);
}
