/** What a worker knows while it stands for election, or claims to stay master. */

import type { Lsn } from '../formats/lsn.js';
import type { SyncRow } from './effects.js';
import type { Confirmation } from './master-state.js';
import type { Registry } from './types.js';

export type ElectionPhase =
  | 'gather'
  | 'vote'
  | 'catch-up'
  | 'freeze'
  | 'fencing-command'
  | 'promote'
  | 'epoch'
  | 'establish'
  | 'names';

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
  | 'word'
  | 'hold'
  | 'without hold'
  | 'end-sessions'
  | 'promote'
  | 'epoch'
  | 'names';

export interface Election extends Confirmation {
  readonly kind: 'electing';
  /** failover: the master is gone. claim: the own server is writable and asks to stay (start, or after a gap). */
  readonly cause: 'failover' | 'claim';
  phase: ElectionPhase;
  /** Everything read for this round is read after this time. */
  startedAt: number;
  phaseAt: number;
  readonly since: number;
  /** A claim must succeed by then, or the server is fenced. */
  readonly giveUpAt: number | null;
  round: number;
  pauseUntil: number;
  oldMaster: string | null;
  /** The epoch whose master is gone: a row of a newer one ends this election. */
  readonly baseEpoch: number;
  /** The epoch fought for; the ballot in every frozen node's primary_conninfo. */
  epoch: number;
  /** All votes held and nobody shows anything newer: a claim goes on in its old epoch. */
  keepEpoch: boolean;
  /** Voters whose ballots are known to be below that epoch. */
  outbid: Set<string>;
  frozen: Set<string>;
  /** Nodes whose primary_conninfo was seen with this election's ballot. */
  balloted: Set<string>;
  aheadOf: string | null;
  /** synchronous_standby_names of this server's own files. */
  file: string | null;
  wishRead: boolean;
  hookAsked: boolean;
  /** A claim that sets the hold at once, whatever names it finds. */
  mustHold: boolean;
  holdAskedAt: number;
  /** The hold was written in this election, and has shown. */
  holdWritten: boolean;
  /** Begun by an operator's word: this node stands, whatever the ranking says. */
  byOperator: boolean;
  /** Commits that may be missing are given up. */
  lossAccepted: boolean;
  /** Nothing is acknowledged here any more. */
  holdProven: boolean;
  /** Until when another one that fought for an epoch may believe in its votes. */
  rivalsUntil: number;
  /** Steps taken in this phase. */
  readonly sent: Set<ElectionStep>;
  /** Nodes that, in this phase, were re-pointed or put under the commit hold; told to stop streaming; told to resume replay. */
  readonly sentTo: Readonly<Record<'pointed' | 'stopped' | 'resumed', Set<string>>>;
  writtenLsn: Lsn | null;
  sync: SyncRow | null;
  /** The row in force when the freeze ended. The witness that kept it may be out of hand by the row of the epoch. */
  judgedBy: Registry | null;
  readonly marks: Map<string, number>;
}
