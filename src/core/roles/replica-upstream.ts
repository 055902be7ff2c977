/** Chooses the server from which a replica streams: its upstream while that is fit, otherwise the master. */
import { isPointedAt } from '../detection/following.js';
import { hasUnrecordedPromotion } from '../history/ranking.js';
import { linkOf, observe, serverNamed } from '../links/links.js';
import { due, type Turn } from '../links/turn.js';
import { replicaNamed } from '../model/replicas.js';
import type { Keeper, Link, ReplicaRole } from '../model/state.js';
import type { Observation } from '../model/types.js';

/** After a failover the upstream needs a moment to find the new master itself. */
const unfitForMs = 3000;
const unfitPollMs = 500;
/** A replica moves to its upstream only if that is at most one WAL segment behind it. */
const behindBytes = 16n * 1024n * 1024n;

export function chooseSource(
  k: Keeper,
  turn: Turn,
  role: ReplicaRole,
  master: Link,
  ours: Observation,
): Link {
  const name = replicaNamed(k.registry, k.settings.name)?.upstream ?? master.voter;
  const [link, server] = [linkOf(k, name), serverNamed(k, name)];
  if (link === undefined || server === undefined || link === master) return master;
  const theirs = link.session === 'open' && followsMaster(link.observation, master) ? link.observation : null;
  role.unfitSince = theirs === null ? (role.unfitSince ?? k.now) : null;
  if (!due(k, turn, role.avoidUpstreamUntil)) return master;
  if (!isPointedAt(ours, server))
    return theirs !== null && theirs.received + behindBytes >= ours.received ? link : master;
  if (role.unfitSince === null) return link;
  observe(k, turn, link, unfitPollMs);
  return due(k, turn, role.unfitSince + unfitForMs) ? master : link;
}

/** The promotion id proves that the server has the master's history. A timeline number does not. */
function followsMaster(theirs: Observation | null, master: Link): boolean {
  if (theirs?.walReceiver?.status !== 'streaming' || theirs.fenced) return false;
  return (
    theirs.registry?.promotionId === master.observation?.registry?.promotionId &&
    !hasUnrecordedPromotion(theirs)
  );
}
