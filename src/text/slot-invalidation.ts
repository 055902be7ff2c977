/** Why PostgreSQL has invalidated a physical replication slot. */

/** `reason` is invalidation_reason. Before PostgreSQL 17 there is no such column, and only one cause. */
export function whyInvalidated(reason: string | null | undefined): string {
  const causes: Readonly<Record<string, string>> = {
    wal_removed: 'it held more WAL than max_slot_wal_keep_size',
    idle_timeout: 'it was unused for longer than idle_replication_slot_timeout',
  };
  const cause = causes[reason ?? 'wal_removed'] ?? 'PostgreSQL has invalidated it';
  return reason ? `${reason}: ${cause}` : cause;
}
