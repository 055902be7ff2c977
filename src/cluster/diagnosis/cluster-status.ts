/** The shape of `pgkeeper status --json`. Users rely on it: never rename or remove a key. */
import type { GateState } from '../../core/model/types.js';
import type { HostCondition } from '../../postgres/reports/host-notices.js';
import type { SyncMode } from '../polls/cluster-poll.js';
import type { SyncSet } from '../polls/sync-set.js';

export interface NodeStatus {
  readonly name: string;
  /** Host and port from the registered conninfo. Null if the conninfo names no host. */
  readonly address: string | null;
  /** Where standbys replicate from this node. Null if they use `address`. */
  readonly replication_host: string | null;
  readonly zone: string | null;
  readonly role: 'master' | 'standby' | 'witness';
  readonly state: string;
  readonly reachable: boolean;
  /** The column of node_info. `would_promote` also accounts for WAL positions and obstacles. */
  readonly is_nextmaster: boolean;
  /** True for a member of the current synchronous set, unless its WAL differs. */
  readonly is_sync: boolean;
  /** sync_state in the master's pg_stat_replication. Null if the master does not list the node. */
  readonly sync_state: string | null;
  readonly timeline: number | null;
  readonly lsn: string | null;
  readonly lag_bytes: number | null;
  /** When its worker entered that state, as far as the master knows. */
  readonly since: string | null;
  /** The node whose worker holds this server's vote. */
  readonly lease: string | null;
  /** A standby's last known contact with its master: the last message or replayed transaction. */
  readonly heard_of_master: string | null;
  /** True if a worker runs for this server. */
  readonly worker: boolean;
  /** The node has WAL that the master lacks, so it must not stream. */
  readonly wal_differs: boolean;
  /** The worker's report on the disks of the data directory and pg_wal. Null if they are fine. */
  readonly disk: 'stalled' | 'full' | null;
  /** The worker's report on the server's program and systemd unit. Empty if they are fine. */
  readonly host_conditions: readonly HostCondition[];
  /** The commit gate. Null without the module, for a witness and for an unreachable node. */
  readonly gate: GateState | null;
  /** The settings whose new values need a restart. Null for a witness and for an unreachable node. */
  readonly pending_restart: readonly string[] | null;
  /** Why the server is unreachable. */
  readonly error: string | null;
}

export interface ReplicaStatus
  extends Pick<
    NodeStatus,
    'name' | 'address' | 'state' | 'reachable' | 'worker' | 'timeline' | 'lsn' | 'pending_restart' | 'error'
  > {
  /** `promoted` if the server is not in recovery. */
  readonly role: 'replica' | 'promoted';
  /** The registered upstream. Null for the master. */
  readonly upstream: string | null;
  /** The server from which it streams now. */
  readonly streams_from: string | null;
  /** The master's WAL that it has not replayed. Null unless both answer. */
  readonly lag_bytes: number | null;
  /** The master's WAL that it has not received. A delay does not count here. */
  readonly receive_lag_bytes: number | null;
  /** recovery_min_apply_delay. Null if the server does not answer. */
  readonly delay_ms: number | null;
}

export interface ClusterStatus {
  /** pg_keeper.cluster_name of the master, or else of the first node that has one. */
  readonly cluster_name: string | null;
  readonly epoch: number;
  readonly master: string | null;
  /** The node whose server answered this command. */
  readonly asked: string | null;
  /** As in `pgkeeper explain`: the node that a failover would promote now. */
  readonly would_promote: string | null;
  readonly sync: SyncMode;
  /** pg_keeper.sync_mode of the master, or else of the first node that answers. */
  readonly sync_mode: 'auto' | 'strict';
  /** pg_keeper.zone_mode, likewise. */
  readonly zone_mode: 'auto' | 'strict';
  /** Whether the synchronous set puts every commit into two zones. Null unless a node has a zone. */
  readonly commits_in_two_zones: boolean | null;
  /** With sync `on`, `needed` is below `wished` if standbys are down or too few are listed. */
  readonly sync_set: SyncSet;
  /** During a pause no node is promoted or fenced automatically. 'ending': resume was requested. */
  readonly pause: 'on' | 'ending' | null;
  readonly quorum: { readonly voters: number; readonly needed: number; readonly held: number };
  /** Only while the master goes on without its lease. `grace_left_ms` is null if no node could take over, or with `overloaded`. */
  readonly without_lease?: {
    readonly for_ms: number;
    readonly grace_left_ms: number | null;
    readonly overloaded?: true;
  };
  readonly nodes: readonly NodeStatus[];
  readonly replicas: readonly ReplicaStatus[];
  readonly warnings: readonly string[];
}
