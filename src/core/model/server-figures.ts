/** Figures of the local server that metrics show and no decision needs, so the worker's poll lacks them. */

export interface ServerFigures {
  /** server_version_num */
  readonly version: number;
  /** A changed setting waits for a restart of the server. */
  readonly pendingRestart: boolean;
  /** Commit time of the last replayed transaction, in seconds since 1970; null = none, or no standby. */
  readonly replayedAt: number | null;
  /** The WAL that each replication slot retains. */
  readonly slots: readonly { readonly name: string; readonly bytes: number }[];
  /** replay_lag of each row of pg_stat_replication. */
  readonly replayLags: readonly { readonly name: string; readonly seconds: number }[];
  /** Null unless this server is meant to archive now. */
  readonly archive: ArchiveFigures | null;
}

export interface ArchiveFigures {
  /** The file of the last attempt, if that failed. */
  readonly failsOn: string | null;
  /** There is neither a command nor a library. */
  readonly isSuspended: boolean;
  /** A file has waited for a minute in which none was archived. */
  readonly isStalled: boolean;
  /** How long the oldest complete file has waited; 0 = none waits. */
  readonly delaySeconds: number;
}
