/**
 * The keeper's state. Only `step` changes it, in place, and nothing else keeps a reference into it. A copy
 * for each event would cost more than the decisions do.
 *
 *   starting ──> idle (not registered), replica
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
import type { FaultKind, Master, SeenPause, Trials } from './master-state.js';
import type { OwnPermit } from './permit.js';
import type { ReasonCode, ReasonRecord } from './reasons.js';
import type { CoreSettings, CutOffTarget, LinkFailure, Observation, Registry, WalVerdict } from './types.js';

/** A held vote. It is valid until renewedAt + lease_ttl - margin. */
export interface Vote {
  /** When the last command that found no notice was sent, by the holder's clock. */
  renewedAt: number;
  /**
   * The lease_ttl that the voter applies to this vote. A renewal lowers it to the current setting if that is
   * shorter, because other nodes wait no longer.
   */
  ttlMs: number;
  readonly grantedAt: number;
  /** Nodes whose resignation was on that voter when it granted the vote. */
  readonly resigned: readonly string[];
}

/**
 * This worker's notice on one voter (lease/notice.ts). While the worker holds that vote, the vote replaces
 * the notice's lock.
 */
export interface Notice {
  readonly to: string;
  /** When the voter first confirmed the notice; null = not yet. */
  givenAt: number | null;
  /**
   * The last contact of that node's worker with the voter, from the first poll after the notice; null = no
   * poll has shown one.
   */
  lastContactAt: number | null;
}

/** This worker's persistent session to one voter. */
export interface Link {
  readonly voter: string;
  conninfo: string | null;
  database: string | null;
  /** Null for a node. */
  witness: WitnessKey | null;
  /** 'late': a poll is overdue. The server counts as silent, but the connection stays for its answer. */
  session: 'none' | 'opening' | 'open' | 'late';
  attempt: number;
  openingSince: number;
  /** When the present session was ready. */
  openedAt: number;
  /** Earliest time of the next attempt. */
  retryAt: number;
  /** How the last session or attempt ended, and when; null after a success. */
  failure: LinkFailure | null;
  failedAt: number;
  /** The error message from the server or the operating system. */
  detail: string;
  /** How the last *open* session ended (cut, planned-stop, ...) and when. */
  cut: LinkFailure | null;
  cutAt: number;
  /** When the last answered poll was sent, or another sign of life came. */
  lastAlive: number;
  /** Polls failed since then. */
  misses: number;
  busy: {
    readonly id: number;
    readonly command: Command;
    readonly sentAt: number;
    /** When the session becomes 'late'. Missing if it just ends at the command's deadline. */
    readonly lateAt?: number | undefined;
  } | null;
  vote: Vote | null;
  /** Release the vote as soon as the running command is answered. */
  releasing: boolean;
  /** The present session has this worker's resignation, or is about to. */
  resigned: boolean;
  /** The hand-over that goes with it. */
  handedOver: string | undefined;
  /** The notice on the current session. */
  notice: Notice | null;
  /** Since when this worker has found a notice to itself on that voter. */
  underNoticeSince: number | null;
  /** When a vote that has since been lost was last renewed. `isTooYoung` needs it after a restart. */
  lastHeldAt: number;
  /** The ballot that this worker last wrote to that voter, as confirmed by the answer; 0 = none. */
  foughtFor: number;
  /** When try-vote was last refused. */
  refusedAt: number;
  observation: Observation | null;
  /** When the observation in `observation` was asked for, and when it arrived. */
  observedAt: number;
  observationDoneAt: number;
  /**
   * The last contact of the master's worker with that voter (`loggedAt`; -Infinity = it has no session), and
   * when the poll that showed it was sent (`seenAt`).
   */
  trace: { readonly master: string; readonly loggedAt: number; readonly seenAt: number } | null;
  /** The latest `loggedAt` of any trace. It outlasts the session of the master's worker. */
  masterWorkerAt: number;
  /** Since when that address has accepted none of this worker's TCP connections. */
  unacceptedSince: number | null;
  /** Since when the polls of that server show no session of its own worker; null = the last one did. */
  workerGoneSince: number | null;
  /**
   * `recognised`: the `startedAt` of the expected server when last seen. `loggedForeign`: what was last logged
   * about another server in its place, so that only a change is logged again.
   */
  recognised: number | null;
  loggedForeign: string | null;
  /**
   * `startedAt` of the master's server when its WAL position was found not to be behind. On the link to the local
   * server: when it was decided that this master stays, whatever its WAL holds (roles/restored-master.ts).
   */
  comparedWithStart: number | null;
  /** The last comparison of that standby's WAL with the master's (detection/wal-comparison.ts). */
  walComparison: {
    /** The runs and positions of the two servers. The verdict holds only for these. */
    readonly subject: string;
    readonly master: string;
    verdict: WalVerdict | 'asking';
    readonly retryAt: number;
    /** The last verdict that could be logged. */
    loggedVerdict: WalVerdict | undefined;
  } | null;
  /** Why a connection failed, as last logged. Null after a success. */
  loggedFailure: string | null;
  /** Since when that voter has answered only "starting up" or "shutting down". */
  startingSince: number | null;
  /** When that node's stream was last seen not to have stopped (election/stopping.ts). */
  notStoppedAt: number;
  /** Since when that node has been seen waiting for WAL at the same position (election/stopping.ts). */
  walWait: { readonly replayed: Lsn; readonly since: number } | null;
  /** The last change that this worker sent to that server as master (roles/reconcile-standbys.ts). */
  lastChange: { readonly text: string; readonly at: number } | null;
}

export interface Suspicion {
  /** The epoch whose master is suspected. */
  readonly epoch: number;
  readonly round: number;
  readonly since: number;
  readonly fast: boolean;
  peersAsked: boolean;
  deadline: number;
  readonly answers: Map<string, 'pending' | 'sees' | 'does-not' | 'no-answer'>;
}

/** A handover from the moment that the server is told to stop. */
export interface HandoverStop {
  readonly target: string;
  /** Position of the last record, once it is stopped. */
  end: Lsn | null;
  /** When the current phase began. */
  phaseAt: number;
  /** When the server is fenced unless it is master again. The lease must last until then too. */
  until: number;
}

/** Whether the master has WAL from that position on. */
export interface MissingWal {
  readonly from: Lsn;
  readonly askedAt: number;
  /** Since when that WAL is known to be gone; null = the master has it. */
  readonly goneSince: number | null;
  /**
   * Like `goneSince`, but reset whenever the standby was busy: with restore_command, or with one long record.
   */
  readonly idleSince: number;
}

export type Standby = Extract<Role, { kind: 'standby' }>;

/** The role of a replica's worker while its server runs (roles/replica.ts). */
export interface ReplicaRole {
  readonly kind: 'replica';
  shown: 'streaming' | 'waiting' | 'diverged' | 'promoted';
  /** Since when the server has had nothing to replay and has not streamed. */
  stuckSince: number | null;
  loggedStuck: boolean;
  /** Since when its upstream has not followed the master. */
  unfitSince: number | null;
  avoidUpstreamUntil: number;
  /** The source that this worker last set, and when it left the one before. */
  pointedTo: string | null;
  leftAt: number;
  replayedTo: Lsn | null;
  wal: MissingWal | null;
}

export type Role =
  /** wasMaster: this worker held the lease until its server went away. */
  | {
      readonly kind: 'starting';
      readonly wasMaster?: boolean;
      /** This worker started it, as a standby. */
      readonly asStandby?: boolean;
      /** Why the server refuses this worker's sessions, as last logged. */
      refusal?: string;
    }
  /** `removed`: this worker has seen the server registered. Otherwise the worker may be misconfigured. */
  | { readonly kind: 'idle'; readonly removed?: true }
  | {
      readonly kind: 'standby';
      /** What this standby has reported of a master without its lease. */
      masterLapse?: { readonly master: string; readonly stays: boolean } | undefined;
      suspicion: Suspicion | null;
      /** Start no new suspicion before this time. */
      suspectAfter: number;
      /** Since when this server should stream from the master but does not. */
      detachedSince: number | null;
      /** The node needs a rejoin but waits, because too few voters would remain. */
      postponed: {
        readonly source: string;
        readonly since: number;
        /** When another node was last seen to rejoin first. */
        otherRejoinAt: number;
        isLogged: boolean;
      } | null;
      /** Since when it has followed a node whose promotion is unfinished and that is not writable. */
      deadEndSince: number | null;
      /** When this worker last pointed its server at no upstream. */
      leftAt: number;
      /** How far it has replayed, as last seen. */
      replayedTo: Lsn | null;
      /** Whether the master has the WAL that this standby needs; null = not asked yet. */
      wal: MissingWal | null;
      isDetachmentLogged: boolean;
      receiverEndedAt: number;
      /** When this worker last set the commit hold on its server. */
      heldAt: number;
      blocked: string | null;
    }
  | ReplicaRole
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
        /** In a switchover: shutting down; stopped and checking the target's WAL; restarting as master. */
        | 'stopping'
        | 'verifying'
        | 'resuming';
      retryAt: number;
      tries: number;
      /** The last start showed that the data directory is half rewound or half copied. */
      unfinished?: boolean;
      /** When the lack of a master to copy from was last logged. */
      noSourceLoggedAt?: number;
      /** The data directory must be marked as diverged (Observation.diverged). */
      readonly diverged?: boolean;
      handover?: HandoverStop;
      /** This worker or its guard has killed the running server, so no operator meant it to be down. */
      wasKilled?: boolean;
      /** `server-left-alone` has been logged. */
      loggedLeft?: boolean;
      /** Why a slow crash recovery goes on, as last logged. */
      keptBecause?: string | null;
      /** How long the fenced server stays down, if that is longer than usual. */
      restartPauseMs?: number;
      /** The trial logins of the master whose session has ended. They go on while the server refuses a new one. */
      readonly trials?: Trials | undefined;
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
  /** The link to the local server. It is always in `links`. */
  readonly own: Link;
  /** The newest cluster state seen on any voter, by (epoch, version). */
  registry: Registry | null;
  /** The cluster state that `links` was last matched with; undefined = none yet. */
  linksMatch: Registry | null | undefined;
  role: Role;
  /** A replica's search for the master (detection/master-search.ts); null = it reaches the master. */
  search: { readonly asked: string | null; readonly since: number; readonly round: number } | null;
  /** This worker won an election and has not started another, so its lease is a master's, not a claim's. */
  leads: boolean;
  /** Null unless the last poll of the local server showed a valid permit. */
  permit: OwnPermit | null;
  /** Clients find the master only while its worker holds the lease. */
  routingNeedsWorker: boolean;
  /** The voters that would be of no use in this node's election, by the trial logins and the readiness checks. */
  unfitVoters: readonly string[];
  /** The local server acknowledges nothing until this worker has won a majority. */
  isHarmless: boolean;
  /** `isHarmless` is true, and the worker tells the voters so (resignation.ts). */
  resigns: boolean;
  /** The hand-over that this node may give with a resignation. */
  handOver: string | undefined;
  /** One of two votes is a lease for this worker (lease/tie-break.ts). */
  hasTieBreak: boolean;
  /** When this standby's fencing_command must start and succeed, to replace that epoch's master (lease/fencing-window.ts). */
  fencingWindow: { readonly epoch: number; readonly startBy: number; readonly until: number } | null;
  /** A standby may rely on the `fencingWaitMs` from before a reload until then. */
  formerFencingWaitEndsAt: number;
  /** The cluster state last read from the local server. It is kept while the server is down. */
  lastLocalClusterState: Registry | null;
  /**
   * The local server's files may contain a commit hold, from this worker or its predecessor, whose reload was
   * lost. A single walsender may have read it all the same.
   */
  namesInDoubt: boolean;
  /**
   * This master's last synchronous_standby_names that satisfied every cluster state on which other nodes may
   * rely; null = take it from the next poll.
   */
  safeNames: string | null;
  /** The standby for which commits wait before it is in R (replication/awaited-standby.ts). */
  awaitedStandby: { readonly name: string; readonly until: number } | null;
  /**
   * A write of the cluster state, by this worker or its predecessor, may have committed without an answer
   * (links/local-cluster-state.ts).
   */
  clusterStateInDoubt: boolean;
  /** What detection/cut-off.ts knows. The maps are by name, and outlast the links, which a replica keeps only briefly. */
  readonly freshness: {
    /** When the local standby last got a master's WAL, or had all of it. */
    walAt: number;
    /** Its position at the last poll. */
    received: Lsn | null;
    /** When each server was last known to be no master. */
    readonly notMasterAt: Map<string, number>;
    /** When each voter was last known to support no master. */
    readonly unusedAt: Map<string, number>;
  };
  /** Epoch whose master this worker has itself seen writable. */
  seenMasterEpoch: number;
  seenMasterAt: number;
  /** The last indirect sign of life of the master: from a peer, a WAL receiver, or its session on a voter. */
  seenByPeerAt: number;
  /**
   * Since when this standby has had this primary_conninfo and an election's short retry interval without
   * streaming.
   */
  shortRetry: { readonly conninfo: string; readonly since: number } | null;
  /** Since when this standby's stream has waited at this position (replication/stalled-receiver.ts). */
  stall: { readonly position: string; readonly since: number } | null;
  /** How many stalled WAL receivers this worker has ended since its server last had all of the master's WAL. */
  endedReceivers: number;
  nextId: number;
  random: number;
  listening: { readonly voter: string | null; readonly conninfo: string | null };
  rejoinTries: number;
  /** This worker cannot read its server's files. It tries no further rejoin, because each takes the server's vote away. */
  isRejoinRefused: boolean;
  pausedAt: SeenPause | null;
  loggedPaused: boolean;
  /** The epoch in which an operator overruled the pause on this server because the master was gone. */
  overruledIn: number | null;
  handoverTrouble: string | null;
  /** The nodes that a proxy does not know or reach. No election reads these two. */
  avoidedTargets: readonly string[];
  cutOffTargets: readonly CutOffTarget[];
  /** Until when a first election waits for the replicas. Null until the local server has answered. */
  awaitsReplicasUntil: number | null;
  /** This worker paused the PgBouncers for that request and epoch, and has not seen them resumed. */
  poolsPaused: { readonly request: number; readonly epoch: number; readonly until: number } | null;
  /** This node handed over and gives the target time to become master. */
  yields: { readonly epoch: number; readonly target: string; readonly until: number } | null;
  /** Consecutive elections that ended with the loss of the local session. Each makes the next wait longer. */
  brokenElections: number;
  /**
   * For each reason that recurs during an outage: when it last occurred, when it was last logged, and how
   * often in a row.
   */
  readonly logged: Map<ReasonCode, { readonly at: number; readonly toldAt: number; readonly count: number }>;
  /** Since when the cluster has had only two nodes with quorum = survivor; 'logged' = the warning was logged. */
  twoNodesSince: number | 'logged' | null;
  /** Decisions not yet written to the events table. */
  readonly journal: ReasonRecord[];
  reportedState: string;
  /** Send no report before this time. */
  reportAfter: number;
  /** The operator's failover request: when it was last read, and since when it has been unchanged. */
  failoverRequest: { readonly acceptLoss: boolean; readonly heardAt: number; readonly since: number } | null;
  failoverRequestAskedAt: number;
  /** Since this time the worker has never stalled for longer than lease_ttl. */
  awakeSince: number;
  /**
   * A master has been seen since the failover request accepted a loss, so that acceptance no longer counts.
   */
  isLossOutdated: boolean;
  /** The local server's WAL position, and when it was first seen there. */
  walProgress: { readonly position: Lsn; readonly at: number } | null;
  /** When this master last renewed a majority of its votes, and its last report (lease/late-renewal.ts). */
  readonly renewals: { majorityAt: number | null; reportedAt: number; comfortableMs: number };
  /** The last step that was no reason to rest (links/rest.ts). */
  disturbedAt: number;
  /** When a glance last showed a change on any server (links/rest.ts). */
  changedAt: number;
  /** The earliest deadline of the last decisions. */
  decideAt: number;
  /** When the next step is due, and the recent delays of steps (links/starvation.ts). */
  readonly delays: { wakeAt: number; lastAt: number; sumMs: number };
  /**
   * The factor on the timeouts of an election, since when this worker has been slow and without a master, and the first
   * and last of the recent late answers (links/patience.ts).
   */
  readonly patience: { factor: number; since: number; lateSince: number; lateAt: number };
  /** The faults that this master was seen without in that epoch. They outlast a new session on its server. */
  hasWorked: { readonly epoch: number; readonly kinds: Set<FaultKind> } | null;
  /** When an election after that epoch first found a WAL receiver waiting for its login. */
  slowLogin: { readonly epoch: number; readonly since: number } | null;
  diskStallLoggedAt: number;
  /** The epoch whose master was seen to lack WAL of its own (election/lost-wal.ts). */
  masterLostWalIn: number | null;
  /** The end of the master's WAL at its last poll; null = unknown or outdated (election/failover-lag.ts). */
  masterPosition: { readonly promotionId: string | null; readonly lsn: Lsn; readonly at: number } | null;
  /** max_failover_lag has stopped this node's last election. `bytes` is null if the lag is unknown. */
  blockingLag: { readonly bytes: number | null } | null;
  /** When this worker learned that the local data are stale; null = they are current (I36). */
  staleSince: number | null;
  /** fencing_command is running, for this election or an earlier one. */
  fencingRuns: boolean;
  /** For one forced election: the cluster state without the voters that the operator gave up; null = none. */
  forced: { readonly before: Registry; readonly forced: Registry } | null;
}

/** An answer together with its command, as `ingest` passes it to the role. */
export interface Arrived {
  readonly voter: string;
  readonly command: Command;
  readonly sentAt: number;
  readonly answer: Answer;
}
