/**
 * The interfaces through which the worker acts. Their results come back as events. The adapters in postgres/
 * and process/ implement them, and so can a simulation.
 */

import type { GateOrder } from './core/gate-time.js';
import type { GuardOrder } from './core/guard-deadline.js';
import type { Command, Effect, NoticeCheck, RejoinMode, WalComparisonRequest } from './core/model/effects.js';
import type { KeeperEvent } from './core/model/events.js';
import type { WatcherSample } from './core/model/permit.js';
import type { ReasonRecord } from './core/model/reasons.js';

/** How an adapter sends an event to the worker. */
export type Emit = (event: KeeperEvent) => void;

export interface Clock {
  /** Monotonic, ms; counts while the process is stopped. */
  monotonicMs(): number;
  /** Wall time in ms since 1970. It is used for display, and to detect that the host was suspended. */
  wallMs(): number;
  /** Time since boot in ms, including suspension. Wall time is used if this is missing. */
  bootMs?(): number;
  /** Calls back once, not before `atMs` of the monotonic clock. Returns a function that cancels the call. */
  wakeAt(atMs: number, callback: () => void): () => void;
}

/** A null conninfo means the local server. A null database means that of the conninfo. */
export type SessionRequest = Omit<Extract<Effect, { kind: 'open' }>, 'kind'>;

/** One lasting session on each voter. Every command for that server goes through it. */
export interface VoterSessions {
  open(request: SessionRequest): void;
  close(voter: string): void;
  command(voter: string, id: number, command: Command, timeoutMs: number, noticeCheck: NoticeCheck): void;
  /** `state` is shown as application_name of every session. Without `couldTakeOver`, no poll makes worker_grace run. */
  setState(state: string, isOverloaded: boolean, couldTakeOver: boolean): void;
  end(): Promise<void>;
}

export interface Probe {
  indirectPoll(via: string, viaConninfo: string, target: string, round: number, timeoutMs: number): void;
  probeOwn(timeoutMs: number): void;
  /** A login that gets no answer causes no event. */
  probeLogin(timeoutMs: number): void;
  probeStandby(voter: string, conninfo: string, timeoutMs: number): void;
  compareWal(request: WalComparisonRequest): void;
}

export interface Notifications {
  /** Listens on the master. A null conninfo means the local server. A null voter stops listening. */
  listen(voter: string | null, conninfo: string | null): void;
  end(): Promise<void>;
}

/** The PostgreSQL server beside the worker, as a set of processes and files. */
export interface OwnServer {
  inspect(): void;
  /**
   * Kills and fences the server. `diverged` records in the fence that a standby has WAL that this server
   * lacks.
   */
  retire(names: string | null, diverged?: boolean): void;
  /** 'master' is allowed only if this worker stopped the server and still holds the lease. */
  start(as: 'standby' | 'master'): void;
  checkpoint(timeoutMs: number): void;
  /** A clean stop. */
  stop(timeoutMs: number): void;
  /**
   * `follow` is the primary_conninfo with which the server comes back. `mayEmpty` allows removing the old
   * data first, if a copy cannot be made beside it.
   */
  rejoin(source: string, mode: RejoinMode, follow: string, mayEmpty: boolean): void;
  /** Reads the mark that every rewind or copy leaves on the disk. A new mark is reported as `data-stale`. */
  isStale(): boolean;
  clearStale(): void;
  /** The pid of the local server's watcher, or 0. It needs no login. */
  findWatcher?(): number;
  endWalReceiver(): void;
  /** Does nothing unless that process is a WAL sender of the local server. */
  endWalSender(pid: number): void;
  /**
   * Stores the nodes' addresses, for use when the local data cannot be read. `isKept` says whether this
   * server may be fenced after a boot of the host. Null leaves that unchanged.
   */
  remember?(
    nodes: readonly { readonly name: string; readonly conninfo: string }[],
    isKept: boolean | null,
  ): void;
}

export interface HookCall {
  readonly hook: 'fencing' | 'after' | 'async';
  readonly event: string;
  readonly oldMaster: string | null;
  readonly newMaster: string | null;
  readonly epoch: number;
}

export interface Hooks {
  run(call: HookCall): void;
}

/** The PgBouncers named in the settings. */
export interface Pools {
  pause(timeoutMs: number): void;
  resume(): void;
  /** The open request whose target is this node, or null. Called after each turn, so that logins can precede `resume`. */
  expectResume?(request: number | null): void;
}

/** Reports with one `losses-found` event. */
export interface LossSearch {
  find(request: number, target: string): void;
}

/** Reports with one `target-warmed` event. */
export interface Warming {
  warm(request: number, target: string, timeoutMs: number): void;
}

/** Logs each decision as one line, with all its details. */
export interface DecisionLog {
  decision(record: ReasonRecord, state: string): void;
}

/** A separate process that kills the server if the worker lets a deadline pass. */
export interface Guard {
  tell(order: GuardOrder): void;
  /** Called when the worker stops. With `stays`, the guard keeps enforcing its last order. */
  end(stays: boolean): Promise<void>;
}

/** The commit gate in the local server. */
export interface Gate {
  /** Called after each turn. Null leaves the gate as it is. */
  tell(order: GateOrder | null): void;
  end(): void;
}

/** The module's background worker, which reports on the permit. */
export interface Watcher {
  /** Called before each turn while there is a permit, so it must not block. `pid` may be that of an earlier watcher. */
  sample(pid: number): WatcherSample;
  /** Signals the watcher with that pid, or its successor. That needs no login. */
  signal(pid: number): void;
}

export interface Ports {
  readonly clock: Clock;
  readonly voters: VoterSessions;
  readonly probe: Probe;
  readonly notifications: Notifications;
  readonly server: OwnServer;
  readonly hooks: Hooks;
  readonly pools: Pools;
  readonly log: DecisionLog;
  readonly losses?: LossSearch;
  readonly warming?: Warming;
  readonly guard?: Guard;
  readonly gate?: Gate;
  readonly watcher?: Watcher;
}
