/** The settings of `pgkeeper set` that a server does not take over as they are. */
import type { SetLine } from './set-file.js';

/**
 * A replica streams without a slot, so it cannot synchronize slots. The feedback of a delayed replica would hold
 * back vacuum on the master by the whole delay.
 */
export function offOnReplica(isDelayed: boolean): readonly string[] {
  return ['sync_replication_slots', ...(isDelayed ? ['hot_standby_feedback'] : [])];
}

/** Each row keeps its time. So the cluster's value is due again when the replica becomes a node. */
export function rowsForReplica(rows: readonly SetLine[], isDelayed: boolean): readonly SetLine[] {
  return withOff(rows, offOnReplica(isDelayed));
}

/**
 * For a server on which wal_level = logical is not in force, as one that was away during the restart for it.
 * PostgreSQL 17.5 and older would shut down. The cluster's value is due again after the server's own restart.
 */
export function rowsWithoutSlotSync(rows: readonly SetLine[]): readonly SetLine[] {
  return withOff(rows, ['sync_replication_slots']);
}

function withOff(rows: readonly SetLine[], names: readonly string[]): readonly SetLine[] {
  return rows.map((row) => (row.value !== null && names.includes(row.name) ? { ...row, value: 'off' } : row));
}
