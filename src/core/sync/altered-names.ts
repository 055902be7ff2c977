/** Names that people set by ALTER SYSTEM on a master, in the place of ours: a new wish, which comes into force step by step like any other. */
import { ownLink } from '../links.js';
import type { Master } from '../master-state.js';
import type { Keeper } from '../state.js';
import { note, send, type Turn } from '../turn.js';
import { holdNames, type Observation, type Registry } from '../types.js';
import { isSameName, parseStandbyNames } from './standby-names.js';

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
  if (m.establishedVersion === registry.version || !m.filesWork || asksEnough(obs, registry)) return false;
  takeAsWish(k, turn, m, obs);
  send(k, turn, ownLink(k), { kind: 'set-names', names: holdNames });
  return true;
}

/** I10: C is a subset of R, and k_r <= k_c. */
function asksEnough({ names }: Observation, { syncMembers, syncNeeded }: Registry): boolean {
  if (syncNeeded === 0 || names === holdNames) return true;
  const parsed = parseStandbyNames(names);
  if (parsed.kind !== 'parsed' || parsed.value.needed < syncNeeded) return false;
  return parsed.value.names.every((name) => syncMembers.some((member) => isSameName(member, name)));
}
