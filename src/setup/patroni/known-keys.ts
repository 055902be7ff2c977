/** The keys of Patroni 2 to 4 that the move has an answer for. Pure. */
import { isSection, type Section, sectionAt, valueAt } from '../../process/managers/patroni-config.js';

const words = (text: string): readonly string[] => text.split(/\s+/);

const postgresql = words(`listen connect_address proxy_address data_dir config_dir bin_dir pgpass database
  authentication parameters recovery_conf custom_conf pg_hba pg_ident pg_ctl_timeout use_unix_socket
  use_unix_socket_repl use_pg_rewind use_slots rewind basebackup remove_data_directory_on_rewind_failure
  remove_data_directory_on_diverged_timelines create_replica_methods create_replica_method callbacks pre_promote
  before_stop`);

/** By section. The keys of a section that is not listed here need no answer of their own. */
const inFile: Readonly<Record<string, readonly string[]>> = {
  '': words(`name scope namespace log ctl bootstrap restapi postgresql watchdog tags citus thread_pool_size
    thread_stack_size etcd etcd3 consul zookeeper exhibitor kubernetes raft`),
  restapi: words(`listen connect_address authentication auth certfile keyfile keyfile_password cafile ciphers
    verify_client allowlist allowlist_include_members http_extra_headers https_extra_headers request_queue_size
    server_tokens thread_pool_size`),
  postgresql,
};

const inDcs: Readonly<Record<string, readonly string[]>> = {
  '': words(`ttl loop_wait retry_timeout maximum_lag_on_failover maximum_lag_on_syncnode max_timelines_history
    primary_start_timeout master_start_timeout primary_stop_timeout master_stop_timeout synchronous_mode
    synchronous_mode_strict synchronous_node_count failsafe_mode check_timeline pause postgresql standby_cluster
    slots permanent_slots permanent_replication_slots ignore_slots member_slots_ttl`),
  postgresql,
};

/** The names of the methods with which Patroni copies a new standby. Each has a section of that name. */
export function copyMethodsOf(config: Section): readonly string[] {
  return ['create_replica_methods', 'create_replica_method']
    .flatMap((key) => valueAt(config, `postgresql.${key}`) ?? [])
    .map(String);
}

function unknownIn(config: Section, known: Readonly<Record<string, readonly string[]>>): readonly string[] {
  return Object.entries(known).flatMap(([section, keys]) =>
    Object.entries(section === '' ? config : sectionAt(config, section))
      .filter(([key, value]) => !keys.includes(key) && !(section === 'postgresql' && isCopyMethod(value)))
      .map(([key]) => (section === '' ? key : `${section}.${key}`)),
  );
}

const isCopyMethod = (value: unknown): boolean => isSection(value) && 'command' in value;

export const unknownFileKeys = (local: Section): readonly string[] => unknownIn(local, inFile);

export const unknownDcsKeys = (dynamic: Section): readonly string[] =>
  unknownIn(dynamic, inDcs).map((key) => `${key} (in patronictl show-config)`);
