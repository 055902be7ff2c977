/** The master's state, including work in progress: a change of the synchronous set, or a switchover. */

import type { Lsn } from '../formats/lsn.js';
import type { RequestState, SyncState } from './effects.js';
import type { PermittedSender } from './permit.js';
import type { Observation, Registry, ReplicationRow, Voter } from './types.js';

export interface Master {
  readonly kind: 'master';
  /** The commit hold was proven after the master got stuck, so this server acknowledges nothing. */
  holdProven: boolean;
  readonly since: number;
  /** The node to substitute where synchronous_standby_names lists this node itself; null = none. */
  oldMaster: string | null;
  handover: Handover | null;
  /** after_command is running. It may redirect clients to this server. */
  commandRuns: boolean;
  /** When the lease lapsed while this server kept running, in a pause or with a permit. */
  lapsedAt: number | null;
  /** The permit keeps it running, and not a pause. */
  usesPermit: boolean;
  change: SyncChange | null;
  /** When a change of the synchronous set last began to hold commits that went on before. Only for the view. */
  changeHeldAt: number;
  /** When this master of two nodes saw that a voter is to come or go (lease/fencing-window.ts). */
  pairChangedAt: number | null;
  /** Start no change of the synchronous set before this time. */
  changeAfter: number;
  /**
   * The inputs of the last turn that found nothing to change in the synchronous set. While they stay the same,
   * the set is not planned again.
   */
  unchangedInputs: {
    readonly observation: Observation;
    readonly registry: Registry;
    readonly desiredSync: DesiredSync;
  } | null;
  /** The version of the cluster state that is known to be on a majority. */
  establishedVersion: number;
  /** A standby that has flushed up to here has that version. */
  establishedLsn: Lsn;
  /** The voters of that version, as text; '' = none yet. */
  establishedVoters: string;
  /** The version that the election has established, and the synchronous_standby_names that it has set for it. */
  elected: { readonly version: number; readonly names: string } | null;
  /** A newer version on the local server that has not reached a majority yet. */
  pending: PendingRow | null;
  /** synchronous_standby_names in the configuration files when last read; undefined = not read yet. */
  desiredSyncInFile: string | null | undefined;
  /** The k that the zones asked for at that time. auto_sync derives its value from it. */
  neededByZones: number;
  /** The desired configuration in force, as text; null = not known yet. */
  desiredSyncText: string | null;
  /** An operator has set it by ALTER SYSTEM under this worker, so ALTER SYSTEM RESET takes it back. */
  isDesiredSyncAltered: boolean;
  /** auto_sync had no value at the last read of the files. */
  lackedAutoSync: boolean;
  /** The files had no list at that read, and left it to auto_sync. */
  isLeftToAutoSync: boolean;
  /** auto_sync is not set, and counts as on: `desiredSyncText` is its list, and follows the voters and the zones. */
  hasDefaultList: boolean;
  /** The `storedVersion` of that read; null = an ALTER SYSTEM has come since. */
  storedSyncVersion: string | null;
  /**
   * The synchronous_standby_names that this worker last set, or saw replace it; null = the user's setting has
   * not been overridden so far.
   */
  appliedNames: string | null;
  /**
   * The configuration files have no error. With one, no setting takes effect and the server cannot restart.
   */
  filesWork: boolean;
  /** When the read that set `filesWork` was sent. */
  filesCheckedAt: number;
  refusedDesiredSync: string | null;
  /** Since when the desired configuration lists only unregistered standbys, and too few of them stream. */
  unservedSince: number | null;
  /** The registered nodes in the desired configuration, in its order. */
  desiredMembers: readonly string[];
  /** Last time each node was seen streaming from us, and how far it had flushed then. */
  readonly streamingAt: Map<string, number>;
  readonly flushedTo: Map<string, Lsn>;
  /** The last version of the cluster state under which a standby counted as streaming. */
  lastStreamedVersion: number | null;
  /** The WAL senders that use a node's name or slot, by pid, and when the poll that listed them was sent. */
  senders: ReadonlyMap<number, Sender>;
  sendersAt: number;
  /** The last verified sender of each node whose name is not disputed. It may have ended. */
  readonly verifiedSenders: Map<string, PermittedSender>;
  /** The nodes in whose name another server confirms WAL (replication/foreign-senders.ts). */
  readonly disputed: Set<string>;
  /** The standbys that are far behind, or were until less than T ago (replication/lagging-members.ts). */
  readonly lagging: Map<string, Lagging>;
  /**
   * Since when each non-streaming node has been waiting for a rewind or copy, as far as this master knows.
   */
  readonly leavingSince: Map<string, number>;
  desiredSyncReadAt: number;
  flagsSent: string;
  /** The node that would be promoted now. Undefined until the first diagnosis. */
  nextMaster: string | null | undefined;
  probedAt: number;
  /** When the local postmaster last made progress. */
  ownAliveAt: number;
  /** The trial logins (own-server/logins.ts). */
  readonly logins: {
    sentAt: number;
    /** When the first was sent since a backend last answered one. */
    waitingSince: number | null;
    /** The same since any answer. */
    unansweredSince?: number | undefined;
    areSlow: boolean;
    /** Why the server could start no backend for the last one. */
    resourceError?: string | undefined;
  };
  isOverloaded: boolean;
  readonly usability: Usability;
  /** When the lease was due to expire, as computed while it was last held. */
  leaseUntil: number;
  async: boolean;
  /** What was last logged about strict mode; null = nothing is wrong. */
  strictProblem: 'commits-wait' | 'strict-without-sync' | null;
  /** The same for zones (replication/zone-mode.ts). */
  zoneProblem: 'one-zone' | 'zone-wait' | null;
  fenceCleared: boolean;
  /**
   * The version of the paused cluster state with which this node became master; null = there was no pause.
   */
  readonly beganPausedAt: number | null;
  resolved: {
    readonly text: string;
    readonly nodes: readonly Voter[];
    readonly desiredSync: DesiredSync | DesiredSyncProblem;
  } | null;
}

export interface Sender {
  readonly node: string;
  /** Its row of pg_stat_replication in the last poll. */
  entry: ReplicationRow;
  /** When the first poll that showed it arrived. */
  readonly listedAt: number;
  /** It has confirmed more WAL at some time after this one. */
  confirmedAfter: number;
  /** A position that it confirmed between the two times, and that the node's server has yet to show. */
  unchecked: { readonly lsn: Lsn; readonly after: number; readonly before: number } | null;
  /** The session on the node whose polls the next three fields come from (`Link.attempt`). */
  checkedIn: number | null;
  /** When the node's server first showed no WAL receiver. */
  deniedAt: number | null;
  /**
   * The election saw the node stream from here before this sender was listed. So no later poll of the local server has to
   * show that the node has not just connected beside a copy.
   */
  isRepointed: boolean;
  /** At its last poll the node had a WAL receiver, and all that this sender had confirmed. */
  isVerified: boolean;
  /** It does not lead to the node's WAL receiver. It leads to another server, or its connection is dead. */
  isForeign: boolean;
  endedAt: number;
}

export interface Lagging {
  /** The standby has been far behind for T. */
  isBehind: boolean;
  /** Since when every poll has contradicted `isBehind`; null = the last poll agreed. */
  contradictedSince: number | null;
}

/** Tracks a cluster state that may not be relied on yet (replication/confirmation.ts). */
export interface Confirmation {
  /** When it was first seen on a majority; null = not yet. */
  flushedAt: number | null;
}

interface PendingRow extends Confirmation {
  readonly version: number;
  readonly lsn: Lsn;
  readonly since: number;
}

/** A change of the synchronous set under way. */
export interface SyncChange extends Confirmation {
  readonly target: SyncState;
  readonly path: 'registry-first' | 'under-hold';
  phase: 'hold' | 'await-fencing' | 'prove' | 'flush' | 'write' | 'establish' | 'apply';
  since: number;
  lsn: Lsn | null;
  sent: boolean;
  /** Why the last attempt to prove the commit hold failed. */
  unproven: string;
}

/** A switchover under way, on the master's side, until its server is stopped. */
export interface Handover {
  readonly request: number;
  /** The worker chooses it if the request names no node. */
  target: string | null;
  phase:
    | 'check'
    | 'losses'
    | 'accept'
    | 'warm'
    | 'checkpoint'
    | 'pause'
    | 'mark'
    | 'reach'
    | 'resume'
    | 'tell';
  since: number;
  sent: boolean;
  /** How many checkpoints this switchover has run. */
  checkpoints: number;
  /** Nodes that were sent resume-replay. */
  readonly helped: Set<string>;
  /** End of the WAL that records 'handing-over'. The target must have it before this server stops. */
  lsn: Lsn | null;
  /** What to write to the request if the switchover ends on this node. */
  outcome: { readonly state: RequestState; readonly reason: string } | null;
}

/** The user's desired synchronous configuration, resolved for one master. */
export interface DesiredSync {
  readonly kind: 'desired-sync';
  readonly text: string;
  readonly method: 'priority' | 'quorum';
  /** 0 = sync off. */
  readonly needed: number;
  /** The registered nodes that it lists, in its order, without the master itself. */
  readonly members: readonly string[];
}

export type DesiredSyncProblem = { readonly kind: 'refused'; readonly why: string };

/** The cluster state in which this worker first saw the current pause. */
export interface SeenPause {
  readonly epoch: number;
  readonly version: number;
  /** The pause has reached a majority. */
  established: boolean;
  /** When this node was last master with a lease during this pause. */
  ledAt?: number;
  /** When this worker sent a write that may let other nodes stand for election. */
  readonly doubtedAt?: number;
}

export type FaultKind = 'sessions' | 'gate';

/** What makes the master's server useless to its clients. */
export interface Fault {
  readonly kind: FaultKind;
  /** Continues "the local PostgreSQL server". */
  readonly text: string;
  /** When the fault was first seen, and when last. It was seen every time in between. */
  readonly since: number;
  readonly seenAt: number;
}

/** The state of own-server/unusable-master.ts. */
export interface Usability {
  readonly faults: Map<FaultKind, Fault>;
  /** The faults that this master was seen without. */
  readonly hasWorked: Set<FaultKind>;
  /** Since when each standby has passed every probe. Standbys are probed only during a fault. */
  readonly passesSince: Map<string, number>;
  probedAt: number;
  loggedAt: number;
}

/** What shows whether a master's server still serves new sessions. */
export type Trials = Pick<Master, 'logins' | 'usability' | 'isOverloaded'>;
