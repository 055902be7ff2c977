/**
 * Kysely's types for the tables and views of the schema `pgkeeper`, with the columns of extension/sql. pg
 * returns bigints as strings. The names have no schema, so use `withSchema('pgkeeper')`.
 */
import type { ColumnType, Generated } from 'kysely';
import type { OpenRequest, Promotion, Replica, WitnessIdentity } from '../../core/model/types.js';

/** bigint: read as text, written as either. */
type BigintColumn = ColumnType<string, string | number | bigint | undefined, string | number | bigint>;

/** timestamptz with a default. */
type TimeColumn = ColumnType<Date, Date | string | undefined, Date | string>;

/** jsonb. pg parses it on reading. Write it as text, or pg turns an array into a PostgreSQL array. */
type JsonColumn<Read> = ColumnType<Read, string | undefined, string>;

/** interval, as pg returns it. Fields that are 0 may be missing. */
export interface Interval {
  readonly days?: number;
  readonly hours?: number;
  readonly minutes?: number;
  readonly seconds?: number;
  readonly milliseconds?: number;
  toPostgres(): string;
}

/** An element of `cluster_state.voters` and `.nodes`. */
export interface VoterElement {
  readonly name: string;
  readonly kind: 'node' | 'witness';
  /** May hold a password. */
  readonly conninfo: string;
  /** Database in which this voter's advisory lock lives. */
  readonly database: string;
  readonly seqno: number;
  /** Only a witness has this. */
  readonly identity?: WitnessIdentity;
  /** Only a node has this and the following fields, and only if an operator has set them. */
  readonly maintenance?: boolean;
  readonly priority?: number;
  readonly pause?: 'on' | 'ending';
  readonly request?: OpenRequest;
  readonly replicas?: readonly Replica[];
}

/** Exactly these six columns, in this order. */
export interface NodeInfoTable {
  readonly seqno: Generated<number>;
  readonly name: string;
  readonly conninfo: string;
  readonly is_master: Generated<boolean>;
  readonly is_nextmaster: Generated<boolean>;
  readonly is_sync: Generated<boolean>;
}

/** Witnesses, numbered together with the nodes. */
export interface WitnessInfoTable {
  readonly seqno: Generated<number>;
  readonly name: string;
  readonly conninfo: string;
  readonly database: string;
  readonly token: Generated<string>;
  readonly system_identifier: string;
  readonly timeline: number;
  readonly address: string;
}

/** Replicas, numbered together with the nodes. The table exists since 0.3.0. */
export interface ReplicaInfoTable {
  readonly seqno: Generated<number>;
  readonly name: string;
  readonly conninfo: string;
  readonly upstream: string | null;
}

/** One row. Triggers increment `version` once per transaction, maintain `nodes` and send a notification. */
export interface ClusterStateTable {
  readonly only_row: Generated<boolean>;
  readonly epoch: BigintColumn;
  readonly version: BigintColumn;
  readonly promotion_id: string | null;
  readonly promotions: JsonColumn<readonly Promotion[]>;
  readonly system_identifier: string | null;
  readonly master: string | null;
  readonly sync_wish: Generated<string>;
  readonly sync_members: Generated<string[]>;
  readonly sync_needed: Generated<number>;
  readonly sync_wished: Generated<number>;
  readonly voters: JsonColumn<readonly VoterElement[]>;
  readonly nodes: JsonColumn<readonly VoterElement[]>;
  readonly changed_at: TimeColumn;
}

export interface EventsTable {
  readonly id: Generated<string>;
  readonly at: TimeColumn;
  readonly epoch: ColumnType<string, string | number | bigint, string | number | bigint>;
  readonly node: string;
  readonly code: string;
  readonly sentence: string;
  readonly details: JsonColumn<Readonly<Record<string, unknown>>>;
}

export interface SettingsTable {
  readonly name: string;
  readonly value: string | null;
  readonly set_at: Date;
  readonly set_by: string;
  readonly system_identifier: string | null;
}

export interface SettingsTrialTable {
  readonly id: string;
  readonly changes: ColumnType<Readonly<Record<string, string | null>>, string, string>;
}

export interface HbaTable {
  readonly stage: string;
  readonly rules: Buffer;
  readonly set_at: Date;
  readonly set_by: string;
  readonly system_identifier: string | null;
}

export interface UpgradeTable {
  readonly id: string;
  readonly plan: ColumnType<Readonly<Record<string, unknown>>, string, string>;
  readonly pending: readonly string[] | null;
  readonly problem: string | null;
}

export interface NodeStateTable {
  readonly name: string;
  readonly state: string;
  readonly since: TimeColumn;
  readonly reported_at: TimeColumn;
}

export interface RequestsTable {
  readonly id: Generated<string>;
  readonly kind: string;
  readonly target: string | null;
  readonly options: JsonColumn<Readonly<Record<string, unknown>>>;
  readonly state: Generated<string>;
  readonly reason: Generated<string>;
  readonly epoch: ColumnType<string, string | number | bigint, string | number | bigint>;
  readonly asked_at: TimeColumn;
  readonly changed_at: TimeColumn;
}

export interface NodePlanTable {
  readonly name: string;
  readonly maintenance: Generated<boolean>;
  readonly priority: number | null;
}

export interface ReplicationHostsTable {
  readonly name: string;
  readonly host: string | null;
  readonly former_host: string | null;
}

export interface ZonesTable {
  readonly name: string;
  readonly zone: string;
}

/** One row. */
export interface ClusterPlanTable {
  readonly only_row: Generated<boolean>;
  readonly pause: Generated<string>;
}

/** The view; never written. */
export interface StatusView {
  readonly name: ColumnType<string, never, never>;
  readonly role: ColumnType<'master' | 'standby' | 'witness', never, never>;
  readonly state: ColumnType<string, never, never>;
  readonly is_nextmaster: ColumnType<boolean, never, never>;
  readonly is_sync: ColumnType<boolean, never, never>;
  readonly timeline: ColumnType<number | null, never, never>;
  /** Text form, such as 0/3000060. */
  readonly lsn: ColumnType<string | null, never, never>;
  readonly lag_bytes: ColumnType<string | null, never, never>;
  readonly since: ColumnType<Date | null, never, never>;
  readonly lease: ColumnType<string | null, never, never>;
  readonly address: ColumnType<string | null, never, never>;
  readonly paused: ColumnType<boolean, never, never>;
  readonly maintenance: ColumnType<boolean, never, never>;
  readonly confirms_commits: ColumnType<boolean, never, never>;
}

export interface HealthView {
  readonly master: ColumnType<string | null, never, never>;
  readonly can_fail_over: ColumnType<boolean | null, never, never>;
  readonly next_master: ColumnType<string | null, never, never>;
  readonly reason: ColumnType<string | null, never, never>;
}

export interface FindingsView {
  readonly severity: ColumnType<string, never, never>;
  readonly node: ColumnType<string | null, never, never>;
  readonly topic: ColumnType<string, never, never>;
  readonly message: ColumnType<string, never, never>;
  readonly fix: ColumnType<string, never, never>;
}

export interface RebuildsTable {
  readonly name: string;
  readonly state: Generated<string>;
  readonly detail: Generated<string>;
  readonly promotion_id: string | null;
  readonly asked_at: Generated<Date>;
  readonly changed_at: Generated<Date>;
}

export interface BackupsTable {
  readonly started_at: Date;
  readonly ended_at: Date | null;
  readonly node: string;
  readonly type: string;
  readonly state: Generated<string>;
  readonly detail: Generated<string>;
  readonly system_identifier: string;
}

export interface BackupRequestsTable {
  readonly type: string;
  readonly asked_at: Date;
}

export interface RestoreTestsTable {
  readonly started_at: Generated<Date>;
  readonly ended_at: Date | null;
  /** The server computes it. */
  readonly duration: Interval | null;
  readonly node: string;
  readonly state: Generated<string>;
  readonly backup: string | null;
  readonly detail: Generated<string>;
  readonly changed_at: Generated<Date>;
  readonly system_identifier: string;
}

/** The view; never written. */
export interface ReplStatusView {
  readonly name: ColumnType<string, never, never>;
  readonly state: ColumnType<string, never, never>;
  /** Bytes. */
  readonly replication_lag: ColumnType<string | null, never, never>;
  /** Bytes. */
  readonly apply_lag: ColumnType<string | null, never, never>;
  readonly time_lag: ColumnType<Interval | null, never, never>;
}

export interface LagSamplesTable {
  readonly id: Generated<string>;
  readonly at: ColumnType<Date, Date | string, Date | string>;
  readonly master: string;
  readonly name: string;
  readonly state: string;
  readonly replication_lag: string | null;
  readonly apply_lag: string | null;
  readonly time_lag: Interval | null;
}

/** The view; never written. */
export interface LagHistoryView extends ReplStatusView {
  readonly at: ColumnType<Date, never, never>;
  readonly master: ColumnType<string, never, never>;
}

/** The view; never written. */
export interface HistoryView {
  readonly at: ColumnType<Date, never, never>;
  readonly epoch: ColumnType<string, never, never>;
  readonly old_master: ColumnType<string | null, never, never>;
  readonly new_master: ColumnType<string, never, never>;
  readonly reason: ColumnType<string | null, never, never>;
  readonly downtime: ColumnType<Interval | null, never, never>;
  readonly timeline: ColumnType<number | null, never, never>;
  readonly lsn: ColumnType<string | null, never, never>;
  readonly first_event: ColumnType<string, never, never>;
  readonly last_event: ColumnType<string, never, never>;
}

export interface Database {
  readonly node_info: NodeInfoTable;
  readonly witness_info: WitnessInfoTable;
  readonly replica_info: ReplicaInfoTable;
  readonly cluster_state: ClusterStateTable;
  readonly events: EventsTable;
  readonly node_state: NodeStateTable;
  readonly requests: RequestsTable;
  readonly node_plan: NodePlanTable;
  readonly replication_hosts: ReplicationHostsTable;
  readonly zones: ZonesTable;
  readonly cluster_plan: ClusterPlanTable;
  readonly status: StatusView;
  readonly health: HealthView;
  readonly findings: FindingsView;
  readonly rebuilds: RebuildsTable;
  readonly backups: BackupsTable;
  readonly backup_requests: BackupRequestsTable;
  readonly restore_tests: RestoreTestsTable;
  readonly repl_status: ReplStatusView;
  readonly lag_samples: LagSamplesTable;
  readonly settings: SettingsTable;
  readonly settings_trial: SettingsTrialTable;
  readonly hba: HbaTable;
  readonly upgrade: UpgradeTable;
  readonly lag_history: LagHistoryView;
  readonly history: HistoryView;
}
