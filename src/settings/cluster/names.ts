/** Which settings can be the same on every node, and which values a cluster cannot run with. Pure. */

import { parseBoolean } from '../../text/setting-values.js';
import { inFile, suggestion } from '../misspellings.js';
import { definitionOf } from '../settings.js';
import { gateSetting } from '../sources.js';

export const keeperPrefix = 'pg_keeper.';
export const standbyNames = 'synchronous_standby_names';

const words = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));

/** Addresses, names and paths of one host. */
const perNode = words(`port listen_addresses unix_socket_directories cluster_name bonjour_name data_directory
  config_file hba_file ident_file hosts_file external_pid_file stats_temp_directory promote_trigger_file
  recovery_min_apply_delay pg_keeper.node_name pg_keeper.conninfo pg_keeper.data_directory
  pg_keeper.bin_directory`);

const managed = words(`primary_conninfo primary_slot_name wal_retrieve_retry_interval pg_keeper.fenced
  pg_keeper.diverged`);

/** These may be the same on every node, but a difference is no surprise. */
const oftenPerNode =
  /^(ssl_.*_(file|dir)|ssl_passphrase_command|krb_server_keyfile|log_directory|log_filename|syslog_ident|event_source|unix_socket_group|dynamic_library_path|extension_control_path|synchronized_standby_slots)$/;

const perSession = words(
  'transaction_isolation transaction_read_only transaction_deferrable application_name',
);

/** The workers depend on these. */
const mustBeOn = words('hot_standby allow_alter_system track_activities');

/** PostgreSQL only logs a list that it cannot parse, and then loads none of its libraries. */
const libraryList = /^\s*$|^\s*("[^"]+"\s*|[^,"\s][^,"]*)(,\s*("[^"]+"\s*|[^,"\s][^,"]*))*$/;

/** Lower case, and the main spelling of a pg_keeper setting that has an alias. */
export function canonicalName(given: string): string {
  const name = given.trim().toLowerCase();
  const definition = name.startsWith(keeperPrefix)
    ? definitionOf(name.slice(keeperPrefix.length))
    : undefined;
  return definition === undefined ? name : `${keeperPrefix}${definition.name}`;
}

/** Why this setting cannot be set even for one node, or null. */
export function reservedNameProblem(name: string): string | null {
  if (managed.has(name)) return `${name} is managed by pgkeeper on each node, and cannot be set`;
  if (name.startsWith('recovery_target')) return `${name} would keep a standby from following its master`;
  if (perSession.has(name)) return `${name} belongs to one session; use SET there`;
  return /^pg_keeper\.(gate_(order|permit|state|run|clock|version)|permit_state)$/.test(name)
    ? `${name} belongs to the commit gate, and cannot be set; its switch is ${gateSetting}`
    : null;
}

/** Why this setting cannot be set for the whole cluster, or null. */
export function nameProblem(name: string): string | null {
  if (!/^[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*)*$/.test(name) || /^include(_dir|_if_exists)?$/.test(name))
    return `"${name}" is not the name of a setting`;
  if (name === 'cluster_name')
    return `${name} belongs to one node; set it in that node's postgresql.conf, or do you mean ${keeperPrefix}${name}?`;
  if (perNode.has(name)) return `${name} belongs to one node; set it in that node's postgresql.conf`;
  if (definitionOf(name) !== undefined || keeperPrefix + name === gateSetting)
    return `PostgreSQL has no setting ${name}; do you mean ${canonicalName(keeperPrefix + name)}?`;
  const reserved = reservedNameProblem(name);
  if (reserved !== null || name === gateSetting) return reserved;
  const [, own] = /^pg_?keeper\.(.*)$/.exec(name) ?? [];
  if (own === undefined) return null;
  if (definitionOf(own) === undefined) return `there is no setting ${name}${suggestion(own, inFile)}`;
  return name.startsWith(keeperPrefix) ? null : `there is no setting ${name}; write ${keeperPrefix}${own}`;
}

const maxValueBytes = 8 * 1024;

/** For a value that the user gives now. One that is stored already stays valid. */
export function sizeProblem(name: string, value: string): string | null {
  const bytes = Buffer.byteLength(value);
  if (bytes <= maxValueBytes) return null;
  return `the value of ${name} has ${bytes} bytes, and the limit is ${maxValueBytes}; shorten it, or put a long command into a script`;
}

/** Why no cluster can run with this value, or null. Each host checks the rest (validate.ts). */
export function valueProblem(name: string, value: string): string | null {
  if (/(?!\t)\p{Cc}/u.test(value)) return `the value of ${name} must be one line without control characters`;
  if (name === 'wal_level' && value.trim().toLowerCase() === 'minimal')
    return 'wal_level = minimal allows no replication; use replica or logical';
  if (name === gateSetting && typeof parseBoolean(value) !== 'boolean') return `${name} must be on or off`;
  if (mustBeOn.has(name) && parseBoolean(value) === false) return `${name} must stay on: the workers need it`;
  if (name.endsWith('_preload_libraries') && !libraryList.test(value))
    return `${name} must be a list of libraries, separated by commas`;
  if (name === 'pg_keeper.pgbouncer' && /password\s*=|:\/\/[^/@]*:[^/@]*@/.test(value))
    return `${name} has a password, which would be stored in a table; put it into the password file of each worker`;
  return hasPassword(value)
    ? `${name} has a password, which would be stored in a table; read it from a file on each host, or set ${name} in each postgresql.conf`
    : null;
}

/** Finds a password in a conninfo, a URL or a shell command. One that the shell looks up, with $ or `, is none. */
export function hasPassword(value: string): boolean {
  return /(password|secret_access_key)\s*=\s*['"]?[^\s'"$`]|:\/\/[^/@\s]*:[^/@\s$`][^/@\s]*@/i.test(value);
}

/** Shell commands, passwords in a conninfo, and the settings of other extensions. */
export function mayHoldSecret([name, value]: readonly [string, string]): boolean {
  if (name.endsWith('conninfo')) return /password|:\/\//.test(value);
  return /_command$|^pg_keeper\.pgbouncer$|^(?!pg_keeper\.).*\./.test(name);
}

/** The problems that need no server to be found. */
export function changeProblems(changes: Readonly<Record<string, string | null>>): readonly string[] {
  return Object.entries(changes).flatMap(
    ([name, value]) => nameProblem(name) ?? (value === null ? null : valueProblem(name, value)) ?? [],
  );
}

/** True if nodes are expected to have different values. */
export function isNodeSpecific(name: string): boolean {
  // check has a finding of its own for a gate that is off.
  return (
    name === standbyNames || name === gateSetting || oftenPerNode.test(name) || nameProblem(name) !== null
  );
}
