/**
 * What a keeper knows. The state is owned by `step`, which changes it in place: one keeper, one owner, no aliases
 * outside. (A fresh copy per event would cost more than the decisions.)
 *   starting ──> idle (not registered)
 *      │  └────> standby ──suspicion──> electing ──won──> master
 *      │            ^  ^                   │ ^              │ lease lapsed, sync on
 *      │            │  └───────lost────────┘ └──────────────┤ (claim: the same election)
 *      └─ writable ─┼──> electing (claim)                   │ lease lapsed, sync off; claim failed
 *                   └──────── rejoining <── (fenced standby) <── down: retired, started again
 */

import type { Lsn } from '../formats/lsn.js';
import type { Command, WitnessKey } from './effects.js';
import type { Election } from './election-state.js';
import type { Answer } from './events.js';
import type { Master, SeenPause } from './master-state.js';
import type { ReasonCode, ReasonRecord } from './reasons.js';
import type { CoreSettings, LinkFailure, Observation, Registry } from './types.js';

/** A held vote; good until renewedAt + lease_ttl - margin. */
export interface Vote {
  /** When the last command was sent that found no notice (the holder's clock). */
  renewedAt: number;
  /** lease_ttl as the voter has it for this vote; the present one, once renewed, where that is shorter: others count on that. */
  ttlMs: number;
  readonly grantedAt: number;
  /** Nodes whose resignation stood on that voter when it was granted. */
  readonly resigned: readonly string[];
}

/** A notice of this worker on one voter (lease/notice.ts). While it holds the vote there, that stands in the place of the lock. */
export interface Notice {
  readonly to: string;
  /** When it was first known to stand; null = it is on its way. */
  givenAt: number | null;
  /** The last word of that node's worker there, as the first look since has shown it; null = none has. */
  lastContactAt: number | null;
}

/** This worker's one kept session to one voter. */
export interface Link {
  readonly voter: string;
  conninfo: string | null;
  database: string | null;
  /** Null for a node. */
  witness: WitnessKey | null;
  session: 'none' | 'opening' | 'open';
  attempt: number;
  openingSince: number;
  /** When the present session was ready. */
  openedAt: number;
  /** Earliest time of the next attempt. */
  retryAt: number;
  /** How the last session or attempt ended, and when; null after a success. */
  failure: LinkFailure | null;
  failedAt: number;
  /** What the other side or the system said of it. */
  detail: string;
  /** How the last *open* session ended (cut, planned-stop, ...) and when. */
  cut: LinkFailure | null;
  cutAt: number;
  /** When the last answered poll was sent, or another sign of life came. */
  lastAlive: number;
  /** Polls failed since then. */
  misses: number;
  busy: { readonly id: number; readonly command: Command; readonly sentAt: number } | null;
  vote: Vote | null;
  /** The vote is given back as soon as what runs on the session is answered. */
  releasing: boolean;
  /** The present session has this worker's resignation, or is about to. */
  resigned: boolean;
  /** Of the present session. */
  notice: Notice | null;
  /** Since when this worker finds a notice to itself there. */
  underNoticeSince: number | null;
  /** When a vote held before was last renewed, kept after its loss: the fresh-birth exception asks for it. */
  lastHeldAt: number;
  /** The ballot that this worker wrote there last, as the answer says; 0 = none. */
  foughtFor: number;
  /** The last try was refused, and when. */
  refusedAt: number;
  obs: Observation | null;
  /** When the observation in `obs` was asked for, and when it arrived. */
  obsAt: number;
  obsDoneAt: number;
  /** When the master's worker last said something there (-Infinity = it has no session), and when the look that tells so was asked for. */
  trace: { readonly master: string; readonly saidAt: number; readonly seenAt: number } | null;
  /** The run (`startedAt`) of the right server that was seen last; what was told of another one in its place, told again when that changes. */
  recognised: number | null;
  saidForeign: string | null;
  /** `startedAt` of the master's server when its WAL position was found not to be behind (roles/restored-master.ts). */
  comparedWithStart: number | null;
  /** Why a connection failed, as last logged. Null after a success. */
  saidFailure: string | null;
  /** Since when that voter answers nothing but "starting up" or "shutting down". */
  startingSince: number | null;
}

export interface Suspicion {
  /** Of the master of that epoch. */
  readonly epoch: number;
  readonly round: number;
  readonly since: number;
  readonly fast: boolean;
  peersAsked: boolean;
  deadline: number;
  readonly answers: Map<string, 'pending' | 'sees' | 'does-not' | 'no-answer'>;
}

/** From the stop of the server on. */
export interface HandoverStop {
  readonly target: string;
  /** Position of the last record, once it is stopped. */
  end: Lsn | null;
  /** When the present phase of it began. */
  phaseAt: number;
}

/** Whether the master has WAL from that position on. */
export interface MissingWal {
  readonly from: Lsn;
  readonly askedAt: number;
  /** Null = it has. */
  readonly goneSince: number | null;
  /** The same, begun anew whenever the standby did something else than to wait: restore_command at work, or one long record. */
  readonly idleSince: number;
}

export type Standby = Extract<Role, { kind: 'standby' }>;

export type Role =
  /** wasMaster: this worker held the lease until its server went away. */
  | {
      readonly kind: 'starting';
      readonly wasMaster?: boolean;
      /** This worker started it, as a standby. */
      readonly asStandby?: boolean;
      /** Why the server refuses its sessions, as last told. */
      refusal?: string;
    }
  /** `removed`: this worker saw that the server was a node; else it may look in the wrong place. */
  | { readonly kind: 'idle'; readonly removed?: true }
  | {
      readonly kind: 'standby';
      suspicion: Suspicion | null;
      /** No new suspicion before. */
      suspectAfter: number;
      /** Since when this server should stream from the master but does not. */
      strayedSince: number | null;
      /** It would leave for a rejoin, and too few others are there. */
      missed: { readonly source: string; readonly since: number; said: boolean } | null;
      /** Since when it follows somebody's unfinished promotion, and that one is not writable. */
      deadEndSince: number | null;
      /** When this worker last pointed its server nowhere. */
      leftAt: number;
      /** How far it has replayed, as last seen. */
      replayedTo: Lsn | null;
      /** What the master has said of its WAL; null = not asked yet. */
      wal: MissingWal | null;
      saidStrayed: boolean;
      receiverEndedAt: number;
      /** When this worker last put its server under hold. */
      heldAt: number;
      blocked: string | null;
    }
  | Election
  | Master
  | {
      readonly kind: 'down';
      readonly wasMaster: boolean;
      readonly since: number;
      server:
        | 'unknown'
        | 'stopped-clean'
        | 'crashed'
        | 'retiring'
        | 'retire-again'
        | 'retired'
        | 'starting'
        /** A switchover: being stopped; stopped, and the target is asked what it has; started again as master. */
        | 'stopping'
        | 'verifying'
        | 'resuming';
      retryAt: number;
      tries: number;
      /** Half rewound or half copied data, as its last start has shown. */
      unfinished?: boolean;
      /** Its data are to be marked as diverged (Observation.diverged). */
      readonly diverged?: boolean;
      handover?: HandoverStop;
      /** It was told that the server is left as it is. */
      saidLeft?: boolean;
    }
  | {
      readonly kind: 'rejoining';
      readonly since: number;
      readonly source: string;
      pausedUntil: number;
      tries: number;
    };

export interface Keeper {
  settings: CoreSettings;
  now: number;
  readonly startedAt: number;
  readonly links: Map<string, Link>;
  /** The one of `links` to the own server, which is always there. */
  readonly own: Link;
  /** Newest (epoch, version) row seen anywhere. */
  registry: Registry | null;
  /** The row that `links` were last matched with; undefined = none yet. */
  linksMatch: Registry | null | undefined;
  role: Role;
  /** This worker won its place and has not begun an election since: a lease it holds is that of a master, not of a claim. */
  leads: boolean;
  /** The own server acknowledges nothing until this worker has won a majority. */
  isHarmless: boolean;
  /** It is so, and the voters are told (resignation.ts). */
  resigns: boolean;
  /** What the own server showed last, also when it is dead. */
  lastOwnRow: Registry | null;
  /** The own server's files may have a hold whose reload got lost, of this worker or the one before. A single walsender may have read it. */
  namesInDoubt: boolean;
  /** The last names of this reign that kept the promise of every row that others may go by; null = those of the next look. */
  safeNames: string | null;
  /** A write of the own server's row, by this worker or the one before, may have been committed without an answer (local-cluster-state.ts). */
  rowInDoubt: boolean;
  /** Epoch whose master this worker has itself seen writable. */
  seenMasterEpoch: number;
  seenMasterAt: number;
  /** When another node last said, or a WAL receiver or the master's session on a voter showed, that the master is at work. */
  seenByPeerAt: number;
  /** Since when this standby streams from nobody with the interval of an election, under that primary_conninfo. */
  shortRetry: { readonly conninfo: string; readonly since: number } | null;
  nextId: number;
  random: number;
  listening: { readonly voter: string | null; readonly conninfo: string | null };
  rejoinTries: number;
  pausedAt: SeenPause | null;
  saidPaused: boolean;
  /** In which epoch an operator ended the pause on this server, the master being gone. */
  overruledIn: number | null;
  handoverTrouble: string | null;
  /** This worker has paused the PgBouncers for that request, in that epoch, and nobody is known to have resumed them. */
  poolsPaused: { readonly request: number; readonly epoch: number; readonly until: number } | null;
  /** This node handed over and gives the target time to become master. */
  yields: { readonly epoch: number; readonly target: string; readonly until: number } | null;
  /** Elections in a row that ended with the own session: the next one waits longer each time. */
  brokenElections: number;
  /** Decisions that come in each round of an outage: when last made, when last told, how many in a row. */
  readonly said: Map<ReasonCode, { readonly at: number; readonly toldAt: number; readonly count: number }>;
  /** Since when two nodes are alone with each other and quorum = auto; 'said' = it was warned of. */
  twoNodesSince: number | 'said' | null;
  /** Decisions not yet written to the events table. */
  readonly journal: ReasonRecord[];
  reportedState: string;
  /** No report before. */
  reportAfter: number;
  /** What an operator asked of this node when last heard, since when it is that, and when it was asked for. */
  failoverRequest: { readonly acceptLoss: boolean; readonly heardAt: number; readonly since: number } | null;
  failoverRequestAskedAt: number;
  /** This worker has not stood still for a lease_ttl since then. */
  awakeSince: number;
  /** A master was seen since that word accepted a loss. */
  isLossOutdated: boolean;
  /** The local server's WAL position, and when it was first seen there. */
  walProgress: { readonly position: Lsn; readonly at: number } | null;
  diskStallLoggedAt: number;
  /** The epoch whose master was seen to lack WAL of its own (election/lost-wal.ts). */
  masterLostWalIn: number | null;
  /** fencing_command is under way, for this election or one before. */
  fencingRuns: boolean;
  /** The registry without voters whose loss an operator accepted, for one election; null = none under way. */
  forced: { readonly before: Registry; readonly forced: Registry } | null;
}

/** Answers are matched to what was asked; this is what ingest hands on to the role. */
export interface Arrived {
  readonly voter: string;
  readonly command: Command;
  readonly sentAt: number;
  readonly answer: Answer;
}
