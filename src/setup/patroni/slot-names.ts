/** The names of the replication slots that Patroni makes. Pure. */
import { isSection, type Section, sectionAt } from '../../process/managers/patroni-config.js';

/** Patroni writes _ for - and ., and the code point for any other character that a slot's name cannot have. */
export function memberSlotOf(member: string): string {
  const coded = (char: string): string => `u${String(char.codePointAt(0)).padStart(4, '0')}`;
  return member
    .toLowerCase()
    .replace(/[-.]/g, '_')
    .replace(/[^a-z0-9_]/gu, coded)
    .slice(0, 63);
}

export function permanentSlots(dynamic: Section): ReadonlyMap<string, unknown> {
  const keys = ['slots', 'permanent_slots', 'permanent_replication_slots'];
  return new Map(keys.flatMap((key) => Object.entries(sectionAt(dynamic, key))));
}

export function permanentLogicalSlots(dynamic: Section): readonly string[] {
  return [...permanentSlots(dynamic)]
    .filter(([, slot]) => isSection(slot) && (slot['type'] === 'logical' || 'plugin' in slot))
    .map(([name]) => name);
}
