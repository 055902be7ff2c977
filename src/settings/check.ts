/**
 * Validates the collected settings: first each value, then the relations between them. It reports all
 * problems at once, each with the value, its source and what would be accepted. It reads no file and no
 * server.
 */
import { resolve } from 'node:path';
import { conninfoProblem, parseConninfo } from '../core/formats/conninfo.js';
import { holdNames } from '../core/model/types.js';
import { formatDuration, parseDuration } from '../text/duration.js';
import { parseBoolean, parseInteger, parseSize } from '../text/setting-values.js';
import { parseListenAddress } from './http.js';
import { parseConsoles } from './pgbouncer.js';
import {
  type HttpSettings,
  type LogLevel,
  logFormats,
  logLevels,
  type SettingName,
  type Settings,
} from './settings.js';
import { describeSource, type SettingEntry } from './sources.js';

export interface Judged {
  readonly settings: Settings | null;
  /** The given values, plus the derived ones. */
  readonly values: ReadonlyMap<SettingName, SettingEntry>;
  readonly problems: readonly string[];
}

/** Shorter heartbeats than this would be within the jitter of an ordinary machine. */
const shortestKeepaliveMs = 50;
/** A lease has a safety margin of at least 20 ms, and is renewed three times in lease_ttl. */
const shortestLeaseMs = 150;

/** Bounds of pgbouncer_timeout. PgBouncer fails clients that wait longer than query_wait_timeout (120 s). */
const shortestPauseMs = 100;
const longestPauseMs = 60_000;
/** 100 years. No timer uses this value, so it may exceed the usual limit. */
const longestRetentionMs = 36_500 * 86_400_000;

class Reader {
  readonly problems: string[] = [];
  readonly #values: ReadonlyMap<SettingName, SettingEntry>;

  constructor(values: ReadonlyMap<SettingName, SettingEntry>) {
    this.#values = values;
  }

  text(name: SettingName): string {
    return this.#values.get(name)?.text ?? '';
  }

  /** Records a problem with a setting, together with its value and its source. */
  refuse(name: SettingName, why: string): void {
    const entry = this.#values.get(name);
    const given = entry === undefined ? `pg_keeper.${name}` : `pg_keeper.${name} = '${entry.text}'`;
    this.problems.push(`${given}${whereOf(entry)}: ${why}`);
  }

  duration(name: SettingName, leastMs: number, mostMs?: number): number {
    const parsed = parseDuration(this.text(name), mostMs);
    if (parsed.kind === 'problem') {
      this.refuse(name, parsed.message);
      return Number.NaN;
    }
    if (parsed.ms < leastMs) {
      this.refuse(name, `must be at least ${formatDuration(leastMs)}`);
      return Number.NaN;
    }
    return parsed.ms;
  }

  integer(name: SettingName, least: number, most: number): number {
    const value = parseInteger(this.text(name));
    if (value !== null && value >= least && value <= most) return value;
    this.refuse(name, `must be a whole number from ${least} to ${most}`);
    return Number.NaN;
  }

  /** Bytes. */
  size(name: SettingName): number {
    const bytes = parseSize(this.text(name));
    if (bytes !== null) return bytes;
    this.refuse(name, 'is not a size; write it as in 512MB or 1GB');
    return Number.NaN;
  }

  boolean(name: SettingName): boolean {
    const value = parseBoolean(this.text(name));
    if (value === null) this.refuse(name, 'must be on or off');
    return value ?? false;
  }

  choice<const T extends string>(name: SettingName, choices: readonly T[]): T | undefined {
    const found = choices.find((choice) => choice === this.text(name).trim().toLowerCase());
    if (found === undefined) this.refuse(name, `must be one of ${choices.join(', ')}`);
    return found;
  }
}

/** Returns what is wrong with a node name, or null. Settings and commands both use it. */
export function nodeNameProblem(name: string): string | null {
  if (name.trim() === '') return 'must not be empty';
  const bytes = Buffer.byteLength(name);
  if (bytes > 63) return `is ${bytes} bytes long, at most 63 are possible`;
  if (!/^[ -~]+$/.test(name)) return 'may hold printable ASCII characters only';
  if (name === '*' || name.toLowerCase() === holdNames) return 'is reserved';
  return null;
}

interface Given {
  readonly ownConninfo: string;
  readonly dataDirectory: string | null;
}

export function judge(given: ReadonlyMap<SettingName, SettingEntry>, found: Given): Judged {
  const read = new Reader(given);
  const nodeName = readNodeName(read, given);
  const keepaliveTimeMs = read.duration('keepalive_time', shortestKeepaliveMs);
  const keepaliveCount = read.integer('keepalive_count', 1, 1000);
  const failoverMs = keepaliveTimeMs * keepaliveCount;
  const derived = derivedEntries(given, failoverMs, found);
  const leaseTtlMs = readLease(read, given, keepaliveTimeMs, keepaliveCount);
  const quorum = read.choice('quorum', ['auto', 'strict'] as const) ?? 'auto';
  const logLevel: LogLevel = read.choice('log_level', logLevels) ?? 'info';
  const conninfo = given.get('conninfo')?.text ?? found.ownConninfo;
  const parsed = parseConninfo(conninfo);
  // The string itself is not repeated: it may hold a password.
  if (parsed.kind === 'problem')
    read.problems.push(`the connection to the local server: ${conninfoProblem(conninfo, parsed)}`);
  const settings: Settings = {
    nodeName,
    keepaliveTimeMs,
    keepaliveCount,
    leaseTtlMs,
    fastFailover: read.boolean('fast_failover'),
    autoSync: read.boolean('auto_sync'),
    syncMode: read.choice('sync_mode', ['auto', 'strict'] as const) ?? 'auto',
    maxFailoverLagBytes: readMaxFailoverLag(read),
    quorum,
    priority: read.integer('priority', 0, 1_000_000),
    afterCommand: read.text('after_command'),
    fencingCommand: read.text('fencing_command'),
    asyncCommand: read.text('async_command'),
    roleCommand: read.text('role_command'),
    eventCommand: read.text('event_command'),
    cloneCommand: read.text('clone_command'),
    startCommand: read.text('start_command'),
    stopCommand: read.text('stop_command'),
    commandTimeoutMs: read.duration('command_timeout', 1),
    startupGraceMs: read.duration('startup_grace', 0),
    pgbouncer: readConsoles(read, given),
    pgbouncerTimeoutMs: read.duration('pgbouncer_timeout', shortestPauseMs, longestPauseMs),
    eventRetentionMs: read.duration('event_retention', 0, longestRetentionMs),
    lagHistoryIntervalMs: readLagHistoryInterval(read),
    lagHistoryRetentionMs: read.duration('lag_history_retention', 1000, longestRetentionMs),
    lostWalLimitBytes: read.size('lost_wal_limit'),
    manageSlots: read.boolean('manage_slots'),
    handoverOnStop: read.boolean('handover_on_stop'),
    logLevel,
    logFormat: read.choice('log_format', logFormats) ?? 'auto',
    clusterName: readClusterName(read),
    http: readHttp(read, found.dataDirectory),
    ownConninfo: conninfo,
    dataDirectory: found.dataDirectory,
    binDirectory: read.text('bin_directory') || null,
  };
  if ((settings.startCommand === '') !== (settings.stopCommand === ''))
    read.problems.push(
      `pg_keeper.start_command = '${settings.startCommand}' and pg_keeper.stop_command = '${settings.stopCommand}': give both or none`,
    );
  return {
    settings: read.problems.length === 0 ? settings : null,
    values: new Map([...given, ...derived]),
    problems: read.problems,
  };
}

export const missingNodeName =
  "pg_keeper.node_name is not set; put pg_keeper.node_name = 'NAME' into postgresql.conf, the same as application_name in primary_conninfo";

function readNodeName(read: Reader, given: ReadonlyMap<SettingName, SettingEntry>): string {
  if (!given.has('node_name')) {
    read.problems.push(missingNodeName);
    return '';
  }
  const name = read.text('node_name');
  const problem = nodeNameProblem(name);
  if (problem !== null) read.refuse('node_name', problem);
  return name;
}

/** The text is not repeated: it may hold a password. */
/** A value that `pgkeeper set` tries out is in no file yet. */
function whereOf(entry: SettingEntry | undefined): string {
  if (entry === undefined || ('path' in entry.source && entry.source.path === '')) return '';
  return ` (${describeSource(entry.source)})`;
}

function readConsoles(read: Reader, given: ReadonlyMap<SettingName, SettingEntry>): readonly string[] {
  const entry = given.get('pgbouncer');
  const parsed = parseConsoles(entry?.text ?? '');
  if (parsed.kind === 'consoles') return parsed.conninfos;
  read.problems.push(`pg_keeper.pgbouncer${whereOf(entry)}: ${parsed.message}`);
  return [];
}

/** 0 is refused, because it means "off" in some settings and would mean the strictest limit here. */
function readMaxFailoverLag(read: Reader): number | null {
  const text = read.text('max_failover_lag');
  if (['', 'off'].includes(text.trim().toLowerCase())) return null;
  const bytes = parseSize(text);
  if (!Number.isSafeInteger(bytes) || bytes === 0)
    read.refuse('max_failover_lag', 'must be off or a size above 0, as in 16MB');
  return bytes;
}

function readClusterName(read: Reader): string {
  const name = read.text('cluster_name');
  if (!/^\P{C}{0,63}$/u.test(name)) read.refuse('cluster_name', 'must be at most 63 printable characters');
  return name;
}

/** A relative path starts at the data directory, as for ssl_cert_file. */
function readHttp(read: Reader, dataDirectory: string | null): HttpSettings | null {
  const text = read.text('http_listen');
  if (['', 'off'].includes(text.trim().toLowerCase())) return null;
  const address = parseListenAddress(text);
  if (address === null) {
    read.refuse('http_listen', 'must be off or ADDRESS:PORT, as in 10.0.0.1:8008, *:8008 or [::1]:8008');
    return null;
  }
  const file = (name: SettingName) => read.text(name) && resolve(dataDirectory ?? '', read.text(name));
  const [certFile, keyFile] = [file('http_cert_file'), file('http_key_file')];
  if ((certFile === '') !== (keyFile === ''))
    read.problems.push('pg_keeper.http_cert_file and pg_keeper.http_key_file: give both or none');
  const tls = certFile === '' ? null : { certFile, keyFile };
  return { ...address, tls, tokenFile: file('http_token_file') || null };
}

/** 2/3 of T, in whole ms. */
function defaultLeaseMs(failoverMs: number): number {
  return Math.floor((failoverMs * 2) / 3);
}

/** lease_ttl must be less than T. Otherwise a cut-off master could still write when its successor starts. */
function readLease(
  read: Reader,
  given: ReadonlyMap<SettingName, SettingEntry>,
  keepaliveTimeMs: number,
  keepaliveCount: number,
): number {
  const failoverMs = keepaliveTimeMs * keepaliveCount;
  const failover = `T = ${formatDuration(failoverMs)} (keepalive_time ${formatDuration(keepaliveTimeMs)} x keepalive_count ${keepaliveCount})`;
  if (!given.has('lease_ttl')) {
    const leaseMs = defaultLeaseMs(failoverMs);
    if (leaseMs < shortestLeaseMs) {
      read.problems.push(
        `${failover} is too short: lease_ttl would be ${formatDuration(leaseMs)}, at least ${formatDuration(shortestLeaseMs)} is needed`,
      );
    }
    return leaseMs;
  }
  const leaseMs = read.duration('lease_ttl', shortestLeaseMs);
  if (leaseMs >= failoverMs)
    read.refuse('lease_ttl', `${formatDuration(leaseMs)} must be shorter than the failover time ${failover}`);
  return leaseMs;
}

function derivedEntries(
  given: ReadonlyMap<SettingName, SettingEntry>,
  failoverMs: number,
  found: Given,
): readonly (readonly [SettingName, SettingEntry])[] {
  const entries: SettingEntry[] = [];
  const add = (name: SettingName, text: string, from: string) => {
    if (!given.has(name)) entries.push({ name, text, source: { kind: 'derived', from } });
  };
  if (Number.isFinite(failoverMs)) add('lease_ttl', formatDuration(defaultLeaseMs(failoverMs)), '2/3 of T');
  if (found.dataDirectory !== null) add('data_directory', found.dataDirectory, 'found');
  return entries.map((entry) => [entry.name, entry]);
}

/** Every sample is a commit on the master, so a shorter interval would be a load of its own. */
function readLagHistoryInterval(read: Reader): number {
  const ms = read.duration('lag_history_interval', 0);
  if (ms > 0 && ms < 1000) read.refuse('lag_history_interval', 'must be at least 1s, or 0 to record nothing');
  return ms;
}
