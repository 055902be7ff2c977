/** What the move does with each key of Patroni 2 to 4. Pure. */
import { isSection, type Section, sectionAt, valueAt } from '../../process/managers/patroni-config.js';

const words = (text: string): readonly string[] => text.split(/\s+/);

/** Carried over, named as lost, or refused by member-verdict.ts, cluster-verdict.ts and tags.ts. */
const handled = {
  file: 'name scope restapi postgresql watchdog tags citus consul kubernetes',
  restapi:
    'listen certfile keyfile keyfile_password ciphers verify_client http_extra_headers https_extra_headers',
  postgresql: `listen connect_address data_dir config_dir bin_dir authentication parameters recovery_conf custom_conf pg_hba
    pg_ident use_slots create_replica_methods create_replica_method callbacks pre_promote before_stop`,
  dcs: `ttl maximum_lag_on_failover synchronous_mode synchronous_mode_strict synchronous_node_count pause postgresql
    standby_cluster slots permanent_slots permanent_replication_slots`,
};

type Place = keyof typeof handled;
type Row = readonly [place: Place, keys: string, text: string];

const irrelevant: readonly Row[] = [
  ['file', 'namespace etcd etcd3 zookeeper exhibitor raft', 'there is no DCS'],
  ['file', 'log ctl thread_pool_size thread_stack_size', "they concern Patroni's own programs"],
  ['file', 'bootstrap', 'it applies only to a new cluster'],
  [
    'restapi',
    'authentication auth allowlist allowlist_include_members cafile',
    'they guard the writing methods, which are gone',
  ],
  [
    'restapi',
    'connect_address request_queue_size server_tokens thread_pool_size',
    "they concern Patroni's own web server",
  ],
  [
    'postgresql',
    'pgpass database use_unix_socket use_unix_socket_repl',
    "they concern Patroni's own sessions",
  ],
  ['postgresql', 'pg_ctl_timeout', 'the worker waits while a start makes progress'],
  ['postgresql', 'proxy_address', 'it is only published in the DCS'],
  ['dcs', 'loop_wait retry_timeout failsafe_mode max_timelines_history', 'there is no DCS'],
  ['dcs', 'check_timeline', 'every election compares the timelines'],
  ['dcs', 'ignore_slots', 'the workers drop no slot of a user on the master'],
];

/** Named unless the value is `true`, with which Patroni behaves as pgkeeper does. use_pg_rewind is off by default. */
const changed: readonly Row[] = [
  [
    'postgresql',
    'basebackup',
    'copies use pg_basebackup without these options, unless you set pg_keeper.clone_command',
  ],
  ['postgresql', 'rewind', 'pg_rewind runs without these options'],
  ['postgresql', 'bin_name', 'the programs must have their usual names'],
  ['postgresql', 'use_pg_rewind', 'a former master is rewound, and the WAL that only it had is set aside'],
  [
    'postgresql',
    'remove_data_directory_on_rewind_failure remove_data_directory_on_diverged_timelines',
    'a node that cannot be rewound gets a fresh copy',
  ],
  ['dcs', 'primary_start_timeout master_start_timeout', 'a crashed master is replaced at once'],
  ['dcs', 'primary_stop_timeout master_stop_timeout', 'pg_keeper.shutdown_timeout limits a stop'],
  ['dcs', 'maximum_lag_on_syncnode', 'a synchronous standby is replaced only when it stops confirming'],
  ['dcs', 'member_slots_ttl', "an absent node's slot stays until del-node, or until max_slot_wal_keep_size"],
];

const keysAt = (place: Place): readonly string[] =>
  [
    handled[place],
    ...[...irrelevant, ...changed].flatMap(([at, keys]) => (at === place ? keys : [])),
  ].flatMap(words);

/** By section. The keys of a section that is not listed here need no answer of their own. */
const inFile = { '': keysAt('file'), restapi: keysAt('restapi'), postgresql: keysAt('postgresql') };
const inDcs = { '': keysAt('dcs'), postgresql: inFile.postgresql };

export function changedKeys(config: Section): readonly string[] {
  return changed.flatMap(([place, keys, text]) =>
    words(keys)
      .filter(
        (key) =>
          (valueAt(config, place === 'dcs' ? key : `${place}.${key}`) ?? key !== 'use_pg_rewind') !== true,
      )
      .map((key) => `${key}: ${text}`),
  );
}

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
