/** The shape of `pgkeeper status --json`: part of the contract with users, so nothing is renamed or left out. */
import type { SyncMode } from './cluster-poll.js';
import type { SyncSet } from './sync-set.js';

export interface NodeStatus {
  readonly name: string;
  readonly role: 'master' | 'standby' | 'witness';
  readonly state: string;
  readonly reachable: boolean;
  readonly is_nextmaster: boolean;
  /** A member of the present synchronous set. */
  readonly is_sync: boolean;
  readonly timeline: number | null;
  readonly lsn: string | null;
  readonly lag_bytes: number | null;
  /** When its worker entered that state, as far as the master knows. */
  readonly since: string | null;
  /** Whose worker holds this server's vote. */
  readonly lease: string | null;
  /** Of a standby: when it last had a message or a transaction of its master, as far as it can tell now. */
  readonly heard_of_master: string | null;
  /** Is a worker seen beside this server? */
  readonly worker: boolean;
  /** What its worker reports about the disks of the data directory and pg_wal; null = no trouble. */
  readonly disk: 'stalled' | 'full' | null;
  /** Why it could not be reached. */
  readonly error: string | null;
}

export interface ClusterStatus {
  readonly epoch: number;
  readonly master: string | null;
  readonly sync: SyncMode;
  /** `on` with fewer needed than wished: standbys are away, or not enough are named. */
  readonly sync_set: SyncSet;
  /** Nobody is promoted or fenced by itself; ending: resume was asked for. */
  readonly pause: 'on' | 'ending' | null;
  readonly quorum: { readonly voters: number; readonly needed: number; readonly held: number };
  readonly nodes: readonly NodeStatus[];
  readonly warnings: readonly string[];
}
