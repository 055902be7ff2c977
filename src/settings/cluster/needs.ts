/** Values that PostgreSQL accepts, but that would stop a server later or take away what pgkeeper needs. Pure. */

import { since } from '../../core/formats/postgres-versions.js';
import {
  safeSenderTimeoutMs,
  senderTimeoutMs,
  senderTimeoutSetting,
} from '../../core/switchover/sender-timeout.js';
import type { ServerUse } from '../../postgres/registry/cluster-settings.js';
import { loadsGate, preloadSetting, withGate } from '../../process/gate-library.js';
import { unitMs } from '../../text/duration.js';
import { inBaseUnit, parseBoolean, parseInteger, parseQuantity } from '../../text/setting-values.js';
import { gateSetting } from '../sources.js';

/** By name. A setting that is missing has PostgreSQL's default. */
export type Values = ReadonlyMap<string, string>;

export interface Transition {
  /** The names of the settings that are set or reset. */
  readonly changed: readonly string[];
  /** The values in force. A fault that they already have is no reason to refuse a change. */
  readonly now: Values;
  /** The server's files after the change, and its command line. */
  readonly next: Values;
}

/** What no reload can change. */
export interface RunningServer {
  readonly major: number;
  readonly hasChecksums: boolean;
  /** wal_level = logical is in force. */
  readonly isLogical: boolean;
}

interface Need {
  readonly names: readonly string[];
  readonly isUnmet: (values: Values, server: RunningServer) => boolean;
  readonly text: string;
}

export const isOn = (values: Values, name: string): boolean => parseBoolean(values.get(name) ?? '') === true;
const isOff = (values: Values, name: string): boolean => parseBoolean(values.get(name) ?? '') === false;
const wordOf = (values: Values, name: string): string | undefined => values.get(name)?.trim().toLowerCase();

/** In the setting's own unit, rounded as PostgreSQL rounds it. Null if the value is missing or no time. */
function timeOf(values: Values, name: string, unit: 'ms' | 's'): number | null {
  const quantity = parseQuantity(values.get(name) ?? '');
  const ms = quantity === null ? null : inBaseUnit({ ...quantity, unit: quantity.unit || unit }, unitMs);
  return ms === null ? null : parseInteger(String(unit === 's' ? ms / 1000 : ms));
}

function need(name: string, isUnmet: Need['isUnmet'], rule: string): Need {
  return { names: [name], isUnmet, text: `${name} ${rule}` };
}

/** Why each of these settings must be on. */
export const neededOn: Readonly<Record<string, string>> = {
  hot_standby: 'the workers could not query a standby',
  allow_alter_system: 'the workers could not change any setting',
  track_activities: 'the workers could not see each other in pg_stat_activity',
  full_page_writes: 'pg_rewind could not rejoin a former master',
};

function minTimeout(name: string, minMs: number, why: string): Need {
  const isShort = (values: Values): boolean => {
    const ms = timeOf(values, name, 'ms') ?? 0;
    return ms > 0 && ms < minMs;
  };
  return need(name, isShort, `must be 0 or at least ${minMs}ms: ${why}`);
}

const needs: readonly Need[] = [
  ...Object.entries(neededOn).map(([name, why]) =>
    need(name, (values) => isOff(values, name), `must stay on, or ${why}`),
  ),
  need(
    'wal_level',
    (values) => wordOf(values, 'wal_level') === 'minimal',
    '= minimal allows no replication; use replica or logical',
  ),
  need(
    'wal_log_hints',
    (values, { hasChecksums }) => !hasChecksums && !isOn(values, 'wal_log_hints'),
    'must stay on: without it or data checksums, pg_rewind could not rejoin a former master',
  ),
  {
    names: ['sync_replication_slots', 'wal_level'],
    isUnmet: (values, { major, isLogical }) =>
      major < since.effectiveWalLevel &&
      isOn(values, 'sync_replication_slots') &&
      !(isLogical && wordOf(values, 'wal_level') === 'logical'),
    text: 'sync_replication_slots may be on only while wal_level = logical is in force, or PostgreSQL 17.5 and older shut down; set wal_level=logical and restart before you switch it on, and switch it off before you lower wal_level',
  },
  {
    names: ['huge_pages', 'shared_memory_type'],
    isUnmet: (values) => isOn(values, 'huge_pages') && wordOf(values, 'shared_memory_type') === 'sysv',
    text: 'huge_pages = on needs shared_memory_type = mmap, or the server would not start',
  },
  need(
    'db_user_namespace',
    (values) => isOn(values, 'db_user_namespace'),
    "must stay off: the server would look for the workers' role under another name",
  ),
  need(
    'unix_socket_permissions',
    (values) => ((parseInteger(values.get('unix_socket_permissions') ?? '') ?? 0o777) & 0o200) === 0,
    "must let the server's user write, as 0700 does: the worker connects through the socket",
  ),
  need(
    'wal_receiver_status_interval',
    (values) => timeOf(values, 'wal_receiver_status_interval', 's') === 0,
    'must be at least 1s: without it a standby does not report its position, and synchronous commits stall',
  ),
  ...['pre_auth_delay', 'post_auth_delay'].map((name) =>
    need(
      name,
      (values) => (timeOf(values, name, 's') ?? 0) > 0,
      'must stay 0: the workers would take a server with such slow logins for failed',
    ),
  ),
  ...['statement_timeout', 'transaction_timeout', 'idle_session_timeout'].map((name) =>
    minTimeout(name, 100, "it could end a worker's session before that has lifted the limit"),
  ),
  ...['wal_sender_timeout', 'wal_receiver_timeout', 'tcp_user_timeout'].map((name) =>
    minTimeout(name, 1000, 'every short delay would break replication'),
  ),
  need(
    senderTimeoutSetting,
    (values) => senderTimeoutMs(values.get(senderTimeoutSetting) ?? '') < safeSenderTimeoutMs,
    `must be -1 or at least ${safeSenderTimeoutMs / 1000}s: the master could stop before its standbys have all WAL, and then a switchover fails; give a logical consumer a shorter time in the options of its conninfo`,
  ),
];

export function unmetNeeds({ changed, now, next }: Transition, server: RunningServer): readonly string[] {
  return needs
    .filter(({ names }) => names.some((name) => changed.includes(name)))
    .filter(({ isUnmet }) => isUnmet(next, server) && !isUnmet(now, server))
    .map(({ text }) => text);
}

/** The module may leave the list only while the gate is off. `listed` is the list before the change. */
export function gateProblems(listed: string | undefined, next: Values): readonly string[] {
  const list = next.get(preloadSetting) ?? '';
  if (!loadsGate(listed ?? '') || loadsGate(list) || isOff(next, gateSetting)) return [];
  return [
    `${preloadSetting} would lose pg_keeper, the commit gate; set it to '${withGate(list)}', or add ${gateSetting}=off to do without the gate`,
  ];
}

/** Limits below what the server or the cluster has in use. */
export function useProblems({ changed, next }: Omit<Transition, 'now'>, use: ServerUse): readonly string[] {
  const numberOf = (name: string, initial: number): number => parseInteger(next.get(name) ?? '') ?? initial;
  const reserved = numberOf('superuser_reserved_connections', 3) + numberOf('reserved_connections', 0);
  const connections = ['max_connections', 'superuser_reserved_connections', 'reserved_connections'];
  const minimums: readonly (readonly [
    names: readonly string[],
    initial: number,
    least: number,
    why: string,
  ])[] = [
    [
      connections,
      100,
      reserved + use.workerSessions + 1,
      `${reserved} connections are reserved, and pgkeeper uses ${use.workerSessions}`,
    ],
    [['max_wal_senders'], 10, use.nodes + 1, 'each standby needs one, and a fresh copy needs two'],
    [['max_replication_slots'], 10, use.slots, 'the server needs that many slots'],
    [
      [use.major < since.ownLimitOfOrigins ? 'max_replication_slots' : 'max_active_replication_origins'],
      10,
      use.origins,
      'the server has that many replication origins',
    ],
    [
      ['max_prepared_transactions'],
      0,
      use.preparedTransactions,
      'the server has that many prepared transactions',
    ],
  ];
  const problems = minimums.flatMap(([names, initial, min, why]) => {
    const [name = ''] = names;
    const isChanged = names.some((one) => changed.includes(one));
    return isChanged && numberOf(name, initial) < min ? [`${name} must be at least ${min}: ${why}`] : [];
  });
  if (changed.includes('wal_level') && wordOf(next, 'wal_level') !== 'logical' && use.logicalSlots > 0)
    problems.push('wal_level must stay logical: the server has a logical replication slot; drop that first');
  return problems;
}
