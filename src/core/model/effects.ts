/** Everything a keeper can ask for. The worker hands each to an adapter, which answers with an event. */
import type { Lsn } from '../formats/lsn.js';
import type { ReasonRecord } from './reasons.js';
import type { Registry, Voter } from './types.js';

/**
 * A condition that a poll may wait for on the server, for 100 ms at most. That is cheaper and faster than
 * polling repeatedly. The observation shows whether the condition was met.
 */
export type Awaited =
  | { readonly kind: 'writable' }
  | { readonly kind: 'streaming'; readonly host: string; readonly port: number }
  | { readonly kind: 'flushed'; readonly lsn: Lsn; readonly count: number };

/** A command on the session to one voter. One runs at a time. Each is answered, or the session ends. */
export type Command =
  /** `isGlance`: repeats the last poll if the server shows that nothing has changed, and otherwise answers 'renewed'. */
  | { readonly kind: 'observe'; readonly wait?: Awaited; readonly isGlance?: true }
  /** `isPing`: the session holds no vote, so any answer will do. */
  | { readonly kind: 'renew'; readonly isPing?: boolean }
  /**
   * `nodes`: whose resignations to report. `waitMs`: how long the server may wait for the vote to become free.
   * Getting the vote drops this worker's own resignation.
   */
  | { readonly kind: 'try-vote'; readonly nodes: readonly string[]; readonly waitMs?: number }
  /**
   * Frees the vote. Before that, the session takes the locks for this worker's resignation (resignation.ts)
   * and for its notice to `noticeTo` (lease/notice.ts). It keeps no other lock.
   * `handsOver`: a second name under which to resign.
   */
  | {
      readonly kind: 'release';
      readonly resigns: boolean;
      readonly handsOver?: string | undefined;
      readonly noticeTo: string | null;
    }
  /**
   * Re-points a standby by setting primary_conninfo, with a short wal_retrieve_retry_interval. Removes a
   * primary_slot_name that is not among the upstream's `slots`, because it would prevent streaming.
   */
  | { readonly kind: 'follow'; readonly conninfo: string; readonly slots?: readonly string[] }
  | { readonly kind: 'reset-retry' }
  /** Wakes a standby that waits for its next attempt to stream. It changes no setting, so it needs no vote. */
  | { readonly kind: 'reload' }
  | { readonly kind: 'set-names'; readonly names: string | null }
  /** Removes the fence, once the server follows a master or is master again. */
  | { readonly kind: 'clear-fence' }
  | { readonly kind: 'end-sessions' }
  | { readonly kind: 'resume-replay' }
  /**
   * Promotes the server after writing two settings to its configuration. primary_conninfo records whose
   * promotion this is. `names` is the synchronous_standby_names to leave recovery with; null = keep it.
   */
  | { readonly kind: 'promote'; readonly conninfo: string; readonly names: string | null }
  /** Checks that the commit hold is in effect: in a new session, in every walsender, and on a test commit. */
  | { readonly kind: 'prove-hold' }
  /** `promoted`: there is a new timeline, which gets a new promotion id. A re-elected master keeps its id. */
  | {
      readonly kind: 'write-epoch';
      readonly epoch: number;
      readonly sync: SyncState;
      readonly promoted: boolean;
      /** The newest cluster state that the election used. If only a witness has it, this server adopts it. */
      readonly basis: Registry;
    }
  /**
   * Writes the cluster state and the ballot to a witness, which keeps the newer of each. `leftOver`: the
   * ballot of a failed election, which `ballot` replaces even though it is lower. The answer is an
   * observation taken after the write.
   */
  | {
      readonly kind: 'write-witness';
      readonly registry: Registry | null;
      readonly ballot: number;
      readonly leftOver?: number;
    }
  /** `canWait`: the write may be skipped without harm if another session has locked the cluster state. */
  | { readonly kind: 'write-sync'; readonly sync: SyncState; readonly canWait: boolean }
  | { readonly kind: 'write-voters'; readonly voters: readonly Voter[] }
  | {
      readonly kind: 'write-flags';
      /** Undefined leaves that flag as it is. */
      readonly nextMaster: string | null | undefined;
      readonly syncNames: readonly string[];
    }
  /** Asks whether the master still has the WAL from this position on. */
  | { readonly kind: 'find-wal'; readonly from: Lsn }
  | { readonly kind: 'read-desired-sync' }
  /** Reads whether an operator has sent this node a failover request. */
  | { readonly kind: 'read-failover-request' }
  /** Updates the state of an open request. `target` is the node that the worker has chosen. */
  | {
      readonly kind: 'write-request';
      readonly id: number;
      readonly state: RequestState;
      readonly target: string | null;
      readonly reason: string;
      readonly epoch: number;
    }
  /** Ends the pause. Only a master that holds the lease sends this. */
  | { readonly kind: 'end-pause' }
  | { readonly kind: 'report'; readonly events: readonly ReasonRecord[]; readonly state: string };

/**
 * Whether a command also checks for notices to this worker ('ask'), and whether it first terminates the
 * sessions that hold one ('end'). See links/renewal.ts.
 */
export type NoticeCheck = 'no' | 'ask' | 'end';

export type RequestState = 'running' | 'handing-over' | 'done' | 'failed' | 'refused' | 'timed-out';

/** The part of the cluster state that describes synchronous replication. */
export interface SyncState {
  readonly desiredSync: string;
  readonly members: readonly string[];
  readonly needed: number;
  readonly wished: number;
}

/**
 * One witness can serve many clusters. The system identifier selects the lock, and the token the stored row.
 */
export interface WitnessKey {
  readonly systemIdentifier: string;
  readonly token: string;
}

/** How a server rejoins: by pg_rewind if possible, or by a fresh copy for the reason given. */
export type RejoinMode =
  | 'rewind-or-copy'
  | 'copy-other-history'
  | 'copy-missing-wal'
  | 'copy-asked'
  | 'copy-damaged';

/** One run of a server. A null conninfo means the local server. */
export interface ComparedServer {
  readonly conninfo: string | null;
  readonly database: string | null;
  readonly startedAt: number;
}

/** `voter` is the standby. `timeline` and `received` are from its poll. */
export interface WalComparisonRequest {
  readonly voter: string;
  readonly master: ComparedServer;
  readonly standby: ComparedServer;
  readonly timeline: number;
  readonly received: Lsn;
  readonly timeoutMs: number;
}

export type Effect =
  | {
      readonly kind: 'open';
      readonly voter: string;
      readonly conninfo: string | null;
      readonly database: string | null;
      readonly attempt: number;
      /** For a witness: which cluster's lock and stored row to use. */
      readonly witness: WitnessKey | null;
    }
  | { readonly kind: 'close'; readonly voter: string }
  | {
      readonly kind: 'command';
      readonly voter: string;
      readonly id: number;
      readonly command: Command;
      readonly noticeCheck: NoticeCheck;
      readonly timeoutMs: number;
    }
  | {
      readonly kind: 'indirect-poll';
      readonly via: string;
      readonly conninfo: string;
      readonly round: number;
      readonly timeoutMs: number;
    }
  | { readonly kind: 'probe-own'; readonly timeoutMs: number }
  | { readonly kind: 'probe-login'; readonly timeoutMs: number }
  | { readonly kind: 'probe-standby'; readonly voter: string; readonly timeoutMs: number }
  | ({ readonly kind: 'compare-wal' } & WalComparisonRequest)
  | { readonly kind: 'listen'; readonly conninfo: string | null; readonly voter: string | null }
  /** Tells the watcher which process the worker is, and starts worker_grace again. */
  | { readonly kind: 'signal-watcher'; readonly pid: number }
  | { readonly kind: 'inspect-server' }
  /** Kills what is left of the local server and fences it, so it can start only as a standby of nobody. */
  | { readonly kind: 'retire-server'; readonly names: string | null; readonly diverged: boolean }
  /** Always as a standby, except for a master that stopped its own server and still holds the lease. */
  | { readonly kind: 'start-server'; readonly as: 'standby' | 'master' }
  /** Looks for unlogged rows and slots that a switchover to that node would lose. */
  | { readonly kind: 'find-losses'; readonly request: number; readonly target: string }
  /** Has the target of a switchover read the blocks that the local server has in its buffers. */
  | {
      readonly kind: 'warm-target';
      readonly request: number;
      readonly target: string;
      readonly timeoutMs: number;
    }
  /** Runs a checkpoint on the local server, so that its shutdown has little left to write. */
  | { readonly kind: 'checkpoint-own'; readonly timeoutMs: number }
  /** Runs PAUSE on every configured PgBouncer. If one fails, none is left paused. */
  | { readonly kind: 'pause-pools'; readonly timeoutMs: number }
  /** Runs RESUME on every PgBouncer, after it has reloaded its configuration. */
  | { readonly kind: 'resume-pools' }
  /** Shuts the server down cleanly. Every streaming standby then has all of its WAL. */
  | { readonly kind: 'stop-server'; readonly timeoutMs: number }
  | {
      readonly kind: 'rejoin-server';
      readonly source: string;
      readonly mode: RejoinMode;
      readonly follow: string;
      /**
       * If there is no room for a copy beside the old data, they may be deleted first: other nodes have the
       * master's data too.
       */
      readonly mayEmpty: boolean;
    }
  | { readonly kind: 'end-wal-receiver' }
  | { readonly kind: 'clear-stale' }
  | { readonly kind: 'end-wal-sender'; readonly pid: number }
  | {
      readonly kind: 'run-hook';
      readonly hook: 'fencing' | 'after' | 'async';
      readonly event: string;
      readonly oldMaster: string | null;
      readonly newMaster: string | null;
      readonly epoch: number;
    };
