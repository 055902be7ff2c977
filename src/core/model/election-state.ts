/** What a worker knows while it stands for election, or claims to stay master. */

import type { Lsn } from '../formats/lsn.js';
import type { SyncState } from './effects.js';
import type { Confirmation } from './master-state.js';
import type { Registry } from './types.js';

/** The phases after the candidate has shown that no commit is missing (election/promotion.ts). */
export type PromotionPhase = 'fencing-command' | 'promote' | 'epoch' | 'establish' | 'names';

export type ElectionPhase = 'gather' | 'vote' | 'catch-up' | 'freeze' | PromotionPhase;

interface PhaseTraits {
  /** The candidate has not yet shown that no commit is missing. */
  readonly undecided: boolean;
  /**
   * The candidate builds the proof about its WAL, or waits with it. That may take long, so it keeps polling
   * the voters. The proof holds only while it has the local vote.
   */
  readonly proves: boolean;
  /** The server is writable. The cluster state of the new epoch is being written, or has been written. */
  readonly writes: boolean;
  /** The commit hold is about to be released, so the guard must be armed. */
  readonly needsGuard: boolean;
}

/** A rule that applies to several phases reads a trait here, so that a new phase must answer it. */
export const phases: Readonly<Record<ElectionPhase, PhaseTraits>> = {
  gather: { undecided: true, proves: false, writes: false, needsGuard: false },
  vote: { undecided: true, proves: false, writes: false, needsGuard: false },
  freeze: { undecided: true, proves: true, writes: false, needsGuard: false },
  'catch-up': { undecided: true, proves: true, writes: false, needsGuard: false },
  'fencing-command': { undecided: false, proves: true, writes: false, needsGuard: false },
  promote: { undecided: false, proves: false, writes: false, needsGuard: false },
  epoch: { undecided: false, proves: false, writes: true, needsGuard: false },
  establish: { undecided: false, proves: false, writes: true, needsGuard: true },
  names: { undecided: false, proves: false, writes: true, needsGuard: true },
};

/** Something that an election does at most once in a phase. */
export type ElectionStep =
  | 'waited'
  | 'held'
  | 'outwaits'
  | 'rivals'
  | 'follow'
  | 'stopped'
  | 'own receiver ended'
  | 'own resumed'
  | 'failover-request'
  | 'hold'
  | 'without hold'
  | 'end-sessions'
  | 'promote'
  | 'epoch'
  | 'names';

export interface Election extends Confirmation {
  /** Tells this role from the others. */
  readonly kind: 'electing';
  /**
   * failover: the master is gone. claim: the local server is writable and asks to stay master, after a start
   * of the worker or a lapse of the lease.
   */
  readonly cause: 'failover' | 'claim';
  /** Begins as `gather`. Only `enterPhase` changes it. */
  phase: ElectionPhase;
  /** This round uses only polls sent after this time. */
  startedAt: number;
  /** When this phase was entered. The phase's timeouts count from here. */
  phaseAt: number;
  /** When a WAL receiver that the election needs was last seen connecting (election/slow-receivers.ts). */
  connectingAt: number;
  /** When the write of the epoch last failed for lack of a transaction id; null = it never did. */
  lackedIdAt: number | null;
  /** When the election began. A new round does not change it. */
  readonly since: number;
  /** A claim must succeed by then, or the server is fenced. */
  readonly giveUpAt: number | null;
  /** Rises each time a claim frees its votes to try again. A claim that needs the commit hold starts above 0. */
  round: number;
  /** The `gather` phase waits until then. Set when a claim frees its votes. */
  pauseUntil: number;
  /** The master in the cluster state when the election began. */
  oldMaster: string | null;
  /** The epoch whose master is gone. A cluster state of a newer epoch ends this election. */
  readonly baseEpoch: number;
  /** The epoch that this node stands for. It is the ballot in every re-pointed node's primary_conninfo. */
  epoch: number;
  /** The claim holds every vote and no voter shows anything newer, so it keeps its epoch. */
  keepEpoch: boolean;
  /** Voters whose ballots are known to be below `epoch`. */
  outbid: Set<string>;
  /** Nodes that were seen re-pointed to this one under its ballot. Cleared when re-pointing must be repeated. */
  frozen: Set<string>;
  /** Nodes whose primary_conninfo was seen with this election's ballot. */
  balloted: Set<string>;
  /** The node that has more WAL, and from which this one streams. Set when `catch-up` begins. */
  aheadOf: string | null;
  /** The better candidate that this node lets go first. */
  waitsFor: string | null;
  /** The slowest of the polls with which this round began. */
  roundTripMs: number;
  /** synchronous_standby_names in the local server's configuration files. */
  file: string | null;
  /** The local server has answered `read-desired-sync`, so `file` is valid. */
  desiredSyncRead: boolean;
  /** This election has started fencing_command. */
  hookAsked: boolean;
  /** If the promotion rests on that command alone: when it must have succeeded (lease/fencing-window.ts). */
  fencedBy: number | null;
  /** The claim sets the commit hold at once, whatever synchronous_standby_names it finds. */
  mustHold: boolean;
  /** When the commit hold or its proof was last requested. It spaces the attempts. */
  holdAskedAt: number;
  /** This election wrote the commit hold and has seen it take effect. */
  holdWritten: boolean;
  /** Started by a failover request. This node stands regardless of the ranking. */
  byOperator: boolean;
  /** The operator accepts that commits may be lost. */
  lossAccepted: boolean;
  /** The commit hold is proven: this server acknowledges nothing. */
  holdProven: boolean;
  /**
   * Since when the commit hold is known to be in force, and the end of the WAL at the first poll after that.
   * No later commit was acknowledged.
   */
  heldFrom: { readonly since: number; lsn: Lsn | null } | null;
  /** Until when a rival candidate may still trust its votes. */
  rivalsUntil: number;
  /** Steps taken in this phase. */
  readonly sent: Set<ElectionStep>;
  /**
   * Nodes that, in this phase, were re-pointed or put under the commit hold; told to stop streaming; told to
   * resume replay; told to stream without their slot.
   */
  readonly sentTo: Readonly<Record<'pointed' | 'stopped' | 'resumed' | 'slotless', Set<string>>>;
  /** The WAL position and the version of the new epoch's cluster state. Set each time that write returns. */
  writtenLsn: Lsn | null;
  writtenVersion: number;
  /** The synchronous set of the new epoch. Chosen before the write, and again if members are left out. */
  sync: SyncState | null;
  /**
   * The cluster state in force when re-pointing ended. It is kept because the vote of the witness that stored
   * it may be lost before the new epoch is written.
   */
  judgedBy: Registry | null;
  /** For each phase, the time from `since` until it last ended. Only `master-ready` reads it. */
  readonly phaseEndsMs: Map<ElectionPhase, number>;
  /**
   * The end of the WAL of `aheadOf` when the last `catch-up` began, and the time from `since` until then. Only
   * `master-ready` reads it.
   */
  catchUpTarget: { readonly lsn: Lsn; readonly chosenMs: number } | null;
}
