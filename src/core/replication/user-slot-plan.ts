/**
 * Plans a standby's copies of the physical slots that users have made on the master, as for pg_receivewal or
 * Barman. A copy has the name of its original and follows its position. The next master then has the slot, and
 * the WAL that its consumer still needs.
 */
import type { OwnSlotPoll, Slot, SlotAction, SlotPoll } from './slot-plan.js';

/** What the worker remembers, because a slot does not show who made it. */
export interface UserSlotMemory {
  /** Only these may be dropped. */
  readonly copies: readonly string[];
  /** Slots through which a consumer has streamed from this standby. Advancing one would take its WAL away. */
  readonly foreign: readonly string[];
  /** The slots from this server's time as master. They are never foreign, even if their consumer comes back. */
  readonly asMaster: readonly string[];
  /** The copies that were given up for room (wal-space.ts). */
  readonly givenUp?: readonly GivenUpCopy[];
}

export interface GivenUpCopy {
  readonly name: string;
  /** The end of the WAL at that time, as a decimal number. */
  readonly at: string;
  readonly isLogical: boolean;
}

export interface UserSlotPlan {
  readonly actions: readonly SlotAction[];
  readonly memory: UserSlotMemory;
}

/** The slots that the next master needs. A slot through which a node or replica streams is not among them. */
export function originalsOf<S extends Slot>(slots: readonly S[], servers: readonly string[]): readonly S[] {
  return slots.filter(({ lost, consumer }) => !lost && !servers.some((name) => name === consumer));
}

/** `master` is null if it did not answer. `isMember`: this server is a node that manages slots. */
export function planUserSlots(
  own: OwnSlotPoll,
  master: SlotPoll | null,
  isMember: boolean,
  before: UserSlotMemory,
): UserSlotPlan {
  const slots = own.userSlots ?? [];
  const known = slots.filter(({ name }) => before.copies.includes(name));
  if (!own.inRecovery)
    return { actions: [], memory: { copies: namesOf(known), foreign: [], asMaster: namesOf(slots) } };
  const asMaster = namesOf(slots).filter((name) => before.asMaster.includes(name));
  const foreign = namesOf(
    slots.filter(
      (slot) =>
        !known.includes(slot) &&
        !asMaster.includes(slot.name) &&
        !slot.lost &&
        (slot.active || before.foreign.includes(slot.name)),
    ),
  );
  const givenUp = (isMember ? (before.givenUp ?? []) : []).filter((copy) => staysGivenUp(copy, own, master));
  const rest = { foreign, asMaster, ...(givenUp.length === 0 ? {} : { givenUp }) };
  // Without a limit, one abandoned slot would fill the disk of a standby whose worker is stopped.
  const keepsCopies = isMember && own.isBounded === true;
  if (keepsCopies && (master === null || master.inRecovery))
    return { actions: [], memory: { copies: namesOf(known), ...rest } };
  const originals = originalsOf(keepsCopies ? (master?.userSlots ?? []) : [], [
    ...own.nodes,
    ...(own.replicas ?? []),
  ]).filter(({ name }) => !foreign.includes(name) && !givenUp.some((copy) => copy.name === name));
  const unwanted = known.filter(({ name }) => !namesOf(originals).includes(name));
  return {
    actions: [
      ...unwanted
        .filter(({ active }) => !active)
        .map(({ name }): SlotAction => ({ kind: 'drop', slot: name })),
      ...originals.flatMap((original) =>
        copyActions(
          original,
          slots.find(({ name }) => name === original.name),
        ),
      ),
    ],
    memory: { copies: namesOf([...originals, ...unwanted]), ...rest },
  };
}

/** A copy returns when its consumer has caught up, and needs only WAL that a new copy would have. */
function staysGivenUp({ name, at }: GivenUpCopy, own: OwnSlotPoll, master: SlotPoll | null): boolean {
  if (master === null || master.inRecovery) return true;
  const restart =
    master.userSlots?.find((slot) => slot.name === name)?.restart ?? master.logicalRestarts?.get(name);
  return restart !== undefined && (restart < BigInt(at) || restart < own.redo);
}

function namesOf(slots: readonly Slot[]): readonly string[] {
  return slots.map(({ name }) => name).sort();
}

function copyActions({ name: slot, restart }: Slot, copy: Slot | undefined): readonly SlotAction[] {
  // A slot that was never used holds no WAL, and neither does its copy.
  const holding = restart === null ? { holdsNoWal: true } : {};
  if (copy === undefined) return [{ kind: 'make', slot, ...holding }];
  if (copy.active) return [];
  if (copy.lost) return [{ kind: 'remake', slot, since: 'lost', ...holding }];
  if (copy.holdsRows) return [{ kind: 'remake', slot, since: 'holds-rows', ...holding }];
  if ((copy.restart === null) !== (restart === null))
    return [{ kind: 'remake', slot, since: 'original', ...holding }];
  return restart !== null && copy.restart !== null && restart > copy.restart
    ? [{ kind: 'advance', slot, to: restart }]
    : [];
}
