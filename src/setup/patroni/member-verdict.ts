/** `--from-patroni`: what becomes of the configuration of this member. Pure. */
import { isIPv6 } from 'node:net';
import { resolve } from 'node:path';
import { since } from '../../core/formats/postgres-versions.js';
import type { SettingValues } from '../../host/machine/options.js';
import {
  mergeSections,
  type Section,
  sectionAt,
  textAt,
  valueAt,
} from '../../process/managers/patroni-config.js';
import { parseBoolean, parseQuantity } from '../../text/setting-values.js';
import type { ClusterFacts, Inspection } from './inspect.js';
import { changedKeys, copyMethodsOf, unknownFileKeys } from './known-keys.js';
import { parseAddress } from './rest-api.js';
import { permanentLogicalSlots } from './slot-names.js';
import { lostTags, priorityOf } from './tags.js';
import { carried, combined, type Part, type Verdict } from './verdict.js';

export interface MemberContext {
  readonly major: number;
  /** The values of --set. */
  readonly given: SettingValues;
  readonly isReplica: boolean;
  /** The programs on this host that may read Patroni's keys in the DCS. */
  readonly dcsReaders: readonly string[];
  /** The names of Patroni's variables, which its server has inherited. */
  readonly variables: readonly string[];
  /** Patroni can open the watchdog's device. */
  readonly hasWatchdog: boolean;
  /** --no-service was given, and a unit has started Patroni at boot. */
  readonly losesBootStart: boolean;
  readonly hostWarnings?: readonly string[];
}

export function memberVerdict(
  { local, folder, name }: Pick<Inspection, 'local' | 'folder' | 'name'>,
  { dynamic, members }: ClusterFacts,
  context: MemberContext,
): Verdict {
  const { given } = context;
  // The running member's tags count. Its file may have been edited without a reload.
  const own = members.find((member) => member.name === name);
  const priority = priorityOf(own?.tags ?? {});
  const scope = textAt(local, 'scope');
  return combined([
    scope === undefined ? {} : carried('scope', { 'pg_keeper.cluster_name': scope }, given),
    priority === 100
      ? {}
      : carried(`the failover tags of ${name}`, { 'pg_keeper.priority': String(priority) }, given),
    listenerPart(local, folder, given),
    recoveryPart(mergeSections(dynamic, local), context),
    carried('/metrics', { 'pg_keeper.patroni_metrics': 'on' }, given),
    {
      warnings: [
        ...surroundings(dynamic),
        ...changedKeys(mergeSections(dynamic, local)),
        ...(context.hostWarnings ?? []),
      ],
    },
    logicalSlotSettings(dynamic, context.major),
    {
      carriedOver: [
        "postgresql.parameters, pg_hba and pg_ident: they stay in the server's files, which are now yours to edit. Every node gets the leader's client rules",
      ],
      lost: [
        ...(own === undefined ? [] : lostTags(own)),
        ...lostCommands(local),
        ...lostServices(local, context),
      ],
      unknownKeys: unknownFileKeys(local),
      obstacles: [
        ...(own === undefined
          ? [`Patroni's cluster has no member ${name}; restart Patroni if its file has changed`]
          : []),
        ...otherKinds(local, dynamic),
      ],
    },
  ]);
}

/** These programs may run on any host, so no command can look for them. */
function surroundings(dynamic: Section): readonly string[] {
  return [
    `the leader's and the members' keys in the DCS expire ${textAt(dynamic, 'ttl') ?? 30} s after the move. First stop confd, also on the load balancers, or it removes every server from HAProxy. Let vip-manager ask the REST port`,
    'the REST port is closed for 2 to 5 s. HAProxy with "fastinter 1s fall 3" allows 2 s, and may end the sessions: first raise fall to 10',
  ];
}

function otherKinds(local: Section, dynamic: Section): readonly string[] {
  const isStandbyCluster = ['host', 'port', 'restore_command'].some(
    (key) => textAt(dynamic, `standby_cluster.${key}`) !== undefined,
  );
  return [
    ...(isStandbyCluster
      ? [
          'this is a standby cluster, which has no master. Move the main cluster, and join these servers to it as replicas',
        ]
      : []),
    ...('citus' in local
      ? ["this is a Citus cluster, and pgkeeper would not tell the coordinator of a worker's new master"]
      : []),
  ];
}

function listenerPart(local: Section, folder: string, given: SettingValues): Part {
  const { host, port } = parseAddress(textAt(local, 'restapi.listen') ?? '', 8008);
  const cert = textAt(local, 'restapi.certfile');
  const key = textAt(local, 'restapi.keyfile') ?? cert;
  const has = (name: string): boolean => valueAt(local, `restapi.${name}`) !== undefined;
  const settings = {
    'pg_keeper.http_listen': `${isIPv6(host) ? `[${host}]` : host || '*'}:${port}`,
    ...(cert === undefined || key === undefined
      ? {}
      : {
          'pg_keeper.http_cert_file': resolve(folder, cert),
          'pg_keeper.http_key_file': resolve(folder, key),
        }),
  };
  return {
    ...carried('restapi', settings, given),
    replaced: ["the REST API's POST, PUT and PATCH: use pgkeeper's commands. The role checks stay"],
    lost: [
      ...(textAt(local, 'restapi.verify_client') === 'required'
        ? [
            'restapi.verify_client: the listener asks for no client certificate; pg_keeper.http_token_file protects its data',
          ]
        : []),
      ...['http_extra_headers', 'https_extra_headers', 'ciphers']
        .filter(has)
        .map((name) => `restapi.${name}`),
    ],
    obstacles:
      has('keyfile_password') && !('pg_keeper.http_key_file' in given)
        ? [
            'the worker cannot use a key with a password, so the REST port would stay closed; give a plain copy of the key with --set pg_keeper.http_key_file=FILE',
          ]
        : [],
  };
}

/** Patroni writes these only on a standby, but the leader needs them when it becomes one. */
function recoveryPart(config: Section, { isReplica }: MemberContext): Part {
  const setting = (name: string): string | undefined =>
    textAt(config, `postgresql.parameters.${name}`) ?? textAt(config, `postgresql.recovery_conf.${name}`);
  const commands = ['restore_command', 'archive_cleanup_command'].flatMap((name) => {
    const value = setting(name);
    return value === undefined ? [] : [[name, value] as const];
  });
  const isDelayed = (parseQuantity(setting('recovery_min_apply_delay') ?? '0')?.amount ?? 0) > 0;
  return {
    settings: Object.fromEntries(commands),
    // A command may have a secret, so it is not shown.
    carriedOver: commands.map(([name]) => `recovery_conf.${name}`),
    obstacles:
      isDelayed && !isReplica
        ? ['this member has recovery_min_apply_delay, so it cannot be a node; move it with join --replica']
        : [],
  };
}

function logicalSlotSettings(dynamic: Section, major: number): Part {
  const keepsCopies = major >= since.decodingOnStandbys && permanentLogicalSlots(dynamic).length > 0;
  return keepsCopies ? { settings: { hot_standby_feedback: 'on' } } : {};
}

/** Debian's method only wraps pg_basebackup. */
const plainCopies = ['basebackup', 'pg_clonecluster'];

/** These can stand both in the file and in the DCS. */
export function lostCommands(config: Section): readonly string[] {
  const has = (key: string): boolean => textAt(config, `postgresql.${key}`) !== undefined;
  return [
    ...Object.keys(sectionAt(config, 'postgresql.callbacks')).map(
      (name) =>
        `the callback ${name}: pg_keeper.role_command runs at each change of role, with other arguments`,
    ),
    ...(has('pre_promote') ? ['pre_promote: pg_keeper.fencing_command does that job'] : []),
    ...(has('before_stop') ? ['before_stop: pg_keeper.pgbouncer pauses pools for a switchover'] : []),
    ...copyMethodsOf(config)
      .filter((method) => !plainCopies.includes(method))
      .map(
        (method) =>
          `the copy method ${method}: copies use pg_basebackup, unless you set pg_keeper.clone_command`,
      ),
  ];
}

/** Those of Patroni, of Python, of systemd and of a login. */
const usualVariable =
  /^(PATRONI_|PYTHON|LC_|XDG_|SUDO_|SSH_|LISTEN_|MEMORY_PRESSURE_|SYSTEMD_|WATCHDOG_)|_DIRECTORY$|^(PATH|HOME|LANG|LANGUAGE|LOGNAME|USER|SHELL|SHLVL|TERM|MAIL|PWD|OLDPWD|_|LS_COLORS|INVOCATION_ID|JOURNAL_STREAM|NOTIFY_SOCKET|PGDATA|PGUSER)$/;

/** The standbys will stream as the workers' role, with a password. */
function lostReplicationOptions(local: Section): readonly string[] {
  const login = sectionAt(local, 'postgresql.authentication.replication');
  const demands = ['sslmode', 'channel_binding', 'gssencmode'].filter((key) =>
    (key === 'sslmode' ? /^verify/ : /^require/).test(textAt(login, key) ?? ''),
  );
  const keys = [...demands, ...('sslcert' in login ? ['sslcert'] : [])];
  return keys.length === 0
    ? []
    : [
        `${keys.join(', ')} of the replication login: the nodes use a password, and verify no certificate until you set that up (docs/tls.md)`,
      ];
}

function lostServices(local: Section, context: MemberContext): readonly string[] {
  const { dcsReaders, hasWatchdog, losesBootStart } = context;
  const variables = context.variables.filter((name) => !usualVariable.test(name));
  const watchdog = (textAt(local, 'watchdog.mode') ?? 'automatic').toLowerCase();
  return [
    ...lostReplicationOptions(local),
    ...(variables.length === 0
      ? []
      : [
          `the variables ${variables.join(', ')} of Patroni's environment, at the server's next start. If archive_command or another command needs one, give it to the server's and the worker's unit before pgkeeper restart`,
        ]),
    ...(losesBootStart ? ['the start of the server at boot: with --no-service, no unit starts it'] : []),
    ...(watchdog.startsWith('require') || (watchdog.startsWith('auto') && hasWatchdog)
      ? [
          'the watchdog: a guard process and the commit gate stop a master without a lease, but nothing resets the host',
        ]
      : []),
    ...(parseBoolean(textAt(local, 'consul.register_service') ?? 'off') === true
      ? ["the service in Consul: register it yourself, with a check of the REST port's /primary"]
      : []),
    ...('kubernetes' in local ? ['the labels and endpoints in Kubernetes'] : []),
    ...dcsReaders.map((program) => `the keys in the DCS, which ${program} on this host may read`),
  ];
}
