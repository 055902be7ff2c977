/**
 * Handles a synchronous_standby_names that an operator set on the master with ALTER SYSTEM, replacing the
 * worker's value. It becomes the desired configuration, and comes into force step by step like any other.
 * The mere loss of the worker's value is no such decision (I38).
 */

import { isSameName, parseStandbyNames } from '../formats/standby-names.js';
import { isSettled } from '../history/ranking.js';
import { heldVoters, meetsSync, neededVotes } from '../lease/lease.js';
import { linkOf, ownLink, votersOf } from '../links/links.js';
import { due, note, send, type Turn } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { holdNames, type Observation, type Registry } from '../model/types.js';
import { autoList } from './sync-plan.js';

/**
 * If no cluster state shows that sync was ever on, the setting may always have been empty. The cluster state
 * then gets this long to become established.
 */
const benefitOfDoubtMs = 5000;

/**
 * Adopts the current setting as the desired configuration. Does nothing until this worker has set a value
 * itself, because the setting may come from the previous worker.
 */
export function takeAsDesiredSync(k: Keeper, turn: Turn, m: Master, observation: Observation): void {
  const { names } = observation;
  if (m.appliedNames === null && m.change === null) return;
  if (names === m.appliedNames || names === holdNames) return;
  const isAltered = !isOverrideLost(m, observation);
  if (!isAltered && !m.isDesiredSyncAltered) return;
  const byDefault = m.lackedAutoSync && k.registry !== null ? autoList(k.registry, k.settings.name) : '';
  const text = isAltered ? names : (m.desiredSyncInFile ?? byDefault);
  if (text === m.desiredSyncText) return;
  m.desiredSyncText = text;
  m.hasDefaultList = false;
  m.isDesiredSyncAltered = isAltered;
  m.oldMaster = null;
  // Only a later `pgkeeper set` undoes this, and the last read may have missed an earlier one.
  m.storedSyncVersion = null;
  m.desiredSyncReadAt = Number.NEGATIVE_INFINITY;
  note(k, turn, 'sync-wish', { wish: text });
}

/** The worker's line in postgresql.auto.conf is gone, as after ALTER SYSTEM RESET, and the other files apply. */
export function isOverrideLost(m: Master, { names, areNamesUnset }: Observation): boolean {
  return areNamesUnset === true || (names !== '' && names === m.desiredSyncInFile);
}

/**
 * Restores the commit hold if synchronous_standby_names is too weak while a cluster state is pending. The
 * worker normally sets the value once that state is established, which may never happen. But a candidate that
 * has read the state already relies on its promise, and waits for no lease. True until the hold is back.
 */
export function holdAgain(
  k: Keeper,
  turn: Turn,
  m: Master,
  observation: Observation,
  registry: Registry,
): boolean {
  // A running change knows first that its cluster state is established. The value that it sets may show later
  // than the command's answer, and must not be taken for an operator's.
  const isEstablished = m.establishedVersion === registry.version || m.change?.phase === 'apply';
  if (isEstablished && observation.names === k.safeNames) return false;
  const isEnough = asksEnough(observation, registry.syncNeeded, registry.syncMembers);
  if (isEnough && (isEstablished || !asksLess(k, observation))) {
    if (isEstablished || k.safeNames === null) k.safeNames = observation.names;
    return false;
  }
  if (isEstablished || !m.filesWork) return false;
  const isMereDoubt = k.safeNames === null && !meetsSync(k);
  // A non-empty value that no cluster state records would be lost if the commit hold replaced it.
  if (isMereDoubt && (observation.names !== '' || !due(k, turn, m.since + benefitOfDoubtMs))) return false;
  takeAsDesiredSync(k, turn, m, observation);
  send(k, turn, ownLink(k), { kind: 'set-names', names: holdNames });
  return true;
}

/**
 * True if the setting asks for less than the last safe value, which satisfied all earlier cluster states. The
 * pending cluster state may promise less than those, and a majority still goes by them.
 */
function asksLess(k: Keeper, observation: Observation): boolean {
  if (k.safeNames === null) return breaksRowOfVoter(k, observation);
  if (observation.names === k.safeNames) return false;
  const before = parseStandbyNames(k.safeNames);
  if (before.kind !== 'parsed' || !mayKeepPromise(k, before.value.names)) return false;
  return !asksEnough(observation, before.value.needed, before.value.names);
}

/** Judged by the value alone, because the cluster state behind it may not show on any held voter. */
function mayKeepPromise(k: Keeper, names: readonly string[]): boolean {
  return names.some((name) => name === holdNames || votersOf(k).some((one) => isSameName(one.name, name)));
}

/**
 * Checks a value that this worker found. An operator may have set it while the worker or the server was down.
 */
function breaksRowOfVoter(k: Keeper, observation: Observation): boolean {
  const polls = heldVoters(k).flatMap(({ name }) => linkOf(k, name)?.observation ?? []);
  const ofEpoch = polls
    .flatMap(({ registry }) => registry ?? [])
    .filter((row) => row.epoch === k.registry?.epoch);
  const isLast = (clusterState: Registry | null) => clusterState?.version === k.registry?.version;
  if (ofEpoch.filter(isLast).length >= neededVotes(k)) return false;
  // The promise of a cluster state that is unreachable or not yet replayed is unknown. And no value but the
  // commit hold keeps the promise of an earlier epoch (I8).
  const isUnknown =
    polls.length < votersOf(k).length || polls.some((poll) => !isLast(poll.registry) && !isSettled(poll));
  if (isUnknown || (ofEpoch.length < neededVotes(k) && meetsSync(k))) return observation.names !== holdNames;
  return ofEpoch.some((row) => !asksEnough(observation, row.syncNeeded, row.syncMembers));
}

/** I10: C is a subset of R, and k_r <= k_c. */
export function asksEnough({ names }: Observation, needed: number, members: readonly string[]): boolean {
  if (needed === 0 || names === holdNames) return true;
  const parsed = parseStandbyNames(names);
  if (parsed.kind !== 'parsed' || parsed.value.needed < needed) return false;
  return parsed.value.names.every((name) => members.some((member) => isSameName(member, name)));
}
