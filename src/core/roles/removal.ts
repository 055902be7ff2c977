/** A node that is in the registry no more, or whose registry is gone: its worker lets go, unless its server may write beside a master. */
import { mayHaveLeftRecovery } from '../election/election-round.js';
import { toldOrigins } from '../history/ballot.js';
import { hasUnrecordedPromotion, promised } from '../history/ranking.js';
import { neededVotes, releaseVotes } from '../lease/lease.js';
import { everybody, linkOf, ownLink, votersOf } from '../links/links.js';
import { note, type Turn } from '../links/turn.js';
import type { Arrived, Keeper } from '../model/state.js';
import type { Observation } from '../model/types.js';
import { enterDown, retire } from '../own-server/own-server.js';
import { isGone, isRegistered } from './starting.js';

/** Who has not replayed that the registry is gone can be elected: until a majority has, a master goes on under its lease, and is fenced without. */
function mayOthersElect(k: Keeper): boolean {
  const without = votersOf(k).filter(({ kind, name }) => {
    const obs = kind === 'node' ? linkOf(k, name)?.obs : undefined;
    return obs !== undefined && obs !== null && obs.registry === null;
  });
  return without.length < neededVotes(k);
}

export function forgetDroppedSchema(k: Keeper, turn: Turn, arrived: Arrived): void {
  if (arrived.voter !== k.settings.name || arrived.answer.kind !== 'observed') return;
  const { inRecovery, registry } = arrived.answer.observation;
  if (registry !== null || k.registry === null) return;
  const mayLead = !inRecovery || isBeingPromoted(k);
  if (mayLead && mayOthersElect(k)) return;
  k.registry = null;
  note(k, turn, 'removed');
  releaseVotes(k, turn);
  k.role = { kind: 'idle', removed: true };
}

/** Writable, and its own row does not name it: it lives on by itself, and what the others do is no business of its worker. */
export function livesAlone(k: Keeper): boolean {
  const { obs } = ownLink(k);
  return obs?.inRecovery === false && !everybody(obs.registry).has(k.settings.name);
}

/** Writable in an epoch that is over, and no node any more, of which it knows nothing: it must not be left like that. */
export function isLeftover(k: Keeper): boolean {
  const { obs } = ownLink(k);
  if (obs === null || obs.inRecovery || obs.registry === null || k.registry === null) return false;
  return k.registry.epoch > obs.registry.epoch && k.registry.master !== k.settings.name && !livesAlone(k);
}

/** A worker has asked for that, so it is no removed node that lives on by itself: the row that says so may be on no majority. */
function isBeingPromoted(k: Keeper): boolean {
  const { role } = k;
  if (role.kind === 'down' && role.server !== 'unknown') return false;
  // It is writable for all that is known, and the last look may be of before the request showed.
  if (role.kind === 'down' && role.wasMaster) return true;
  if (role.kind === 'electing' && role.cause === 'failover' && mayHaveLeftRecovery(role)) return true;
  const { obs } = ownLink(k);
  if (obs !== null && hasBootedAsPromoted(obs)) return true;
  // Also when it has left recovery: until its row is written it has nothing but the lease of that election.
  return obs !== null && promised(obs).length > 0 && (obs.inRecovery || hasUnrecordedPromotion(obs));
}

/** A start takes back a request, but not the timeline that came of it. One that was fenced since is writable by its people's wish. */
function hasBootedAsPromoted(obs: Observation): boolean {
  if (obs.inRecovery || obs.fenced || !hasUnrecordedPromotion(obs)) return false;
  return toldOrigins(obs.primaryConninfo).some(
    ({ timeline, promisedBy }) =>
      promisedBy !== undefined && promisedBy !== obs.startedAt && timeline === obs.timeline,
  );
}

/** Until a majority shows the removal, those who have not got it may need the vote of this server: one that is down or is being remade is brought up as ever. */
function mayBeMissed(k: Keeper): boolean {
  return (k.role.kind === 'down' || k.role.kind === 'rejoining') && !isRemovalOnMajority(k);
}

function isRemovalOnMajority(k: Keeper): boolean {
  const without = votersOf(k).filter(({ name }) => {
    const row = linkOf(k, name)?.obs?.registry;
    return row != null && !everybody(row).has(k.settings.name);
  });
  return without.length >= neededVotes(k);
}

/** The same for a standby that goes down after its worker has let go, and has not got that row itself. */
function isLostTooSoon(k: Keeper): boolean {
  if (k.role.kind !== 'idle' || !isGone(ownLink(k))) return false;
  const { obs } = ownLink(k);
  return obs?.inRecovery === true && everybody(obs.registry).has(k.settings.name) && !isRemovalOnMajority(k);
}

/** Nothing calls a rewind or copy off. A worker that had let go would start that server, or begin a second one, when its node is added again. */
function isBeingRemade({ role }: Keeper): boolean {
  return role.kind === 'rejoining' && !Number.isFinite(role.pausedUntil);
}

export function forgetIfRemoved(k: Keeper, turn: Turn): void {
  if (k.registry === null || isRegistered(k) || isBeingRemade(k)) return;
  if (isLostTooSoon(k)) enterDown(k, turn, false);
  if ((k.role.kind === 'idle' || k.role.kind === 'starting') && !isBeingPromoted(k)) return;
  if (k.role.kind === 'down' && (k.role.server === 'retiring' || k.role.server === 'retire-again')) return;
  const mayWrite = (isLeftover(k) && k.role.kind !== 'down') || isBeingPromoted(k);
  if (!mayWrite && mayBeMissed(k)) return;
  note(k, turn, 'removed');
  if (mayWrite) return retire(k, turn);
  releaseVotes(k, turn);
  k.role = { kind: 'idle', removed: true };
}
