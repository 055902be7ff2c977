/**
 * Plans the changes to the logical slots of a standby, from a poll of it and a poll of its master.
 *
 * On PostgreSQL 16 a copy begins as a draft: a temporary slot with another name. A new slot starts at the end
 * of the WAL, which is ahead of the consumer. Under the real name it would make the consumer skip changes
 * after a promotion, without any error. So the draft gets that name only when the consumer has passed it.
 */
import type { Lsn } from '../formats/lsn.js';
import { since, workersCopyLogicalSlots } from '../formats/postgres-versions.js';
import { draftNameOf } from '../formats/slot-names.js';
import {
  isReady,
  isSameKind,
  type LogicalPoll,
  type LogicalSlot,
  missingPrerequisites,
  needsSync,
  persistentSlots,
  slotNamed,
  whyNeverCopied,
} from './logical-slots.js';

export type CopyAction =
  | { readonly kind: 'draft' | 'finish'; readonly slot: LogicalSlot }
  | { readonly kind: 'advance'; readonly slot: LogicalSlot; readonly to: Lsn };

export interface Drop {
  readonly name: string;
  readonly why: 'superseded' | 'unusable' | 'unwanted';
}

export interface LogicalPlan {
  readonly drops: readonly Drop[];
  /** The master's slots of which the worker keeps copies. */
  readonly copied: readonly LogicalSlot[];
  readonly actions: readonly CopyAction[];
  /** The next value of `SlotMemory.copied`. */
  readonly known: readonly string[];
  /** Slots that somebody made on this standby, and whose name a different slot of the master has. */
  readonly clashing: readonly string[];
  /** Slots from this server's time as master that the master lacks. They are kept: they may be the last ones. */
  readonly left: readonly string[];
  /** A copy is waiting for the master to write a running-xacts record. */
  readonly needsSnapshot: boolean;
}

/** What the worker remembers. Without it, a slot may be one that a consumer reads on this standby. */
export interface SlotMemory {
  /** The slots that it has copied from the present master. */
  readonly copied: readonly string[];
  /** The slots that this server had as master. */
  readonly asMaster: readonly string[];
  /** The slots whose copies were given up for room (wal-space.ts). */
  readonly givenUp?: readonly string[];
}

export function planLogicalSlots(own: LogicalPoll, master: LogicalPoll, memory: SlotMemory): LogicalPlan {
  if (own.hasOtherCopier)
    return { drops: [], copied: [], actions: [], known: [], clashing: [], left: [], needsSnapshot: false };
  const portable = persistentSlots(master).filter((slot) => whyNeverCopied(slot, master) === null);
  const isAble = missingPrerequisites(own).length === 0;
  const wanted = workersCopyLogicalSlots(own.major)
    ? portable.filter(({ name }) => !memory.givenUp?.includes(name))
    : [];
  const clashing = wanted.filter((original) => clashes(original, own, memory)).map(({ name }) => name);
  const copied = wanted.filter(({ name }) => !clashing.includes(name));
  const drops = unusedSlots(own).flatMap((slot): Drop[] => {
    const why = whyDropped(slot, own, master, memory);
    return why === null ? [] : [{ name: slot.name, why }];
  });
  const actions = copied.flatMap((slot) => copyActions(slot, own, isAble));
  const isAwaited = (slot: LogicalSlot) =>
    workersCopyLogicalSlots(own.major)
      ? slotNamed(own, draftNameOf(slot.name))?.confirmed === null
      : slot.active && !isReady(slot, own, master);
  return {
    drops,
    copied,
    actions,
    known: [
      ...own.slots
        .map(({ name }) => name)
        .filter((name) => memory.copied.includes(name) || copied.some((slot) => slot.name === name)),
      ...actions.filter(({ kind }) => kind === 'finish').map(({ slot }) => slot.name),
    ],
    clashing,
    left: unusedSlots(own)
      .filter((slot) => isFromTimeAsMaster(slot, own, memory) && !slot.invalid)
      .map(({ name }) => name)
      .filter((name) => slotNamed(master, name) === undefined),
    needsSnapshot: isAble && portable.some(isAwaited),
  };
}

/** For a server that no longer keeps copies. */
export function planWithoutCopies(own: LogicalPoll, known: readonly string[]): readonly Drop[] {
  return unusedSlots(own)
    .filter(({ name }) => known.includes(name))
    .map(({ name }) => ({ name, why: 'unwanted' }));
}

function unusedSlots({ slots }: LogicalPoll): readonly LogicalSlot[] {
  return slots.filter(({ active, temporary, synced }) => !active && !temporary && !synced);
}

function whyDropped(
  slot: LogicalSlot,
  own: LogicalPoll,
  master: LogicalPoll,
  memory: SlotMemory,
): Drop['why'] | null {
  const original = persistentSlots(master).find(({ name }) => name === slot.name);
  if (original === undefined) return memory.copied.includes(slot.name) ? 'unwanted' : null;
  if (memory.givenUp?.includes(slot.name)) return 'unwanted';
  if (workersCopyLogicalSlots(own.major) && !original.twoPhase) {
    if (clashes(original, own, memory)) return null;
    return slot.invalid || !isSameKind(slot, original) ? 'unusable' : null;
  }
  if (!isFromTimeAsMaster(slot, own, memory)) return null;
  // The slot sync worker stops at a slot that it has not created.
  return !original.failover || !slot.failover || needsSync(own, master) ? 'superseded' : null;
}

/** True if the standby has a different slot of that name, which is neither a copy nor from its time as master. */
function clashes(original: LogicalSlot, own: LogicalPoll, { copied, asMaster }: SlotMemory): boolean {
  const slot = slotNamed(own, original.name);
  return slot !== undefined && !isSameKind(slot, original) && ![...copied, ...asMaster].includes(slot.name);
}

/** Only a master can create a failover slot, and before PostgreSQL 16 any logical slot. */
function isFromTimeAsMaster(slot: LogicalSlot, own: LogicalPoll, { asMaster }: SlotMemory): boolean {
  return own.major < since.decodingOnStandbys || slot.failover || asMaster.includes(slot.name);
}

function copyActions(slot: LogicalSlot, own: LogicalPoll, isAble: boolean): readonly CopyAction[] {
  const { confirmed } = slot;
  if (confirmed === null) return [];
  const copy = slotNamed(own, slot.name);
  if (copy === undefined) {
    const draft = slotNamed(own, draftNameOf(slot.name));
    if (draft === undefined) return isAble ? [{ kind: 'draft', slot }] : [];
    if (draft.invalid || !isSameKind(draft, slot)) return [{ kind: 'draft', slot }];
    return draft.confirmed !== null && draft.confirmed <= confirmed ? [{ kind: 'finish', slot }] : [];
  }
  if (copy.active || copy.invalid || copy.confirmed === null || !isSameKind(copy, slot)) return [];
  const isReplayed = confirmed <= own.position;
  const to = isReplayed ? confirmed : own.position;
  return to > copy.confirmed ? [{ kind: 'advance', slot, to }] : [];
}
