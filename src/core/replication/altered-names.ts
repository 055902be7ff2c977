/** Names that people set by ALTER SYSTEM on a master, in the place of ours: a new wish, which comes into force step by step like any other. */

import { isSameName, parseStandbyNames } from '../formats/standby-names.js';
import { isSettled } from '../history/ranking.js';
import { heldVoters, meetsSync, neededVotes } from '../lease/lease.js';
import { linkOf, ownLink, votersOf } from '../links/links.js';
import { due, note, send, type Turn } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { holdNames, type Observation, type Registry } from '../model/types.js';

/** Where no row shows that sync was ever on, empty names may always have been so: the row gets so long to be established. */
const benefitOfDoubtMs = 5000;

/** Where this worker has set none yet, what shows may be of the one before. */
export function takeAsWish(k: Keeper, turn: Turn, m: Master, { names }: Observation): void {
  if (m.appliedNames === null && m.change === null) return;
  if (names === m.appliedNames || names === holdNames || names === m.wishText) return;
  m.wishText = names;
  m.oldMaster = null;
  note(k, turn, 'sync-wish', { wish: names });
}

/**
 * The names of a row are set when it is established, which may take for ever. But whoever has read it goes by its promise already, and waits for
 * no lease. True while the hold is not back.
 */
export function holdAgain(k: Keeper, turn: Turn, m: Master, obs: Observation, registry: Registry): boolean {
  // A change knows it first. Its own names, if they show later than their answer came, are no wish of people.
  const isEstablished = m.establishedVersion === registry.version || m.change?.phase === 'apply';
  if (isEstablished && obs.names === k.safeNames) return false;
  const isEnough = asksEnough(obs, registry.syncNeeded, registry.syncMembers);
  if (isEnough && (isEstablished || !asksLess(k, obs))) {
    if (isEstablished || k.safeNames === null) k.safeNames = obs.names;
    return false;
  }
  if (isEstablished || !m.filesWork) return false;
  const isMereDoubt = k.safeNames === null && !meetsSync(k);
  // Names that no row has would be lost under the hold.
  if (isMereDoubt && (obs.names !== '' || !due(k, turn, m.since + benefitOfDoubtMs))) return false;
  takeAsWish(k, turn, m, obs);
  send(k, turn, ownLink(k), { kind: 'set-names', names: holdNames });
  return true;
}

/** The row on its way may promise less than those before it, by which a majority still goes. The names that stood last kept them all. */
function asksLess(k: Keeper, obs: Observation): boolean {
  if (k.safeNames === null) return breaksRowOfVoter(k, obs);
  if (obs.names === k.safeNames) return false;
  const before = parseStandbyNames(k.safeNames);
  if (before.kind !== 'parsed' || !mayKeepPromise(k, before.value.names)) return false;
  return !asksEnough(obs, before.value.needed, before.value.names);
}

/** Told by the names, not by rows: the one that they went by need not show on any voter in hand. */
function mayKeepPromise(k: Keeper, names: readonly string[]): boolean {
  return names.some((name) => name === holdNames || votersOf(k).some((one) => isSameName(one.name, name)));
}

/** Names that were found: people may have set them while no worker ran, or the server did not. */
function breaksRowOfVoter(k: Keeper, obs: Observation): boolean {
  const looks = heldVoters(k).flatMap(({ name }) => linkOf(k, name)?.obs ?? []);
  const ofEpoch = looks
    .flatMap(({ registry }) => registry ?? [])
    .filter((row) => row.epoch === k.registry?.epoch);
  const isLast = (row: Registry | null) => row?.version === k.registry?.version;
  if (ofEpoch.filter(isLast).length >= neededVotes(k)) return false;
  // Nobody knows the promise of a row that is out of sight or not replayed yet, and no names keep that of an epoch before (I8).
  const isUnknown =
    looks.length < votersOf(k).length || looks.some((look) => !isLast(look.registry) && !isSettled(look));
  if (isUnknown || (ofEpoch.length < neededVotes(k) && meetsSync(k))) return obs.names !== holdNames;
  return ofEpoch.some((row) => !asksEnough(obs, row.syncNeeded, row.syncMembers));
}

/** I10: C is a subset of R, and k_r <= k_c. */
function asksEnough({ names }: Observation, needed: number, members: readonly string[]): boolean {
  if (needed === 0 || names === holdNames) return true;
  const parsed = parseStandbyNames(names);
  if (parsed.kind !== 'parsed' || parsed.value.needed < needed) return false;
  return parsed.value.names.every((name) => members.some((member) => isSameName(member, name)));
}
