/** `pgkeeper join`: which settings of the master the new node takes over. Pure. */
import { basename } from 'node:path';
import type { FileEntry } from '../../../process/configuration-file.js';
import { lastValue } from '../../../process/configuration-file.js';
import { setFileName } from '../../../settings/cluster/set-file.js';
import type { Limit } from '../../standby/limits.js';
import type { FileSetting } from './join-source.js';
import type { SettingValues } from './options.js';
import { workersOverrides } from './server-settings.js';

/** Names, addresses and paths of one host, and what its worker manages. */
const ofOneNode =
  /^(port|listen_addresses|cluster_name|data_directory|\w+_file|\w+_dir|unix_socket_\w+|stats_temp_directory|log_directory|primary_\w+|recovery_(target\w*|min_apply_delay)|pg_keeper\.(node_name|conninfo|data_directory|bin_directory|priority|start_command|stop_command|fenced|diverged|http_\w+_file))$/;

export function lastValues(settings: readonly FileSetting[]): SettingValues {
  return Object.fromEntries(settings.map(({ name, value }) => [name, value]));
}

/** The settings that should be the same on every node, without those of `pgkeeper set`. */
export function sharedSettings(master: readonly FileSetting[]): SettingValues {
  const isShared = ({ name, value, file }: FileSetting): boolean =>
    !ofOneNode.test(name) &&
    basename(file) !== setFileName &&
    !(workersOverrides.includes(name) && basename(file) === 'postgresql.auto.conf') &&
    (name !== 'pg_keeper.http_listen' || value.startsWith('*:'));
  return lastValues(master.filter(isShared));
}

/** The values of `pgkeeper set`. A node needs them for its first start, before its worker can apply them. */
export function clusterSettings(master: readonly FileSetting[]): SettingValues {
  return lastValues(master.filter(({ file }) => basename(file) === setFileName));
}

/** An adopted standby keeps its own tuning. It gets only what the workers need to be the same. */
export function neededByWorkers(shared: SettingValues): SettingValues {
  const needed =
    /^(pg_keeper\..*|synchronous_standby_names|wal_log_hints|max_slot_wal_keep_size|wal_retrieve_retry_interval)$/;
  return Object.fromEntries(Object.entries(shared).filter(([name]) => needed.test(name)));
}

export function differingFrom(own: readonly FileEntry[], settings: SettingValues): SettingValues {
  return Object.fromEntries(
    Object.entries(settings).filter(([name, value]) => lastValue(own, name) !== value),
  );
}

/** A standby does not start with lower limits than those with which the master runs. */
export function raisedLimits(
  limits: readonly Limit[],
  valueHere: (name: string) => string | undefined,
): SettingValues {
  const low = limits.filter(({ name, value, initial }) => Number(valueHere(name) ?? initial) < value);
  return Object.fromEntries(low.map(({ name, value }) => [name, String(value)]));
}
