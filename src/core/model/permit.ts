/** The permit, with which a master goes on without its lease while its standbys confirm its WAL (I37). */

/** A WAL sender that was verified under the lease (I33). A later one with this name and address takes its place. */
export interface PermittedSender {
  readonly name: string;
  readonly pid: number;
  /** Without the port; null = a local socket. */
  readonly address: string | null;
}

export interface PermitTerms {
  /** Any other synchronous_standby_names voids the permit. */
  readonly names: string;
  readonly senders: readonly PermittedSender[];
  /** k: this many of the senders must confirm a commit. */
  readonly needed: number;
  /** This many standbys must stream for an election to be possible. */
  readonly neededForElection: number;
  /** The permit is spent after this long without a renewal or a confirmation. */
  readonly holdMs: number;
  /** It is also spent after this long without a renewal, if the standbys' workers could elect a successor. */
  readonly graceMs: number;
}

/** The part of an order for the commit gate that keeps the permit. An order without it withdraws the permit. */
export interface PermitOrder {
  /** Null = the last terms stay. The module accepts terms only together with a lease. */
  readonly terms: PermitTerms | null;
  /** Both limits count from this time at the earliest. It may be -Infinity. */
  readonly renewedAt: number;
  /** The watcher asks an idle server's standbys for confirmations although there is a lease. */
  readonly probes: boolean;
}

/** What `pg_keeper.permit_state` shows. */
export interface PermitState {
  /**
   * - ready: the permit and the lease are valid, and the watcher runs.
   * - in-use: the permit is valid, and the lease has ended.
   * - spent: a limit has passed, or synchronous_standby_names has changed.
   * - no-watcher: the watcher does not run, as when max_worker_processes is exhausted.
   */
  readonly state: 'none' | 'ready' | 'in-use' | 'spent' | 'no-watcher';
  /** The pid of the last watcher; 0 = none has started. */
  readonly watcher: number;
  /** 0 unless the permit is in use. */
  readonly withoutLeaseMs: number;
  /** The limit in force: worker_grace, or T if the routing needs the worker. */
  readonly graceMs: number;
  /** What is left of it; null = it does not run, because there is a lease or nobody could take over. */
  readonly graceLeftMs: number | null;
  /** worker_grace keeps starting again, because the worker or its logins lack CPU time. Missing before 0.8.0. */
  readonly isStarved?: boolean;
}

/** What the operating system shows of the watcher and its postmaster. It needs no login and no disk. */
export interface WatcherSample {
  readonly postmaster: 'works' | 'stuck' | 'gone';
  /** The server's processes spend much of their time waiting for a processor, and so do new logins. */
  readonly isStarved?: boolean;
  /** Null = the watcher does not run. */
  readonly report: {
    readonly isValid: boolean;
    readonly ageMs: number;
    /** For how long the standbys had confirmed nothing, as a multiple of T. */
    readonly unconfirmed: number;
  } | null;
}

/** What a worker or a guard remembers of those samples. All times are by its own monotonic clock. */
export interface Watch {
  isValid: boolean;
  sampledAt: number;
  reportedAt: number;
  confirmedAt: number;
  /** When the postmaster last made progress. */
  postmasterAt: number;
  /** When the reader itself last woke from a stall. */
  wokeAt: number;
  /** When a sample last showed a starved server. */
  starvedAt: number;
}

/** The permit of the local server, as its worker knows it. */
export interface OwnPermit {
  readonly run: string;
  watcher: number;
  readonly watch: Watch;
  /** When this worker was last starved or without its lease. */
  lateAt: number;
  /** This worker's last signal; null until it has held the lease in this run of the server. */
  signal: { readonly watcher: number; readonly at: number } | null;
}
