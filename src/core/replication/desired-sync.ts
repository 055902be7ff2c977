/** Decides which synchronous_standby_names the operator wants, from the master's reads of its configuration files. */

import { note, type Turn } from '../links/turn.js';
import type { Answer } from '../model/events.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { holdNames } from '../model/types.js';
import {
  autoList,
  configuredNames,
  isAutoByDefault,
  isAutoList,
  isManaged,
  isSameDesiredSync,
} from './sync-plan.js';

type DesiredSyncAnswer = Extract<Answer, { kind: 'desired-sync' }>;

/**
 * Detects an operator's ALTER SYSTEM while sync is off: the value in effect comes from neither the
 * configuration files nor the worker.
 */
function isAltered({ registry }: Keeper, m: Master, file: string | null, effective: string): boolean {
  if (registry === null || isManaged(registry)) return false;
  if (m.appliedNames !== null || m.change !== null) return false;
  // The files' value is in effect after an operator's RESET or a promotion. It replaces the desired
  // configuration, unless it is empty and the cluster state remembers one.
  if (effective === (file ?? ''))
    return (effective !== '' || registry.syncWish === '') && m.desiredSyncText !== effective;
  return effective !== '' && !effective.includes(holdNames);
}

/** True if an operator has made the files apply again, although the list in them is the same as before. */
function isTakenBack(k: Keeper, m: Master, file: string | null, answer: DesiredSyncAnswer): boolean {
  // The list of auto_sync has outlasted the line that turned it on.
  if (m.lackedAutoSync && k.settings.autoSync === false && file === null)
    return isAutoList(m.desiredSyncText ?? '');
  if (!m.isDesiredSyncAltered) return false;
  const isSetAgain =
    file !== null && m.storedSyncVersion !== null && m.storedSyncVersion !== (answer.storedVersion ?? '');
  // With sync on, a poll shows an ALTER SYSTEM RESET first (altered-names.ts).
  return isSetAgain || (answer.isUnset === true && !isManaged(k.registry));
}

/**
 * What the cluster state remembers. The list that add_node has put there is only a default, and yields to every choice
 * until it has come into force.
 */
function rememberedNames({ registry, settings }: Keeper, { file, effective }: DesiredSyncAnswer): string {
  if (registry === null) return '';
  const isChosen = settings.autoSync === false || file !== null || !['', holdNames].includes(effective);
  return isChosen && !isManaged(registry) && isAutoList(registry.syncWish) ? '' : registry.syncWish;
}

/**
 * Chooses the desired configuration: the local configuration files first, then what the cluster state
 * remembers, then the value in effect.
 */
export function ingestDesiredSync(k: Keeper, turn: Turn, m: Master, answer: DesiredSyncAnswer): void {
  const { effective } = answer;
  const file = configuredNames(k, answer.file);
  const known = rememberedNames(k, answer);
  const first = m.desiredSyncInFile === undefined;
  const changed = !first && (m.desiredSyncInFile !== file || isTakenBack(k, m, file, answer));
  m.lackedAutoSync = k.settings.autoSync === undefined;
  m.isLeftToAutoSync = answer.file === null && k.settings.autoSync !== false;
  m.storedSyncVersion = answer.storedVersion ?? '';
  // Files with an error are ignored. Once they are fixed, they count as read for the first time.
  m.desiredSyncInFile = answer.readable ? file : undefined;
  const altered = !first && !changed && isAltered(k, m, file, effective);
  const hadChoice = (m.desiredSyncText ?? '') !== '' || m.isDesiredSyncAltered;
  let text = m.desiredSyncText ?? '';
  if (first || changed || altered) {
    const adopted = effective.includes(holdNames) ? '' : effective;
    const fromFile = file !== null && file.trim() !== '' ? file : null;
    const isKnown = fromFile !== null && isSameDesiredSync(fromFile, known, k.settings.name);
    const remembered = fromFile !== null && !isKnown ? fromFile : known !== '' ? known : adopted;
    text = changed ? (file ?? '') : altered ? effective : remembered;
    m.isDesiredSyncAltered = altered && effective !== (file ?? '');
  }
  const { registry } = k;
  const isUnset = registry !== null && file === null && !m.isDesiredSyncAltered && m.lackedAutoSync;
  // A list that is removed gives way to the default. Only a choice turns sync off.
  m.hasDefaultList =
    isUnset && (changed ? hadChoice : m.hasDefaultList || (text === known && isAutoByDefault(registry)));
  if (m.hasDefaultList && registry !== null) text = autoList(registry, k.settings.name);
  if (text === m.desiredSyncText) return;
  m.desiredSyncText = text;
  // The value was written while this node was master, so no name in it stands for the former master.
  if (changed) m.oldMaster = null;
  if (text !== (registry?.syncWish ?? '')) note(k, turn, 'sync-wish', { wish: text });
}
