/**
 * Logical replication slots, and whether a standby has what it needs to take one over. PostgreSQL 17
 * synchronizes failover slots itself. On 16 the workers keep copies. A standby of 14 or 15 cannot have any.
 */
import type { Lsn } from '../formats/lsn.js';
import { since } from '../formats/postgres-versions.js';

export interface LogicalSlot {
  readonly name: string;
  readonly database: string;
  readonly plugin: string;
  readonly active: boolean;
  readonly temporary: boolean;
  /** The server has removed WAL or catalog rows that the slot needs. */
  readonly invalid: boolean;
  readonly twoPhase: boolean;
  readonly failover: boolean;
  /** PostgreSQL's slot sync worker maintains it. This has no meaning on a master. */
  readonly synced: boolean;
  /** confirmed_flush_lsn; null while the slot is being created. */
  readonly confirmed: Lsn | null;
}

/** What a standby needs to keep the master's logical slots. */
export type Prerequisite =
  | 'wal_level'
  | 'hot_standby_feedback'
  | 'sync_replication_slots'
  | 'primary_slot_name'
  | 'dbname';

export interface LogicalPoll {
  readonly major: number;
  readonly inRecovery: boolean;
  /** The flush position of a master, or the replay position of a standby. */
  readonly position: Lsn;
  readonly slots: readonly LogicalSlot[];
  /** The flush position of each standby that streams from this server, by name. */
  readonly streams: ReadonlyMap<string, Lsn>;
  /** The prerequisites that this server lacks, whether or not its version needs them. */
  readonly lacks: readonly Prerequisite[];
  /** The extension pg_failover_slots is loaded. It keeps copies of its own. */
  readonly hasOtherCopier: boolean;
}

/** A subscription creates such a slot for the first copy of one table, and drops it afterwards. */
const tableSyncSlot = /^pg_\d+_sync_\d+_\d+$/;

/** The master's slots that a consumer expects to find on the next master. */
export function persistentSlots({ slots }: LogicalPoll): readonly LogicalSlot[] {
  return slots.filter(
    ({ name, temporary, invalid, confirmed }) =>
      !temporary && !invalid && confirmed !== null && !tableSyncSlot.test(name),
  );
}

export function slotNamed({ slots }: LogicalPoll, name: string): LogicalSlot | undefined {
  return slots.find((slot) => slot.name === name);
}

export function isSameKind(a: LogicalSlot, b: LogicalSlot): boolean {
  return a.database === b.database && a.plugin === b.plugin && a.twoPhase === b.twoPhase;
}

/** A master needs primary_slot_name and dbname only as a standby, and its worker sets them then. */
export function missingPrerequisites({ major, inRecovery, lacks }: LogicalPoll): readonly Prerequisite[] {
  if (major < since.decodingOnStandbys) return [];
  return lacks.filter(
    (name) =>
      (major >= since.failoverSlots || (name !== 'sync_replication_slots' && name !== 'dbname')) &&
      (inRecovery || (name !== 'primary_slot_name' && name !== 'dbname')),
  );
}

/** The synchronized slots of a standby on which slot synchronization cannot run. */
export function frozenSlots({ inRecovery, lacks, slots }: LogicalPoll): readonly string[] {
  const isStopped = lacks.includes('primary_slot_name') || lacks.includes('sync_replication_slots');
  if (!inRecovery || !isStopped) return [];
  return slots.filter(({ synced, temporary }) => synced && !temporary).map(({ name }) => name);
}

/** Why no standby can have this slot of the master. Null if a standby can. */
export function whyNeverCopied(
  slot: LogicalSlot,
  { major, hasOtherCopier }: LogicalPoll,
): 'version' | 'no-failover' | 'two-phase' | null {
  if (hasOtherCopier) return null;
  if (major < since.decodingOnStandbys) return 'version';
  if (major >= since.failoverSlots) return slot.failover ? null : 'no-failover';
  // pg_copy_logical_replication_slot() does not copy two_phase.
  return slot.twoPhase ? 'two-phase' : null;
}

/**
 * True if the slot sync worker has something to do on this standby. Until then, a slot from the standby's time
 * as master is as good as a synchronized one. It is better than a new one, which is not ready before the
 * consumer has moved on.
 */
export function needsSync(standby: LogicalPoll, master: LogicalPoll): boolean {
  return persistentSlots(master).some((slot) => {
    if (!slot.failover) return false;
    const own = slotNamed(standby, slot.name);
    if (own === undefined || own.temporary || own.invalid || !isSameKind(own, slot)) return true;
    return slot.active || (own.confirmed ?? 0n) < (slot.confirmed ?? 0n);
  });
}

/**
 * True if the consumer of the master's `slot` could go on from this standby without missing a change. Poll
 * the master after the standby, or a good copy may seem to be ahead.
 */
export function isReady(slot: LogicalSlot, standby: LogicalPoll, master: LogicalPoll): boolean {
  const copy = slotNamed(standby, slot.name);
  if (copy === undefined || copy.temporary || copy.invalid || !isSameKind(copy, slot)) return false;
  if (copy.synced) return true;
  if (copy.failover) return !needsSync(standby, master);
  return copy.confirmed !== null && slot.confirmed !== null && copy.confirmed <= slot.confirmed;
}
