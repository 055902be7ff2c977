/** The settings of `pgkeeper set` that a replica does not take over from the nodes. */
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
  const off = offOnReplica(isDelayed);
  return rows.map((row) => (row.value !== null && off.includes(row.name) ? { ...row, value: 'off' } : row));
}
