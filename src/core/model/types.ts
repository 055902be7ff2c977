/**
 * The basic types of the core: voters, the cluster state, and the observation that a poll returns. Apart from
 * small derived values there is no behaviour here.
 */

import type { Lsn } from '../formats/lsn.js';
import type { PermitState } from './permit.js';

/** A node (a server with a worker), or a witness (a server that has none of the data and only votes). */
export interface Voter {
  readonly name: string;
  readonly kind: 'node' | 'witness';
  readonly conninfo: string;
  /** Database in which this voter's advisory lock lives. Advisory locks are per database. */
  readonly database: string;
  readonly seqno: number;
  /** For a node: the host at which it serves WAL, if not that of `conninfo` (replication-host.ts). */
  readonly replicationHost?: string;
  readonly formerReplicationHost?: string;
  /** For a witness: the server that was added. The vote of any other server in its place is void. */
  readonly identity?: WitnessIdentity;
  /** The voters that can be lost together have the same zone (zones.ts). */
  readonly zone?: string;
  /** For a node in maintenance: it is no candidate, and its worker leaves its server alone. */
  readonly maintenance?: boolean;
  /** For a node: the priority that an operator set. It overrides the node's own setting. */
  readonly priority?: number;
  /** Set on every registered node while the cluster is paused. */
  readonly pause?: 'on' | 'ending';
  /** Set on the registered master: the request that it has to carry out. */
  readonly request?: OpenRequest;
  /** Set on the first registered node: the replicas of the cluster (replicas.ts). */
  readonly replicas?: readonly Replica[];
}

/** A row of pgkeeper.replica_info. */
export interface Replica {
  readonly name: string;
  readonly conninfo: string;
  /** The node or replica to stream from; null = the master. */
  readonly upstream: string | null;
  readonly seqno: number;
}

/** A row of pgkeeper.requests that is not finished. */
export interface OpenRequest {
  readonly id: number;
  readonly kind: 'switchover' | 'failover';
  readonly target: string | null;
  readonly state: 'asked' | 'running' | 'handing-over';
  /** The epoch in which the request was made or accepted. */
  readonly epoch: number;
  /** The target must not be a `CutOffTarget`. A forced request lacks this, and so does one from SQL objects before 0.9.0. */
  readonly checksProxies?: true;
  /** No rows of unlogged tables and no slots may be lost. Missing if the operator accepts that, and before 0.10.0. */
  readonly checksLosses?: true;
}

/** A standby that a running proxy does not reach. */
export interface CutOffTarget {
  readonly name: string;
  readonly why: string;
}

/**
 * Distinguishes a witness from a server in its place: another server, a promoted copy, a restored snapshot.
 */
export interface WitnessIdentity {
  /** New for each add_witness. It is the key of the row on the witness, so older rows are never read. */
  readonly token: string;
  readonly systemIdentifier: string;
  readonly timeline: number;
  /** The server's address as the server itself sees it; '' = a local socket. */
  readonly address: string;
}

/** Distinguishes two timelines that have the same number. */
export interface Promotion {
  readonly timeline: number;
  readonly id: string;
  /**
   * The epoch of its election. Unknown for a timeline that a master kept, and for those of older releases.
   */
  readonly epoch?: number;
  /** Set from `take-over --drill` on: the system identifier, which such a cluster state stores only here. */
  readonly drill?: string;
}

/** The cluster state: the one row of `pgkeeper.cluster_state`. */
export interface Registry {
  readonly epoch: number;
  readonly version: number;
  /** The id of the last promotion in this history. Every promotion gets a new one. */
  readonly promotionId: string | null;
  /** The promotion behind each timeline of this history, oldest first. */
  readonly promotions: readonly Promotion[];
  readonly systemIdentifier: string;
  readonly master: string | null;
  /** The user's synchronous_standby_names. */
  readonly syncWish: string;
  /** R: acknowledged commits are on `syncNeeded` of these. */
  readonly syncMembers: readonly string[];
  /** k. The cluster is degraded if this is 0 while `syncWished` > 0. */
  readonly syncNeeded: number;
  /** The k of the desired configuration; 0 = synchronous replication is not configured. */
  readonly syncWished: number;
  /** Voters in force; changed one at a time by the master's worker. */
  readonly voters: readonly Voter[];
  /** The registered nodes and witnesses. add_node and del_node change this list, and `voters` follows. */
  readonly nodes: readonly Voter[];
}

/** True for the separate cluster of `take-over --drill`. Its epoch is higher, but it replaces nobody. */
export function isDrill(registry: Registry | null): boolean {
  return registry?.promotions.at(-1)?.drill !== undefined;
}

/** Sync is configured, but the master commits without a standby. */
export function isDegraded({ syncWished, syncNeeded }: Registry): boolean {
  return syncWished > 0 && syncNeeded === 0;
}

/** (epoch, version) order: greater is newer. */
export function compareRegistry(a: Registry, b: Registry): number {
  return a.epoch - b.epoch || a.version - b.version;
}

/** A WAL receiver that has logged in to its source. */
export interface WalReceiver {
  readonly status: string;
  readonly host: string | null;
  readonly port: number | null;
  readonly lastMessageAgeMs: number | null;
  /** The process waits for the network, and not for its disk. */
  readonly isIdle?: boolean;
}

/**
 * False also for a receiver that has logged in and is still `connecting`, as while its source lacks the WAL
 * that it asks for. Such a receiver can begin to stream at any time, so this does not show that a node has stopped.
 */
export function hasStream({ walReceiver }: Pick<Observation, 'walReceiver'>): boolean {
  return walReceiver !== null && walReceiver.status !== 'connecting';
}

/** One row of pg_stat_replication. */
export interface ReplicationRow {
  readonly name: string;
  readonly state: string;
  readonly sentLsn: Lsn | null;
  readonly writeLsn?: Lsn | null;
  readonly flushLsn: Lsn | null;
  readonly replayLsn: Lsn | null;
  readonly priority: number;
  readonly pid?: number;
  /** The client's address and port, as this server sees them; null = a local socket. */
  readonly address?: string | null;
  /** The replication slot that the sender holds. */
  readonly slot?: string | null;
  /** The process waits for the network or for new WAL, and not for its disk. */
  readonly isIdle?: boolean;
}

/**
 * Whether a standby really streams this server's history. One with WAL beyond the fork point shows as
 * streaming for a moment on each attempt, and reports its own end of WAL as flushed. It can be recognised
 * because that is more than it was sent.
 */
export function isOnThisHistory({ state, sentLsn, flushLsn }: ReplicationRow): boolean {
  return state === 'streaming' && sentLsn !== null && (flushLsn === null || sentLsn >= flushLsn);
}

/** Whether that standby has flushed this server's history at least up to `lsn`. */
export function hasFlushed(row: ReplicationRow, lsn: Lsn): boolean {
  return isOnThisHistory(row) && row.flushLsn !== null && row.flushLsn >= lsn;
}

/** Worker states that show that its server is no master: it is dead, or can start only as a standby. */
export const fencedStates: readonly string[] = ['fenced', 'rejoining'];

export interface WorkerTrace {
  readonly name: string;
  /** Of its session. */
  readonly pid?: number;
  readonly silentMs: number;
  /** The worker shows one of the `fencedStates`. A witness does not report this. */
  readonly fenced: boolean;
  /** The worker is rewinding or copying its server. */
  readonly rejoining?: boolean;
}

/** 'unarmed': no other node can replace this server, or no worker has run yet. 'off': pg_keeper.gate = off. */
export type GateState = 'open' | 'closed' | 'unarmed' | 'off';

/** The result of one poll of a server: one statement, one snapshot. */
export interface Observation {
  readonly systemIdentifier: string;
  /** pg_keeper.node_name of that server, when set. */
  readonly nodeName: string | null;
  readonly inRecovery: boolean;
  /** Newest timeline of which this server holds WAL. */
  readonly timeline: number;
  /** Master: flushed position. Standby: greatest(receive, replay). */
  readonly received: Lsn;
  /** Master: the insert position. */
  readonly inserted?: Lsn;
  /**
   * Standby: the replayed position. In a worker's poll it equals `received` if only a partial record is known to be
   * left. Master: same as `received`.
   */
  readonly replayed: Lsn;
  /** The standby has read its local WAL to the end since it started. Until then `received` may be too low. */
  readonly readToEnd: boolean;
  readonly replayPaused: boolean;
  /** The standby has replayed all available WAL, including the archive's, and waits for more. */
  readonly waitsForWal: boolean;
  /** The standby's replay is blocked by a pause, an apply delay or a recovery conflict. */
  readonly replayHeldUp: boolean;
  /** recovery_min_apply_delay is set. */
  readonly isDelayed?: boolean;
  /** The server's wal_sender_shutdown_timeout, if it has one. */
  readonly senderTimeout?: string;
  /** Only read_archive = off keeps it from an archive. */
  readonly isArchiveGuarded?: boolean;
  /** restore_command is set and not guarded: as a standby it takes WAL from an archive, too. */
  readonly readsArchive: boolean;
  readonly walReceiver: WalReceiver | null;
  /** A WAL receiver has been waiting for the address of its source, or for that server. */
  readonly receiverAwaits?: 'lookup' | 'login' | undefined;
  readonly primaryConninfo: string;
  /** The server's libpq has that keyword. */
  readonly knowsRequireAuth?: boolean;
  /** primary_slot_name; '' = none. */
  readonly slotName?: string;
  /**
   * The highest epoch for which this voter took part in an election; 0 = none. A node keeps it in
   * primary_conninfo, and a witness in its row.
   */
  readonly ballot: number;
  /** For a witness: its own address, which is part of its identity. */
  readonly address: string;
  /** synchronous_standby_names in effect in a backend. */
  readonly names: string;
  /** No file sets synchronous_standby_names, although sync is configured. Only a master shows this. */
  readonly areNamesUnset?: boolean;
  /** Set by the worker when the server may only come back as a standby that follows nobody. */
  readonly fenced: boolean;
  /** Fenced because it was restored from a backup and has written WAL of its own since. Only a fresh copy helps. */
  readonly diverged?: boolean;
  /** Its worker reports that it has begun a rewind or copy, and has not caught up since (I36). */
  readonly isStale?: boolean;
  /** For a server that was promoted by hand: where it left the last timeline of its cluster state. */
  readonly forkedAt?: Lsn | undefined;
  /** The server's start time by its own clock, in ms since 1970. It identifies one run of the server. */
  readonly startedAt: number;
  /** Age of this server's shared memory (checkpointer start), ms: locks older than that do not exist. */
  readonly birthAgeMs: number;
  readonly priority: number;
  /** The lease_ttl of that server's worker; missing if no worker shows it. */
  readonly leaseTtlMs?: number | undefined;
  /** The `fencingWaitMs` that this worker shows. */
  readonly fencingWaitMs?: number | undefined;
  readonly replication: readonly ReplicationRow[];
  /** When the oldest statement began whose commit waits for a standby, if that was seconds ago. Only for reports. */
  readonly oldestCommit?: string;
  /** This cluster's workers that have a session on that server, and how long each has been silent. */
  readonly workers: readonly WorkerTrace[];
  /** The nodes whose workers report there that root is stopping their server, or has stopped it. */
  readonly stopping?: readonly string[];
  /** The cluster state as that server has replayed it. For a witness: the one last written to it. */
  readonly registry: Registry | null;
  /** The cluster state could not be read. `registry` is what this worker last read from that server. */
  readonly isRemembered?: true;
  /** An operator's session on that server overrules the pause, because no master is there to end it. */
  readonly overruled: boolean;
  /** Names of the physical replication slots that are usable for streaming. */
  readonly slots?: readonly string[];
  /** The commit gate; missing if the module is not loaded. `run` changes whenever shared memory is created. */
  readonly gate?:
    | { readonly state: GateState; readonly run: string; readonly permit?: PermitState | undefined }
    | undefined;
  /** wal_retrieve_retry_interval comes from the keeper's override. */
  readonly retryOverride: boolean;
}

/**
 * Whether the master has the WAL that a standby has replayed.
 *
 * - same: no difference shows. That includes WAL that one of them no longer has.
 * - failed: a server could not be read.
 * - restored: the master left recovery at a position from which the standby has other WAL.
 * - cold-copy: they differ from a clean shutdown on. Either of them may be the copy.
 * - differs: they differ, and the standby may have run on its own.
 * - overwritten: the standby has replayed other WAL, and has since received the master's in its place.
 */
export type WalVerdict = 'same' | 'failed' | 'restored' | 'cold-copy' | 'differs' | 'overwritten';

/** Who may be master of two nodes alone: the one with the tie-break, neither, or whichever loses sight of the other. */
export const quorums = ['auto', 'strict', 'survivor'] as const;
export type Quorum = (typeof quorums)[number];

/** Settings the decisions depend on; all durations in ms. */
export interface CoreSettings {
  readonly name: string;
  readonly keepaliveTimeMs: number;
  readonly keepaliveCount: number;
  readonly leaseTtlMs: number;
  readonly fastFailover: boolean;
  /** If the files do not set synchronous_standby_names, it follows the voters (sync-plan.ts). Missing = not set. */
  readonly autoSync?: boolean | undefined;
  /** strict: a master without a synchronous standby makes commits wait (replication/strict-mode.ts). */
  readonly syncMode?: 'auto' | 'strict' | undefined;
  /** strict: commits wait until they are in two zones (replication/strict-mode.ts). */
  readonly zoneMode?: 'auto' | 'strict' | undefined;
  /** registered: primary_conninfo verifies the master as its registered conninfo does. */
  readonly replicationTls?: 'manual' | 'registered';
  /** With sync off, the most WAL that a node may lack to be promoted automatically; missing = no limit. */
  readonly maxFailoverLagBytes?: number | undefined;
  readonly quorum: Quorum;
  readonly priority: number;
  readonly startupGraceMs: number;
  /** How long a master may go on without its lease; 0 or missing = it gets no permit (lease/permit.ts). */
  readonly workerGraceMs?: number | undefined;
  /** How long such a master may lack confirmations; at least T. */
  readonly holdTimeMs?: number | undefined;
  /** How long a clean shutdown of the master may take. */
  readonly shutdownTimeoutMs: number;
  readonly fencingCommand: boolean;
  /** How long the master of two nodes waits for the standby's fencing_command; missing = not at all. */
  readonly fencingWaitMs?: number | undefined;
  /** How long a PAUSE of the PgBouncers may take; 0 = none is named. */
  readonly poolPauseMs: number;
  /** The longest warming of a switchover's target; 0 or missing = none. */
  readonly warmMs?: number | undefined;
  /** Seed of the worker's random pauses. */
  readonly seed: number;
}

export function isStrict(settings: CoreSettings): boolean {
  return settings.syncMode === 'strict';
}

/** T: the failover time users configured. */
export function failoverTimeMs(settings: CoreSettings): number {
  return settings.keepaliveTimeMs * settings.keepaliveCount;
}

/** Deadline of one poll. Half an interval, so that the last of `count` polls can fail exactly at T; 0.1 to 1 s. */
export function pollTimeoutMs(settings: CoreSettings): number {
  return Math.min(1000, Math.max(100, settings.keepaliveTimeMs / 2));
}

/** How many poll deadlines a probe on a new connection gets. */
export const startupPolls = 3;

/**
 * How long a server that has accepted a connection may take to open the session. Reconnecting to an overloaded
 * server adds load: N x N sessions that time out and reopen can keep slow machines busy forever.
 */
export function loginTimeoutMs(settings: CoreSettings): number {
  return Math.max(startupPolls * pollTimeoutMs(settings), Math.min(5000, failoverTimeMs(settings)));
}

/** Safety margin between the holder's idea of a lease and the voter's: 5 %, at least 20 ms. */
export function leaseMarginMs(settings: Pick<CoreSettings, 'leaseTtlMs'>): number {
  return Math.max(20, settings.leaseTtlMs * 0.05);
}

/** The commit hold: a synchronous_standby_names that matches no standby, so commits wait and reads go on. */
export const holdNames = 'pgkeeper_hold';

/** Why a session or a connection attempt failed, as far as decisions care. */
export type LinkFailure =
  | 'refused'
  | 'cut'
  | 'timeout'
  | 'unreachable'
  | 'planned-stop'
  | 'starting-up'
  | 'shutting-down'
  | 'speaks'
  | 'foreign'
  | 'closed';

/** Whether that failure shows that PostgreSQL is running on the other side. */
export function isSignOfLife(failure: LinkFailure): boolean {
  return failure === 'speaks' || failure === 'starting-up' || failure === 'shutting-down';
}

/** Whether the server is shutting down. Each connection attempt starts a process that delays the shutdown. */
export function isStopping(failure: LinkFailure | null): boolean {
  return failure === 'planned-stop' || failure === 'shutting-down';
}
