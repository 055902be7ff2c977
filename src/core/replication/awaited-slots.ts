/**
 * Chooses synchronized_standby_slots (PostgreSQL 17): the physical slots that must have a change before the
 * consumer of a failover slot gets it. PostgreSQL waits for all of them, so one lost standby stops every
 * consumer.
 */
import type { Lsn } from '../formats/lsn.js';
import { isManagedSlot, slotNameOf } from '../formats/slot-names.js';
import type { LogicalPoll } from './logical-slots.js';

export interface AwaitedSetting {
  readonly names: readonly string[];
  /** The value in postgresql.auto.conf; null = none. */
  readonly altered: readonly string[] | null;
  /** Another file, or the command line, has a value. It may be empty. */
  readonly isConfigured: boolean;
}

export function parseSlotNames(value: string): readonly string[] {
  return value
    .split(',')
    .map((name) => name.trim().replaceAll('"', '').toLowerCase())
    .filter((name) => name !== '');
}

/** The worker writes only to postgresql.auto.conf, and only the names of its own slots. */
export function isWorkersValue({ altered }: AwaitedSetting): boolean {
  return altered?.every(isManagedSlot) === true;
}

export function isOperatorsSetting(setting: AwaitedSetting): boolean {
  return setting.isConfigured || (setting.altered !== null && !isWorkersValue(setting));
}

/** Since when each standby has been behind the master at the same flush position. */
export type Stalls = ReadonlyMap<string, { readonly flush: Lsn; readonly since: number }>;

export function trackStalls(before: Stalls, { streams, position }: LogicalPoll, now: number): Stalls {
  return new Map(
    [...streams]
      .filter(([, flush]) => flush < position)
      .map(([name, flush]) => {
        const known = before.get(name);
        return [name, known?.flush === flush ? known : { flush, since: now }];
      }),
  );
}

export interface AwaitedInput {
  readonly own: LogicalPoll;
  /** The other registered nodes. Replicas and witnesses are never promoted, so they do not count. */
  readonly others: readonly string[];
  readonly syncMembers: readonly string[];
  /** 0 while synchronous replication is off or degraded. */
  readonly syncNeeded: number;
  /** The physical slots of this server. PostgreSQL would wait forever for any other name. */
  readonly physical: readonly string[];
  readonly stalls: Stalls;
  readonly now: number;
  /** T: after this time a standby counts as lost. */
  readonly maxWaitMs: number;
}

/**
 * A standby lists all other nodes. The value has no effect before a promotion. From the first moment after
 * one, it holds the consumers back until the worker has seen which standbys follow.
 *
 * A master lists the members of the synchronous set that receive its WAL. Every election includes one of any
 * `syncNeeded` members. If fewer receive, it lists the whole set: consumers then wait as commits do. Without a
 * synchronous set it lists all standbys that receive its WAL.
 */
export function awaitedSlots(input: AwaitedInput): readonly string[] {
  const { own, others, syncMembers, syncNeeded, physical, stalls, now, maxWaitMs } = input;
  const receives = (name: string) =>
    own.streams.has(name) && now - (stalls.get(name)?.since ?? now) < maxWaitMs;
  const members =
    own.inRecovery || syncNeeded === 0 ? others : others.filter((name) => syncMembers.includes(name));
  const receiving = members.filter(receives);
  const awaited = own.inRecovery || receiving.length < syncNeeded ? members : receiving;
  return awaited.map(slotNameOf).filter((slot) => physical.includes(slot));
}
