/**
 * Every setting of pgkeeper is one row of one table: name, type of value, default, meaning. The table gives
 * the type `Settings`, and the names in postgresql.conf (`pg_keeper.NAME`), the environment (`PGKEEPER_NAME`)
 * and the flags (`--name`, with dashes). load.ts reads the values, and check.ts validates them.
 */
import { randomInt } from 'node:crypto';
import { type CoreSettings, quorums } from '../core/model/types.js';
import type { ListenAddress } from './http.js';
import {
  anyText,
  command,
  consoles,
  directory,
  duration,
  hostSetup,
  integer,
  interval,
  intervalOrOff,
  listenAddress,
  oneOf,
  onOff,
  printableName,
  sampleInterval,
  size,
  sizeLimit,
  timeOfDay,
  type ValueType,
} from './value-types.js';

/** Shorter heartbeats than this would be within the jitter of an ordinary machine. */
const shortestKeepaliveMs = 50;
/** A lease has a safety margin of at least 20 ms, and is renewed three times in lease_ttl. */
export const shortestLeaseMs = 150;
/** Bounds of pgbouncer_timeout. PgBouncer fails clients that wait longer than query_wait_timeout (120 s). */
const shortestPauseMs = 100;
const longestPauseMs = 60_000;
/** The handover unit's TimeoutStopSec allows for this shutdown_timeout. */
export const longestShutdownMs = 600_000;
const longestGraceMs = 86_400_000;
const longestWarmingMs = 3_600_000;
const longestBackupIntervalMs = 366 * 86_400_000;
/** 100 years. No timer uses this value, so it may exceed the usual limit. */
const longestRetentionMs = 36_500 * 86_400_000;

interface Setting<Name extends string, T, Fallback extends string | null> {
  readonly name: Name;
  readonly type: ValueType<T>;
  /** The default, written as in a file. Null if there is no fixed default; see `meaning`. */
  readonly fallback: Fallback;
  readonly meaning: string;
  /** Other spellings, from the original pg_keeper. */
  readonly aliases?: readonly string[];
}

function setting<Name extends string, T, Fallback extends string | null>(
  name: Name,
  type: ValueType<T>,
  fallback: Fallback,
  meaning: string,
  aliases?: readonly string[],
): Setting<Name, T, Fallback> {
  return { name, type, fallback, meaning, ...(aliases && { aliases }) };
}

/** The key of a row is its property in `Settings`. Help texts and `pgkeeper check` list the rows in this order. */
export const settingsTable = {
  nodeName: setting(
    'node_name',
    anyText('NAME'),
    null,
    'unique name of this node; equals application_name in its primary_conninfo; must be set here or in the configuration',
  ),
  keepaliveTimeMs: setting('keepalive_time', duration(shortestKeepaliveMs), '5s', 'interval of heartbeats', [
    'keepalives_time',
  ]),
  keepaliveCount: setting(
    'keepalive_count',
    integer(1, 1000),
    '3',
    'missed heartbeats before a failover; the failover timeout T is keepalive_time x keepalive_count',
    ['keepalives_count'],
  ),
  leaseTtlMs: setting(
    'lease_ttl',
    duration(shortestLeaseMs),
    null,
    "how long a master's lease lasts without a renewal of its votes; less than T (default 2/3 of T)",
  ),
  workerGraceMs: setting(
    'worker_grace',
    duration(0, longestGraceMs),
    '60s',
    'how long a master may keep running without its worker or its lease, while its standbys confirm its WAL; at least T; 0 = it is killed after T',
  ),
  holdTimeMs: setting(
    'hold_time',
    duration(0, longestGraceMs),
    null,
    'with worker_grace, how long a master without its lease may wait for a standby to confirm its WAL (default and minimum T)',
  ),
  fastFailover: setting(
    'fast_failover',
    onOff,
    'on',
    'act at once on definite evidence of a crash instead of waiting T',
  ),
  quorum: setting(
    'quorum',
    oneOf(quorums),
    'auto',
    'which of two nodes without a witness may be master alone; auto: the present master; strict: neither; survivor: both, which can lose data',
  ),
  priority: setting(
    'priority',
    integer(0, 1_000_000),
    '100',
    'among nodes with equal data, the highest is promoted; 0 = never master',
  ),
  afterCommand: setting('after_command', command, '', 'shell command run after this node was promoted'),
  fencingCommand: setting(
    'fencing_command',
    command,
    '',
    'shell command run before promoting; its failure stops the promotion',
  ),
  asyncCommand: setting(
    'async_command',
    command,
    '',
    'shell command run when this master falls back to asynchronous replication, and when that ends',
  ),
  roleCommand: setting(
    'role_command',
    command,
    '',
    'shell command run whenever this node becomes or stops being master',
  ),
  eventCommand: setting(
    'event_command',
    command,
    '',
    'shell command run once in the cluster for each event that needs attention',
  ),
  eventMode: setting(
    'event_mode',
    oneOf(['warnings', 'pager']),
    'pager',
    'pager: event_command is not run for planned work or short faults, and is also run when a failover or a fault has ended; warnings: it is run at once for every warning',
  ),
  startCommand: setting(
    'start_command',
    command,
    '',
    "shell command that starts the server (default: the server's systemd unit, or else pg_ctl)",
  ),
  stopCommand: setting('stop_command', command, '', 'shell command that stops the server (default pg_ctl)'),
  shutdownTimeoutMs: setting(
    'shutdown_timeout',
    duration(1000, longestShutdownMs),
    '30s',
    "how long the master's shutdown may take in a switchover; then it is killed and stays master",
  ),
  handoverOnStop: setting(
    'handover_on_stop',
    onOff,
    'on',
    "switch over before systemd stops the master's unit, as for a reboot or a package upgrade",
  ),
  handoverOnWorkerStop: setting(
    'handover_on_worker_stop',
    onOff,
    'on',
    "switch over before systemd stops the master's worker, but not before it restarts it",
  ),
  cloneCommand: setting(
    'clone_command',
    command,
    '',
    'shell command that restores a backup into the empty directory %d (default pg_basebackup)',
  ),
  backupCommand: setting(
    'backup_command',
    command,
    '',
    'shell command with which the master takes a backup; %v is full or incr',
  ),
  backupEveryMs: setting(
    'backup_every',
    interval(longestBackupIntervalMs),
    '1d',
    'time between scheduled backups',
  ),
  backupFullEveryMs: setting(
    'backup_full_every',
    interval(longestBackupIntervalMs),
    '7d',
    'time between scheduled full backups',
  ),
  backupAtMs: setting(
    'backup_at',
    timeOfDay,
    '02:00',
    'time of day, in UTC, of the scheduled backup; the times between backups count from it',
  ),
  backupCreatesStanza: setting(
    'backup_creates_stanza',
    onOff,
    'off',
    "the master creates pgBackRest's stanza if the repository lacks it, and takes a backup",
  ),
  restoreTestEveryMs: setting(
    'restore_test_every',
    intervalOrOff(longestBackupIntervalMs),
    'off',
    'time between the restore tests that the standbys run in turn',
  ),
  readArchive: setting(
    'read_archive',
    onOff,
    null,
    'let this node use its restore_command (default off, but on if it did so before release 0.6.0)',
  ),
  commandTimeoutMs: setting(
    'command_timeout',
    duration(1),
    '30s',
    'time limit for each shell command; after it the command is stopped and counts as failed',
  ),
  startupGraceMs: setting(
    'startup_grace',
    duration(0),
    '30s',
    'how long the master may take to boot after every node that may become master was down',
  ),
  hostSetup: setting(
    'host_setup',
    hostSetup,
    '',
    "what join sets up on each new host: pool, backups, or both; pool includes the cluster's backups, and the workers keep their hosts' proxies current",
  ),
  poolVerification: setting(
    'pool_verification',
    onOff,
    'on',
    "let the pools on hosts verify the servers, if those have certificates from the cluster's CA",
  ),
  pgbouncer: setting(
    'pgbouncer',
    consoles,
    '',
    'admin consoles of PgBouncers, paused around a switchover; separate several with ; or a new line',
  ),
  pgbouncerTimeoutMs: setting(
    'pgbouncer_timeout',
    duration(shortestPauseMs, longestPauseMs),
    '5s',
    'how long a PAUSE waits for open transactions; then the switchover fails',
  ),
  warmTimeoutMs: setting(
    'warm_timeout',
    duration(0, longestWarmingMs),
    '30s',
    'how long the target of a switchover may read what this master has in memory; 0 = no warming',
  ),
  keepWarm: setting(
    'keep_warm',
    onOff,
    'off',
    'as a standby that may become master, regularly read what the master has in memory',
  ),
  eventRetentionMs: setting(
    'event_retention',
    duration(0, longestRetentionMs),
    '90d',
    'how long rows of pgkeeper.events are kept; 0 = for ever',
  ),
  lagHistoryIntervalMs: setting(
    'lag_history_interval',
    sampleInterval,
    '1min',
    "how often the master records each standby's lag in pgkeeper.lag_history; 0 = never",
  ),
  lagHistoryRetentionMs: setting(
    'lag_history_retention',
    duration(1000, longestRetentionMs),
    '7d',
    'how long rows of pgkeeper.lag_history are kept',
  ),
  lostWalLimitBytes: setting(
    'lost_wal_limit',
    size,
    '1GB',
    'how much of the WAL that a rewind or copy discards is saved; 0 = none',
  ),
  manageSlots: setting(
    'manage_slots',
    onOff,
    'on',
    'keep a replication slot for every other node on this server, and stream through a slot as a standby',
  ),
  replicationTls: setting(
    'replication_tls',
    oneOf(['manual', 'registered']),
    'manual',
    'registered: the master gives its standbys the sslmode and sslrootcert of its registered conninfo',
  ),
  autoSync: setting(
    'auto_sync',
    onOff,
    null,
    'if synchronous_standby_names is not configured, make commits wait for enough standbys to survive the loss of any minority (default on, but an asynchronous cluster stays so until this is set)',
  ),
  syncMode: setting(
    'sync_mode',
    oneOf(['auto', 'strict']),
    'auto',
    'strict: without a synchronous standby, commits wait instead of going on asynchronously',
  ),
  zoneMode: setting(
    'zone_mode',
    oneOf(['auto', 'strict']),
    'auto',
    'strict: without a synchronous standby in another zone, commits wait instead of staying in one zone',
  ),
  maxFailoverLagBytes: setting(
    'max_failover_lag',
    sizeLimit,
    'off',
    'with synchronous replication off, a standby that lacks more WAL is not promoted automatically',
  ),
  logLevel: setting(
    'log_level',
    oneOf(['trace', 'debug', 'info', 'warn', 'error'], 'LEVEL'),
    'info',
    'trace, debug, info, warn or error',
  ),
  logFormat: setting(
    'log_format',
    oneOf(['auto', 'json', 'text']),
    'auto',
    'auto: text on a terminal, JSON elsewhere',
  ),
  clusterName: setting('cluster_name', printableName, '', 'name of the cluster in status, JSON and metrics'),
  httpListen: setting(
    'http_listen',
    listenAddress,
    'off',
    'address of the read-only HTTP listener for role checks, metrics and the dashboard',
  ),
  httpCertFile: setting(
    'http_cert_file',
    anyText('FILE'),
    '',
    'certificate of the HTTP listener, which then speaks HTTPS',
  ),
  httpKeyFile: setting('http_key_file', anyText('FILE'), '', 'private key of http_cert_file'),
  httpTokenFile: setting(
    'http_token_file',
    anyText('FILE'),
    '',
    'file with the bearer token that every path but the role checks requires; the workers keep pgkeeper.http-token the same on every node',
  ),
  httpTokenSource: setting(
    'http_token_source',
    anyText('FILE'),
    '',
    'file that this worker copies to pgkeeper.http-token, in place of the token that the master makes',
  ),
  patroniMetrics: setting('patroni_metrics', onOff, 'off', "/metrics also has Patroni's series"),
  backupStatusFile: setting(
    'backup_status_file',
    anyText('FILE'),
    '',
    'file in which a backup job of your own records its last backup',
  ),
  ownConninfo: setting(
    'conninfo',
    anyText('CONNINFO'),
    null,
    'how the worker reaches the local server; the flags -d, -h, -p and -U override it',
  ),
  dataDirectory: setting(
    'data_directory',
    directory,
    null,
    'data directory of the local server (default PGDATA, else the server is asked)',
  ),
  binDirectory: setting(
    'bin_directory',
    directory,
    null,
    'directory of pg_ctl and pg_rewind (default: detected)',
  ),
} as const;

type Table = typeof settingsTable;

export type SettingName = Table[keyof Table]['name'];

export type Definition = Setting<SettingName, unknown, string | null>;

/** The parsed value of each row. A setting without a default is null unless it is given. */
export type SettingValues = {
  readonly [Key in keyof Table]:
    | ReturnType<Table[Key]['type']['parse']>
    | Extract<Table[Key]['fallback'], null>;
};

/** The validated settings of one worker. check.ts derives the properties that are declared here. */
export interface Settings extends Omit<SettingValues, 'httpListen' | 'httpCertFile' | 'httpKeyFile'> {
  readonly nodeName: string;
  readonly leaseTtlMs: number;
  /** Null = no listener. */
  readonly http: HttpSettings | null;
  /** How the worker reaches the local server. May hold a password. */
  readonly ownConninfo: string;
  /** The shell commands that the caller has chosen, and not the server. Root runs only these as root. */
  readonly callersCommands?: readonly string[];
}

export interface HttpSettings extends ListenAddress {
  readonly tls: { readonly certFile: string; readonly keyFile: string } | null;
  readonly tokenFile: string | null;
}

export const definitions: readonly Definition[] = Object.values(settingsTable);

const byName: ReadonlyMap<string, Definition> = new Map(
  definitions.flatMap((definition) =>
    [definition.name, ...(definition.aliases ?? [])].map((name) => [name, definition] as const),
  ),
);

/** Looks a setting up by its name or an alias. */
export function definitionOf(name: string): Definition | undefined {
  return byName.get(name.toLowerCase());
}

/** Reads a server's text as the worker does. A missing or invalid one gives the default. */
export function parseSetting<T>(
  { type, fallback }: Setting<string, T, string>,
  text: string | null | undefined,
): T {
  const problems: string[] = [];
  const value = type.parse(text || fallback, (why) => problems.push(why));
  return problems.length === 0 ? value : type.parse(fallback, () => undefined);
}

/** PGKEEPER_KEEPALIVE_TIME */
export function environmentName(name: string): string {
  return `PGKEEPER_${name.toUpperCase()}`;
}

/**
 * Settings without a flag. The connection flags already cover conninfo. Both settings can contain passwords,
 * and every user can read a command line.
 */
export const withoutFlag: ReadonlySet<string> = new Set(['conninfo', 'pgbouncer']);

/** Settings that can hold a secret. The server's module shows them only to members of pg_read_all_settings. */
export const secretSettings: readonly SettingName[] = definitions
  .map(({ name }) => name)
  .filter((name) => withoutFlag.has(name) || name.endsWith('_command'));

/** Settings that the worker reads only at its start. */
export const needsRestart: readonly SettingName[] = ['node_name', 'conninfo', 'data_directory'];

/** Settings that determine T and the lease. */
export const timingSettings: readonly SettingName[] = ['keepalive_time', 'keepalive_count', 'lease_ttl'];

/** Settings that must have one value on all nodes. */
export const sameEverywhere: readonly SettingName[] = [...timingSettings, 'quorum', 'pgbouncer'];

/** keepalive-time */
export function flagName(name: string): string {
  return name.replaceAll('_', '-');
}

/** The standby needs T to notice the silence, and then its command's time. Whole seconds are shorter to publish. */
function fencingWaitMsOf(settings: Settings): number | undefined {
  const { quorum, fencingCommand, keepaliveTimeMs, keepaliveCount, commandTimeoutMs } = settings;
  if (quorum !== 'auto' || fencingCommand === '') return undefined;
  return 1000 * Math.ceil((1.5 * keepaliveTimeMs * keepaliveCount + commandTimeoutMs) / 1000);
}

/** The settings that the core needs. `seed` feeds the worker's random pauses. */
export function coreSettingsOf(settings: Settings, seed: number = randomInt(1, 2 ** 31)): CoreSettings {
  return {
    name: settings.nodeName,
    keepaliveTimeMs: settings.keepaliveTimeMs,
    keepaliveCount: settings.keepaliveCount,
    leaseTtlMs: settings.leaseTtlMs,
    workerGraceMs: settings.workerGraceMs,
    holdTimeMs: settings.holdTimeMs ?? undefined,
    fastFailover: settings.fastFailover,
    autoSync: settings.autoSync ?? undefined,
    syncMode: settings.syncMode,
    zoneMode: settings.zoneMode,
    replicationTls: settings.replicationTls,
    maxFailoverLagBytes: settings.maxFailoverLagBytes ?? undefined,
    quorum: settings.quorum,
    priority: settings.priority,
    startupGraceMs: settings.startupGraceMs,
    shutdownTimeoutMs: settings.shutdownTimeoutMs,
    fencingCommand: settings.fencingCommand !== '',
    fencingWaitMs: fencingWaitMsOf(settings),
    poolPauseMs: settings.pgbouncer.length > 0 ? settings.pgbouncerTimeoutMs : 0,
    warmMs: settings.warmTimeoutMs,
    seed,
  };
}
