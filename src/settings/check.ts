/**
 * Validates the collected settings: first each value, then the relations between them. It reports all
 * problems at once, each with the value, its source and what would be accepted. It reads no file and no
 * server.
 */
import { resolve } from 'node:path';
import { conninfoProblem, parseConninfo } from '../core/formats/conninfo.js';
import { holdNames } from '../core/model/types.js';
import { formatDuration } from '../text/duration.js';
import {
  definitionOf,
  type HttpSettings,
  type SettingName,
  type Settings,
  type SettingValues,
  settingsTable,
  shortestLeaseMs,
} from './settings.js';
import { describeSource, type SettingEntry } from './sources.js';

export interface ValidatedSettings {
  readonly settings: Settings | null;
  /** The given values, plus the derived ones. */
  readonly values: ReadonlyMap<SettingName, SettingEntry>;
  readonly problems: readonly string[];
}

/** A value that `pgkeeper set` tries out is in no file yet. */
function whereOf(entry: SettingEntry | undefined): string {
  if (entry === undefined || ('path' in entry.source && entry.source.path === '')) return '';
  return ` (${describeSource(entry.source)})`;
}

class Reader {
  readonly problems: string[] = [];
  readonly #given: ReadonlyMap<SettingName, SettingEntry>;

  constructor(given: ReadonlyMap<SettingName, SettingEntry>) {
    this.#given = given;
  }

  /** Records a problem with a setting, together with its source, and its value unless that is secret. */
  refuse(name: SettingName, why: string): void {
    const entry = this.#given.get(name);
    const value = entry === undefined || definitionOf(name)?.type.isSecret ? '' : ` = '${entry.text}'`;
    this.problems.push(`pg_keeper.${name}${value}${whereOf(entry)}: ${why}`);
  }

  /** Parses each setting by its row of the table. */
  values(): SettingValues {
    const entries = Object.entries(settingsTable).map(([key, { name, type, fallback }]) => {
      const text = this.#given.get(name)?.text ?? fallback;
      return [key, text === null ? null : type.parse(text, (why) => this.refuse(name, why))];
    });
    return Object.fromEntries(entries) as SettingValues;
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

export function validateSettingValues(
  given: ReadonlyMap<SettingName, SettingEntry>,
  found: Given,
): ValidatedSettings {
  const read = new Reader(given);
  const values = read.values();
  const { httpListen, httpCertFile, httpKeyFile, ...plain } = values;
  const settings: Settings = {
    ...plain,
    nodeName: checkedNodeName(read, values.nodeName),
    leaseTtlMs: checkedLease(read, values),
    ownConninfo: checkedConninfo(read, values.ownConninfo ?? found.ownConninfo),
    http: checkedHttp(read, values, found.dataDirectory),
    dataDirectory: found.dataDirectory,
  };
  const derived = derivedEntries(given, values.keepaliveTimeMs * values.keepaliveCount, found);
  if ((settings.startCommand === '') !== (settings.stopCommand === ''))
    read.problems.push('pg_keeper.start_command and pg_keeper.stop_command: give both or none');
  return {
    settings: read.problems.length === 0 ? settings : null,
    values: new Map([...given, ...derived]),
    problems: read.problems,
  };
}

export const missingNodeName =
  "pg_keeper.node_name is not set; put pg_keeper.node_name = 'NAME' into postgresql.conf, the same as application_name in primary_conninfo";

function checkedNodeName(read: Reader, name: string | null): string {
  if (name === null) {
    read.problems.push(missingNodeName);
    return '';
  }
  const problem = nodeNameProblem(name);
  if (problem !== null) read.refuse('node_name', problem);
  return name;
}

/** The string itself is not repeated: it may hold a password. */
function checkedConninfo(read: Reader, conninfo: string): string {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind === 'problem')
    read.problems.push(`the connection to the local server: ${conninfoProblem(conninfo, parsed)}`);
  return conninfo;
}

/** A relative path starts at the data directory, as for ssl_cert_file. */
function checkedHttp(read: Reader, values: SettingValues, dataDirectory: string | null): HttpSettings | null {
  if (values.httpListen === null) return null;
  const file = (path: string) => path && resolve(dataDirectory ?? '', path);
  const [certFile, keyFile] = [file(values.httpCertFile), file(values.httpKeyFile)];
  if ((certFile === '') !== (keyFile === ''))
    read.problems.push('pg_keeper.http_cert_file and pg_keeper.http_key_file: give both or none');
  const tls = certFile === '' ? null : { certFile, keyFile };
  return { ...values.httpListen, tls, tokenFile: file(values.httpTokenFile) || null };
}

/** 2/3 of T, in whole ms. */
function defaultLeaseMs(failoverMs: number): number {
  return Math.floor((failoverMs * 2) / 3);
}

/** lease_ttl must be less than T. Otherwise a cut-off master could still write when its successor starts. */
function checkedLease(read: Reader, { keepaliveTimeMs, keepaliveCount, leaseTtlMs }: SettingValues): number {
  const failoverMs = keepaliveTimeMs * keepaliveCount;
  const failover = `T = ${formatDuration(failoverMs)} (keepalive_time ${formatDuration(keepaliveTimeMs)} x keepalive_count ${keepaliveCount})`;
  if (leaseTtlMs === null) {
    const leaseMs = defaultLeaseMs(failoverMs);
    if (leaseMs < shortestLeaseMs) {
      read.problems.push(
        `${failover} is too short: lease_ttl would be ${formatDuration(leaseMs)}, at least ${formatDuration(shortestLeaseMs)} is needed`,
      );
    }
    return leaseMs;
  }
  if (leaseTtlMs >= failoverMs)
    read.refuse(
      'lease_ttl',
      `${formatDuration(leaseTtlMs)} must be shorter than the failover time ${failover}`,
    );
  return leaseTtlMs;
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
  if (Number.isFinite(failoverMs)) add('hold_time', formatDuration(failoverMs), 'T');
  if (found.dataDirectory !== null) add('data_directory', found.dataDirectory, 'found');
  return entries.map((entry) => [entry.name, entry]);
}
