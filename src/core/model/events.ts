/** Everything that can happen to a keeper. Every event comes with the worker's monotonic time (see step.ts). */

import type { Lsn } from '../formats/lsn.js';
import type { RejoinMode } from './effects.js';
import type { Note } from './reasons.js';
import type { CutOffTarget, LinkFailure, Observation, Registry, WalVerdict } from './types.js';

/** The result of a command on a voter's session. */
export type Answer =
  | { readonly kind: 'observed'; readonly observation: Observation; readonly isRepeated?: true }
  | { readonly kind: 'renewed' }
  | {
      readonly kind: 'vote';
      readonly granted: boolean;
      /** lease_ttl set on the voter with this vote, ms. */
      readonly ttlMs?: number;
      readonly birthAgeMs: number;
      /** Nodes whose resignation is on that voter. */
      readonly resigned: readonly string[];
      /** Describes the sessions of applications that were terminated, because they held or awaited the lock. */
      readonly endedSessions?: string;
    }
  | { readonly kind: 'released'; readonly hasNotice: boolean }
  | { readonly kind: 'done' }
  /** Another session holds a lock that the command needs. Nothing was written, and it can be retried. */
  | { readonly kind: 'busy'; readonly detail?: string }
  /** The same for a new epoch on a server that has run out of transaction ids. */
  | { readonly kind: 'no-transaction-id'; readonly detail: string }
  | { readonly kind: 'proven'; readonly proven: boolean; readonly detail: string }
  | { readonly kind: 'written'; readonly lsn: Lsn; readonly registry: Registry }
  | { readonly kind: 'wal-found'; readonly isThere: boolean }
  /** Null = there is no failover request. */
  | { readonly kind: 'failover-request'; readonly acceptLoss: boolean | null }
  /**
   * `file`: synchronous_standby_names in the user's configuration files; null = not set there. `readable` is
   * false if the files contain an error, so that PostgreSQL would apply none of them.
   */
  | {
      readonly kind: 'desired-sync';
      readonly file: string | null;
      readonly readable: boolean;
      readonly effective: string;
      /** No file sets the value in effect, not even postgresql.auto.conf. */
      readonly isUnset?: boolean;
      /** Differs after each `pgkeeper set` of synchronous_standby_names or auto_sync. */
      readonly storedVersion?: string;
    };

/** WAL that only one server had, and that its rejoin removed. */
export interface LostWal {
  readonly from: string;
  readonly to: string;
  /** Null = not counted: there is no pg_waldump. */
  readonly commits: number | null;
  /** Where the WAL was saved; null = it was not saved, see `why`. */
  readonly folder: string | null;
  readonly why: string;
}

export type KeeperEvent =
  | { readonly kind: 'wake' }
  /** A notification or a signal asks for an immediate poll. */
  | { readonly kind: 'hint' }
  /** An adapter has something for the log and the events table. No decision depends on it. */
  | ({ readonly kind: 'note' } & Note)
  /**
   * A test write to `path` on the local server's disk has been waiting for `forMs`. Repeated for as long as the write waits.
   * `deviceIdle`: the kernel's counters show that the device completed no write in that time; false where it has no counters.
   */
  | {
      readonly kind: 'disk-stalled';
      readonly path: string;
      readonly forMs: number;
      readonly deviceIdle: boolean;
    }
  /** A replica shows that it took over while every node was down. `registry` is its cluster state. */
  | { readonly kind: 'taken-over'; readonly registry: Registry }
  /** The diagnosis of that epoch names the node that would be promoted now. */
  | { readonly kind: 'next-master'; readonly name: string | null; readonly epoch: number }
  | { readonly kind: 'await-replicas'; readonly forMs: number }
  | {
      readonly kind: 'avoided-targets';
      readonly names: readonly string[];
      readonly cutOff: readonly CutOffTarget[];
    }
  | { readonly kind: 'routing'; readonly needsWorker: boolean }
  | { readonly kind: 'unfit-voters'; readonly names: readonly string[] }
  /** A rewind or copy has begun, under this worker or before its start. */
  | { readonly kind: 'data-stale' }
  | ({ readonly kind: 'rebuild' } & Rebuild)
  | { readonly kind: 'session-opened'; readonly voter: string; readonly attempt: number }
  | {
      readonly kind: 'session-lost';
      readonly voter: string;
      readonly attempt: number;
      readonly failure: LinkFailure;
      readonly detail: string;
      /** The address was known, and accepted no TCP connection. */
      readonly isUnaccepted?: boolean;
    }
  | {
      readonly kind: 'answer';
      readonly voter: string;
      readonly id: number;
      readonly answer: Answer;
      /**
       * Another worker has put a notice to this worker on that voter. Missing if the command did not check,
       * for example after a refused try-vote.
       */
      readonly underNotice?: boolean | undefined;
    }
  /** The local server has answered one statement of a slow command. `sentAt` is by the worker's monotonic clock. */
  | { readonly kind: 'statement-answered'; readonly id: number; readonly sentAt: number }
  /** A peer said whether it sees the master; null = no answer. */
  | {
      readonly kind: 'indirect-answer';
      readonly via: string;
      readonly round: number;
      readonly sees: boolean | null;
    }
  /** Whether the local postmaster makes progress. */
  | { readonly kind: 'own-probe'; readonly alive: boolean }
  /** The local server has accepted or refused a trial login. */
  | {
      readonly kind: 'login-answered';
      /** The server refused the session because it is damaged or misconfigured. */
      readonly internalError?: string;
      /** The server lacks the processes, memory or files for a backend. */
      readonly resourceError?: string;
    }
  /** Whether a standby accepted a new session, in which the workers' role could open a commit gate. */
  | { readonly kind: 'standby-probe'; readonly voter: string; readonly passed: boolean }
  | { readonly kind: 'wal-compared'; readonly voter: string; readonly verdict: WalVerdict }
  | {
      readonly kind: 'server-inspected';
      readonly server: 'running' | 'stopped-clean' | 'crashed';
      readonly standby: boolean;
      /** The server looks crashed but is fenced, so it was killed on purpose. */
      readonly isFenced?: boolean;
    }
  /** Every process of the local server is gone, and the server is fenced. */
  | { readonly kind: 'server-retired'; readonly ok: boolean; readonly detail: string }
  | {
      readonly kind: 'server-started';
      readonly ok: boolean;
      readonly detail: string;
      /**
       * The data directory is half rewound or half copied and will never start. If it is intact, another
       * start is enough.
       */
      readonly unfinished?: boolean;
      /** Those data were not copied anew, because there is no master to copy from. */
      readonly lacksSource?: boolean;
    }
  /** `refusal` is null if nothing would be lost. */
  | { readonly kind: 'losses-found'; readonly request: number; readonly refusal: string | null }
  /** `ok`: the target has read all that it was asked to read. */
  | {
      readonly kind: 'target-warmed';
      readonly request: number;
      readonly ok: boolean;
      readonly detail: string;
    }
  | { readonly kind: 'own-checkpoint'; readonly ok: boolean; readonly detail: string }
  /** On failure, the PgBouncers that this attempt paused have been resumed. */
  | { readonly kind: 'pools-paused'; readonly ok: boolean; readonly detail: string }
  /** `resumed`: how many had been paused. The event is repeated if a PgBouncer answers late. */
  | {
      readonly kind: 'pools-resumed';
      readonly ok: boolean;
      readonly detail: string;
      readonly resumed: number;
      readonly named: number;
    }
  /** `end`: position of the last record, the shutdown checkpoint; null = the shutdown was not clean. */
  | {
      readonly kind: 'server-stopped';
      readonly ok: boolean;
      readonly detail: string;
      readonly end: Lsn | null;
    }
  | {
      readonly kind: 'server-rejoined';
      readonly ok: boolean;
      readonly detail: string;
      /** WAL that only this server had. */
      readonly lost?: LostWal | null;
      /** This release cannot read the server's files, so every further try would fail too. */
      readonly isRefused?: boolean;
    }
  | {
      readonly kind: 'hook-done';
      readonly hook: 'fencing' | 'after' | 'async';
      readonly event: string;
      readonly ok: boolean;
      readonly detail: string;
      /** False where no such command is set. */
      readonly ran: boolean;
    }
  | { readonly kind: 'settings'; readonly settings: import('./types.js').CoreSettings };

/** An operator's request for a fresh copy. The worker has verified that `master` holds a majority in `epoch`. */
export interface Rebuild {
  readonly master: string;
  readonly epoch: number;
  /** These four are as in the effect `rejoin-server`. */
  readonly source: string;
  readonly mode: RejoinMode;
  readonly follow: string;
  readonly mayEmpty: boolean;
}
