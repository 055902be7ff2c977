/**
 * Handles a synchronous_standby_names that names no registered node: a pg_receivewal, or a mistake. No
 * failover relies on it, and the cluster state says that sync is off. The value stays in force while those
 * clients stream. As with any standby, commits wait for them for at most T, unless sync_mode is strict.
 */

import { isSameName, parseStandbyNames, type StandbyNames } from '../formats/standby-names.js';
import { ownLink } from '../links/links.js';
import { due, isIdle, send, type Turn } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import { replicaNamed } from '../model/replicas.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, isStrict, type Observation } from '../model/types.js';

export function reconcileForeignNames(k: Keeper, turn: Turn, m: Master, observation: Observation): void {
  const own = ownLink(k);
  const { desiredSyncText, filesWork } = m;
  // An empty value was set by this worker if the desired standbys do not stream.
  m.appliedNames = observation.names === '' && m.unservedSince !== null ? '' : null;
  // Any other value was just set by an operator, and is read next.
  if (
    desiredSyncText === null ||
    !filesWork ||
    !isIdle(own) ||
    (observation.names !== '' && observation.names !== desiredSyncText)
  )
    return;
  const parsed = parseStandbyNames(desiredSyncText);
  if (parsed.kind !== 'parsed' || parsed.value.names.length === 0) return;
  const isServed = isStrict(k.settings) || streamsEnough(k, parsed.value, observation);
  m.unservedSince = isServed ? null : (m.unservedSince ?? k.now);
  if (isServed !== (observation.names === '')) return;
  if (m.unservedSince !== null && !due(k, turn, m.unservedSince + failoverTimeMs(k.settings))) return;
  // The value may be the worker's, naming a node that was removed. Until the cluster state that ends sync is
  // established, a candidate may be elected by the previous one (I16).
  if (!isServed && m.establishedVersion !== k.registry?.version) return;
  if (send(k, turn, own, { kind: 'set-names', names: isServed ? alteredNames(m) : '' }))
    own.observedAt = Number.NEGATIVE_INFINITY;
}

/** A replica does not count, even if `*` matches it: commits never wait for one. */
function streamsEnough(k: Keeper, { names, needed }: StandbyNames, { replication }: Observation): boolean {
  const isNamed = (name: string) => names.some((one) => one === '*' || isSameName(one, name));
  const others = replication.filter(({ name }) => replicaNamed(k.registry, name) === undefined);
  return others.filter(({ name, state }) => state === 'streaming' && isNamed(name)).length >= needed;
}

/**
 * The value that an operator set with ALTER SYSTEM and the worker replaced. Null = use the configuration
 * files.
 */
export function alteredNames({ desiredSyncText, desiredSyncInFile, hasDefaultList }: Master): string | null {
  return hasDefaultList ||
    desiredSyncText === null ||
    desiredSyncText === '' ||
    desiredSyncText === desiredSyncInFile
    ? null
    : desiredSyncText;
}
