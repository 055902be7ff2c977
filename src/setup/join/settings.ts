/** `pgkeeper join`: which settings of the master the new node takes over. Pure. */
import { basename } from 'node:path';
import type { SettingValues } from '../../host/machine/options.js';
import { workersOverrides } from '../../host/machine/server-settings.js';
import type { Limit } from '../../host/standby/limits.js';
import type { FileEntry } from '../../process/configuration-file.js';
import { lastValue } from '../../process/configuration-file.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import { isDefaultKeepalive } from '../../settings/keepalives.js';
import { memoryFileName } from '../../settings/memory-sizes.js';
import type { FileSetting } from './source.js';

/** Names, addresses and paths of one host, and what its worker manages. protection.ts deals with some files. */
const ofOneNode =
  /^(port|listen_addresses|cluster_name|data_directory|\w+_file|\w+_dir|unix_socket_directories|stats_temp_directory|log_directory|primary_\w+|recovery_(target\w*|min_apply_delay)|pg_keeper\.(node_name|conninfo|data_directory|bin_directory|priority|start_command|stop_command|fenced|diverged|http_\w+_file))$/;

export function lastValues(settings: readonly FileSetting[]): SettingValues {
  return Object.fromEntries(settings.map(({ name, value }) => [name, value]));
}

/** The settings that should be the same on every node, without those of `pgkeeper set` and the sized ones. */
export function sharedSettings(master: readonly FileSetting[]): SettingValues {
  const isShared = ({ name, value, file }: FileSetting): boolean =>
    !ofOneNode.test(name) &&
    !isDefaultKeepalive(name, value) &&
    ![setFileName, memoryFileName].includes(basename(file)) &&
    !(workersOverrides.includes(name) && basename(file) === 'postgresql.auto.conf') &&
    (name !== 'pg_keeper.http_listen' || /^(\*|0\.0\.0\.0|\[::\]):/.test(value));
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

/** The settings that decide, beside the rules, who gets in and how well a session is protected. */
export function protectingSettings(shared: SettingValues): SettingValues {
  const protects =
    /^(ssl_(ciphers|tls13_ciphers|ecdh_curve|groups|prefer_server_ciphers|m(in|ax)_protocol_version)|password_encryption|scram_iterations|authentication_timeout|db_user_namespace|krb_caseins_users|gss_accept_delegation|oauth_validator_libraries|unix_socket_(group|permissions))$/;
  return Object.fromEntries(Object.entries(shared).filter(([name]) => protects.test(name)));
}

/** Nobody expects these to be taken over. */
const identity =
  /^(port|listen_addresses|cluster_name|data_directory|(hba|ident|hosts|external_pid)_file|unix_socket_directories|stats_temp_directory|primary_\w+|recovery_target\w*|pg_keeper\.(node_name|conninfo|data_directory|fenced|diverged))$/;

/** The names of the master's settings that have another value in `own`, apart from the `chosen` ones. */
export function leftSettings(
  master: readonly FileSetting[],
  own: readonly FileEntry[],
  chosen: SettingValues,
): readonly string[] {
  const unsized = lastValues(
    master.filter(
      ({ name, value, file }) => basename(file) !== memoryFileName && !isDefaultKeepalive(name, value),
    ),
  );
  // A restore turns the master's listener off. That is no choice that this node could lack.
  const { 'pg_keeper.http_listen': listen, ...others } = unsized;
  return Object.keys(differingFrom(own, listen === 'off' ? others : unsized)).filter(
    (name) => !identity.test(name) && !workersOverrides.includes(name) && !(name in chosen),
  );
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
