/**
 * Every setting of pgkeeper in one table: name, default, unit, meaning. The same table gives the names in
 * postgresql.conf (`pg_keeper.NAME`), the environment (`PGKEEPER_NAME`) and the flags (`--name`, with
 * dashes). load.ts reads the values, and check.ts validates them.
 */
import { randomInt } from 'node:crypto';
import type { CoreSettings } from '../core/model/types.js';
import type { ListenAddress } from './http.js';

/** The validated settings of one worker. Durations are in ms. */
export interface Settings {
  readonly nodeName: string;
  readonly keepaliveTimeMs: number;
  readonly keepaliveCount: number;
  readonly leaseTtlMs: number;
  readonly fastFailover: boolean;
  readonly autoSync: boolean;
  readonly syncMode: 'auto' | 'strict';
  /** Null = no limit. */
  readonly maxFailoverLagBytes: number | null;
  readonly quorum: 'auto' | 'strict';
  readonly priority: number;
  /** Shell commands; '' = none. */
  readonly afterCommand: string;
  readonly fencingCommand: string;
  readonly asyncCommand: string;
  readonly roleCommand: string;
  readonly eventCommand: string;
  readonly startCommand: string;
  readonly stopCommand: string;
  readonly cloneCommand: string;
  readonly commandTimeoutMs: number;
  readonly startupGraceMs: number;
  /** Conninfos of PgBouncer's admin consoles. May hold passwords. */
  readonly pgbouncer: readonly string[];
  /** Longest wait for a PAUSE. */
  readonly pgbouncerTimeoutMs: number;
  /** The master's worker deletes older rows of pgkeeper.events. 0 keeps them for ever. */
  readonly eventRetentionMs: number;
  /** How often the master records each standby's lag; 0 = never. */
  readonly lagHistoryIntervalMs: number;
  readonly lagHistoryRetentionMs: number;
  /** 0 = nothing is kept. */
  readonly lostWalLimitBytes: number;
  /** Replication slots for every other node on this server, and one for this node on every other. */
  readonly manageSlots: boolean;
  /** A master hands over before systemd stops its server's unit. */
  readonly handoverOnStop: boolean;
  readonly logLevel: LogLevel;
  readonly logFormat: LogFormat;
  /** '' = none. */
  readonly clusterName: string;
  /** Null = no listener. */
  readonly http: HttpSettings | null;
  /** How the worker reaches the local server. May hold a password. */
  readonly ownConninfo: string;
  /** Null means that the server is asked for it. */
  readonly dataDirectory: string | null;
  /** Null means the directory of the running server's binary, or else the system's PostgreSQL directory. */
  readonly binDirectory: string | null;
}

export interface HttpSettings extends ListenAddress {
  readonly tls: { readonly certFile: string; readonly keyFile: string } | null;
  readonly tokenFile: string | null;
}

export const logFormats = ['auto', 'json', 'text'] as const;
export type LogFormat = (typeof logFormats)[number];

export const logLevels = ['trace', 'debug', 'info', 'warn', 'error'] as const;
export type LogLevel = (typeof logLevels)[number];

export type SettingName =
  | 'node_name'
  | 'keepalive_time'
  | 'keepalive_count'
  | 'lease_ttl'
  | 'fast_failover'
  | 'quorum'
  | 'priority'
  | 'after_command'
  | 'fencing_command'
  | 'async_command'
  | 'role_command'
  | 'event_command'
  | 'start_command'
  | 'stop_command'
  | 'handover_on_stop'
  | 'clone_command'
  | 'command_timeout'
  | 'startup_grace'
  | 'pgbouncer'
  | 'pgbouncer_timeout'
  | 'event_retention'
  | 'lag_history_interval'
  | 'lag_history_retention'
  | 'lost_wal_limit'
  | 'manage_slots'
  | 'auto_sync'
  | 'sync_mode'
  | 'max_failover_lag'
  | 'log_level'
  | 'log_format'
  | 'cluster_name'
  | 'http_listen'
  | 'http_cert_file'
  | 'http_key_file'
  | 'http_token_file'
  | 'conninfo'
  | 'data_directory'
  | 'bin_directory';

export interface Definition {
  readonly name: SettingName;
  /** The default, written as in a file. Null if there is no fixed default; see `meaning`. */
  readonly fallback: string | null;
  /** What a value looks like, for help texts. */
  readonly value:
    | 'NAME'
    | 'DURATION'
    | 'SIZE'
    | 'NUMBER'
    | 'on|off'
    | 'auto|strict'
    | 'COMMAND'
    | 'LEVEL'
    | 'auto|json|text'
    | 'ADDRESS:PORT'
    | 'FILE'
    | 'CONNINFO'
    | 'DIR';
  readonly meaning: string;
  /** Other spellings, from the original pg_keeper. */
  readonly aliases?: readonly string[];
}

export const definitions: readonly Definition[] = [
  {
    name: 'node_name',
    fallback: null,
    value: 'NAME',
    meaning:
      'unique name of this node; equals application_name in its primary_conninfo; must be set here or in the configuration',
  },
  {
    name: 'keepalive_time',
    fallback: '5s',
    value: 'DURATION',
    meaning: 'interval of heartbeats',
    aliases: ['keepalives_time'],
  },
  {
    name: 'keepalive_count',
    fallback: '3',
    value: 'NUMBER',
    meaning: 'missed heartbeats before a failover; failover time T = keepalive_time x keepalive_count',
    aliases: ['keepalives_count'],
  },
  {
    name: 'lease_ttl',
    fallback: null,
    value: 'DURATION',
    meaning: 'how long a master may keep writing without renewing its votes; less than T (default 2/3 of T)',
  },
  {
    name: 'fast_failover',
    fallback: 'on',
    value: 'on|off',
    meaning: 'act at once on definite evidence of a crash instead of waiting T',
  },
  {
    name: 'quorum',
    fallback: 'auto',
    value: 'auto|strict',
    meaning: 'strict: never promote without a majority, also with two nodes and no witness',
  },
  {
    name: 'priority',
    fallback: '100',
    value: 'NUMBER',
    meaning: 'among nodes with equal data, the highest is promoted; 0 = never master',
  },
  {
    name: 'after_command',
    fallback: '',
    value: 'COMMAND',
    meaning: 'shell command run after this node was promoted',
  },
  {
    name: 'fencing_command',
    fallback: '',
    value: 'COMMAND',
    meaning: 'shell command run before promoting; its failure stops the promotion',
  },
  {
    name: 'async_command',
    fallback: '',
    value: 'COMMAND',
    meaning: 'shell command run when this master falls back to asynchronous replication, and when that ends',
  },
  {
    name: 'role_command',
    fallback: '',
    value: 'COMMAND',
    meaning: 'shell command run whenever this node becomes or stops being master',
  },
  {
    name: 'event_command',
    fallback: '',
    value: 'COMMAND',
    meaning: 'shell command run once in the cluster for each event that needs attention',
  },
  {
    name: 'start_command',
    fallback: '',
    value: 'COMMAND',
    meaning: "shell command that starts the server (default: the server's systemd unit, or else pg_ctl)",
  },
  {
    name: 'stop_command',
    fallback: '',
    value: 'COMMAND',
    meaning: 'shell command that stops the server (default pg_ctl)',
  },
  {
    name: 'handover_on_stop',
    fallback: 'off',
    value: 'on|off',
    meaning: "switch over before systemd stops the master's unit, as for a reboot or a package upgrade",
  },
  {
    name: 'clone_command',
    fallback: '',
    value: 'COMMAND',
    meaning: 'shell command that restores a backup into the empty directory %d (default pg_basebackup)',
  },
  {
    name: 'command_timeout',
    fallback: '30s',
    value: 'DURATION',
    meaning: 'time limit for each shell command; after it the command is stopped and counts as failed',
  },
  {
    name: 'startup_grace',
    fallback: '30s',
    value: 'DURATION',
    meaning:
      'how long a worker that never saw the master waits for it, so that a slow boot causes no failover',
  },
  {
    name: 'pgbouncer',
    fallback: '',
    value: 'CONNINFO',
    meaning:
      'admin consoles of PgBouncers, paused around a switchover; separate several with ; or a new line',
  },
  {
    name: 'pgbouncer_timeout',
    fallback: '5s',
    value: 'DURATION',
    meaning: 'how long a PAUSE waits for open transactions; then the switchover fails',
  },
  {
    name: 'event_retention',
    fallback: '90d',
    value: 'DURATION',
    meaning: 'how long rows of pgkeeper.events are kept; 0 = for ever',
  },
  {
    name: 'lag_history_interval',
    fallback: '1min',
    value: 'DURATION',
    meaning: "how often the master records each standby's lag in pgkeeper.lag_history; 0 = never",
  },
  {
    name: 'lag_history_retention',
    fallback: '7d',
    value: 'DURATION',
    meaning: 'how long rows of pgkeeper.lag_history are kept',
  },
  {
    name: 'lost_wal_limit',
    fallback: '1GB',
    value: 'SIZE',
    meaning: 'how much of the WAL that a rewind or copy discards is saved; 0 = none',
  },
  {
    name: 'manage_slots',
    fallback: 'on',
    value: 'on|off',
    meaning:
      'keep a replication slot for every other node on this server, and stream through a slot as a standby',
  },
  {
    name: 'auto_sync',
    fallback: 'off',
    value: 'on|off',
    meaning:
      'if synchronous_standby_names is not configured, make commits wait for enough standbys to survive the loss of any minority',
  },
  {
    name: 'sync_mode',
    fallback: 'auto',
    value: 'auto|strict',
    meaning: 'strict: without a synchronous standby, commits wait instead of going on asynchronously',
  },
  {
    name: 'max_failover_lag',
    fallback: 'off',
    value: 'SIZE',
    meaning: 'with synchronous replication off, a standby that lacks more WAL is not promoted automatically',
  },
  { name: 'log_level', fallback: 'info', value: 'LEVEL', meaning: 'trace, debug, info, warn or error' },
  {
    name: 'log_format',
    fallback: 'auto',
    value: 'auto|json|text',
    meaning: 'auto: text on a terminal, JSON elsewhere',
  },
  {
    name: 'cluster_name',
    fallback: '',
    value: 'NAME',
    meaning: 'name of the cluster in status, JSON and metrics',
  },
  {
    name: 'http_listen',
    fallback: 'off',
    value: 'ADDRESS:PORT',
    meaning: 'address of the read-only HTTP listener for role checks, metrics and the dashboard',
  },
  {
    name: 'http_cert_file',
    fallback: '',
    value: 'FILE',
    meaning: 'certificate of the listener, which then speaks HTTPS',
  },
  { name: 'http_key_file', fallback: '', value: 'FILE', meaning: 'private key of that certificate' },
  {
    name: 'http_token_file',
    fallback: '',
    value: 'FILE',
    meaning: 'file with the bearer token that every path but the role checks then requires',
  },
  {
    name: 'conninfo',
    fallback: null,
    value: 'CONNINFO',
    meaning: 'how the worker reaches the local server; the flags -d, -h, -p and -U override it',
  },
  {
    name: 'data_directory',
    fallback: null,
    value: 'DIR',
    meaning: 'data directory of the local server (default PGDATA, else the server is asked)',
  },
  {
    name: 'bin_directory',
    fallback: null,
    value: 'DIR',
    meaning: 'directory of pg_ctl and pg_rewind (default: detected)',
  },
];

const byName: ReadonlyMap<string, Definition> = new Map(
  definitions.flatMap((definition) =>
    [definition.name, ...(definition.aliases ?? [])].map((name) => [name, definition] as const),
  ),
);

/** Looks a setting up by its name or an alias. */
export function definitionOf(name: string): Definition | undefined {
  return byName.get(name.toLowerCase());
}

/** PGKEEPER_KEEPALIVE_TIME */
export function environmentName(name: string): string {
  return `PGKEEPER_${name.toUpperCase()}`;
}

/** keepalive-time */
export function flagName(name: string): string {
  return name.replaceAll('_', '-');
}

/** The settings that the core needs. `seed` feeds the worker's random pauses. */
export function coreSettingsOf(settings: Settings, seed: number = randomInt(1, 2 ** 31)): CoreSettings {
  return {
    name: settings.nodeName,
    keepaliveTimeMs: settings.keepaliveTimeMs,
    keepaliveCount: settings.keepaliveCount,
    leaseTtlMs: settings.leaseTtlMs,
    fastFailover: settings.fastFailover,
    autoSync: settings.autoSync,
    syncMode: settings.syncMode,
    maxFailoverLagBytes: settings.maxFailoverLagBytes ?? undefined,
    quorum: settings.quorum,
    priority: settings.priority,
    startupGraceMs: settings.startupGraceMs,
    fencingCommand: settings.fencingCommand !== '',
    poolPauseMs: settings.pgbouncer.length > 0 ? settings.pgbouncerTimeoutMs : 0,
    seed,
  };
}
