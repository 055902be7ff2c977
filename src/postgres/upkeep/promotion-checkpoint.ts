/** pg_control shows a promotion only after the next checkpoint. pg_rewind and pgBackRest read the timeline there. */

/** For a master. `settled` is false from its promotion until the end of that checkpoint. */
export const timelineSettledSql = `select timeline_id = ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int as settled
  from pg_control_checkpoint()`;
