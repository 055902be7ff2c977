/**
 * Names that no registered node has: a pg_receivewal, or a mistake. No failover goes by them, and the registry says that sync is off. They are in
 * force while whoever has them streams; commits wait for that one no longer than T, as for any standby.
 */

import { isSameName, parseStandbyNames, type StandbyNames } from '../formats/standby-names.js';
import { ownLink } from '../links/links.js';
import { due, isIdle, send, type Turn } from '../links/turn.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, type Observation } from '../model/types.js';

export function reconcileForeignNames(k: Keeper, turn: Turn, m: Master, obs: Observation): void {
  const own = ownLink(k);
  const { wishText, filesWork } = m;
  // Empty ones are ours where nobody has those that are wished.
  m.appliedNames = obs.names === '' && m.unservedSince !== null ? '' : null;
  // Others than these have just been set by people, and are read next.
  if (wishText === null || !filesWork || !isIdle(own) || (obs.names !== '' && obs.names !== wishText)) return;
  const parsed = parseStandbyNames(wishText);
  if (parsed.kind !== 'parsed' || parsed.value.names.length === 0) return;
  const isServed = streamsEnough(parsed.value, obs);
  m.unservedSince = isServed ? null : (m.unservedSince ?? k.now);
  if (isServed !== (obs.names === '')) return;
  if (m.unservedSince !== null && !due(k, turn, m.unservedSince + failoverTimeMs(k.settings))) return;
  // They may be ours, of a node that was removed: until the row that ends sync is established somebody may be elected by the one before (I16).
  if (!isServed && m.establishedVersion !== k.registry?.version) return;
  if (send(k, turn, own, { kind: 'set-names', names: isServed ? alteredNames(m) : '' }))
    own.obsAt = Number.NEGATIVE_INFINITY;
}

function streamsEnough({ names, needed }: StandbyNames, { replication }: Observation): boolean {
  const isNamed = (name: string) => names.some((one) => one === '*' || isSameName(one, name));
  return replication.filter(({ name, state }) => state === 'streaming' && isNamed(name)).length >= needed;
}

/** What the user has set by ALTER SYSTEM, whose place ours have taken. Null = it is in the files. */
export function alteredNames({ wishText, fileWish }: Master): string | null {
  return wishText === null || wishText === '' || wishText === fileWish ? null : wishText;
}
