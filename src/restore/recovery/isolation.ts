/** Which settings of a backup would reach outside the restored server, and how to turn them on again. Pure. */

import { type HostConfig, wholeText } from '../../backup/setup/config-file.js';
import { originOf, parseConfig } from '../../backup/setup/config-text.js';
import { isUsersConfig, reuseFlag } from '../../backup/setup/decision.js';
import { archiveCommand, backupSettings } from '../../backup/setup/settings.js';
import { maskConninfo } from '../../core/formats/conninfo.js';
import type { SettingValues } from '../../host/machine/options.js';
import { shellWord } from '../../terminal/command-advice.js';
import { parseBoolean } from '../../text/setting-values.js';

const keeper = (...names: readonly string[]): readonly string[] => names.map((name) => `pg_keeper.${name}`);
const hooks = ['after', 'fencing', 'async', 'role', 'event', 'start', 'stop'].map((one) => `${one}_command`);

/** It is on by default. A job names its server by host and port, which may be the old cluster's. */
const cronSwitch = 'cron.launch_active_jobs';

const groups: Readonly<Record<string, readonly string[]>> = {
  archiving: ['archive_mode', 'archive_command', 'archive_library'],
  'commands of recovery': ['restore_command', 'archive_cleanup_command', 'recovery_end_command'],
  hooks: keeper(...hooks),
  PgBouncer: keeper('pgbouncer'),
  'the jobs of pg_cron': [cronSwitch],
  clone_command: keeper('clone_command'),
  'scheduled backups': keeper('backup_command'),
  'restore tests': keeper('restore_test_every'),
  'the HTTP listener': keeper('http_listen'),
  host_setup: keeper('host_setup'),
  'waiting for the old standbys': ['synchronous_standby_names', 'synchronized_standby_slots'],
  primary_conninfo: ['primary_conninfo'],
};

const outward: readonly string[] = Object.values(groups).flat();

export const reachesOutside = (name: string): boolean => outward.includes(name);

export const offValueOf = (name: string): string =>
  ['archive_mode', ...keeper('http_listen', 'restore_test_every'), cronSwitch].includes(name) ? 'off' : '';

/** The worker reads the desired values of these from the files, so an empty value would count as a choice. */
export const mustBeUnset = (name: string): boolean => name.startsWith('synchron') && reachesOutside(name);

const ofOneNode =
  /^(port|listen_addresses|unix_socket_directories|data_directory|(config|hba|ident|hosts|external_pid|promote_trigger)_file|stats_temp_directory|primary_(conninfo|slot_name)|recovery_(target\w*|min_apply_delay)|pg_keeper\.(node_name|conninfo|data_directory|bin_directory|priority|fenced|diverged))$/;

/** The addresses, paths and state of the node from which the backup was taken. That node may run on this host. */
export function isOfOldNode(name: string, value: string | null): boolean {
  return ofOneNode.test(name) || (name === 'log_directory' && value?.startsWith('/') === true);
}

/** The values that reach outside, among a server's settings. */
export function outwardSettings(values: ReadonlyMap<string, string>): SettingValues {
  const isOn = ([name, value]: readonly [string, string]): boolean =>
    reachesOutside(name) &&
    value.trim() !== '' &&
    !(offValueOf(name) === 'off' && parseBoolean(value) === false);
  const hasCron = /\bpg_cron\b/.test(values.get('shared_preload_libraries') ?? '');
  const all = new Map([...(hasCron ? [[cronSwitch, 'on'] as const] : []), ...values]);
  // The conninfo is never needed again, and may hold a password.
  return Object.fromEntries(
    [...all].filter(isOn).map(([name, value]) => [name, name === 'primary_conninfo' ? '' : value]),
  );
}

export interface Subscription {
  readonly database: string;
  /** Quoted for SQL, like `slot`. */
  readonly name: string;
  readonly slot: string | null;
  readonly wasEnabled: boolean;
}

export interface TurnedOff {
  readonly what: string;
  readonly settings: readonly string[];
  /** The shell command that turns it on. Null if pgkeeper does that by itself, or if a copy must not get the old value. */
  readonly command: string | null;
  readonly advice: string | null;
  /** For archiving: the command that goes on in the old archive instead. */
  readonly reuseCommand?: string;
}

/** `reuseCommand` follows its condition on one line, so that a pasted block of lines never runs it. */
export function turnedOffLines({ what, command, advice, reuseCommand }: TurnedOff): readonly string[] {
  return [
    `- ${what}${advice === null ? '' : `. ${advice}`}`,
    ...(command === null ? [] : [`    ${command}`]),
    ...(reuseCommand === undefined
      ? []
      : [`  Only if the old cluster is gone for good, go on in its archive instead: ${reuseCommand}`]),
  ];
}

const advice: Readonly<Record<string, string>> = {
  archiving:
    'Put the command for an archive of its own into NEW_ARCHIVE. Do this before nodes join and clients write, while pg_wal has all WAL of the new timeline. Then take a new backup.',
  'the jobs of pg_cron': 'First check nodename and nodeport in cron.job.',
  clone_command: 'It must restore a backup that was taken from this cluster.',
  'the HTTP listener': 'Its port must be free on this host.',
  host_setup: 'So join sets up neither a pool nor backups on a new host.',
  'waiting for the old standbys': 'Use the names of the new nodes. With auto_sync, none are needed.',
  primary_conninfo: 'The worker writes a new one when this node becomes a standby.',
};

export interface Addresses {
  /** The conninfo of the new node. Without it, a command could reach another server on this host. */
  readonly conninfo: string;
  readonly socketFolder: string;
  readonly port: number;
}

export function psqlCommand(database: string, sql: string, { socketFolder, port }: Addresses): string {
  const words = [database, 'psql', '-h', socketFolder, '-p', String(port), '-c', sql];
  return `PGDATABASE=${words.map(shellWord).join(' ')}`;
}

/** The two lines of `backup setup` that work with this host's file of pgBackRest. */
function setupLines(dataDirectory: string, config: HostConfig | null) {
  const line = (flags: string): string =>
    `pgkeeper backup setup ${flags}-D ${shellWord(dataDirectory)} --restart`;
  // Without the flag, the command refuses a repository that has WAL.
  if (config !== null && isUsersConfig(config))
    return {
      first: `First put an empty repository into ${config.path}, such as another repo1-path.`,
      command: line(''),
      reuseCommand: line(`${reuseFlag} `),
    };
  const old =
    config === null || originOf(config.text) === 'unused' ? '' : parseConfig(wholeText(config)).repository;
  return {
    first: `Put an empty directory${old.startsWith('s3:') ? ', or another s3://BUCKET/PATH of the same storage,' : ''} into NEW_REPOSITORY.`,
    command: line(`--repository "\${NEW_REPOSITORY:?}" `),
    reuseCommand: line(
      `--repository ${old === '' ? `"\${OLD_REPOSITORY:?}"` : shellWord(old)} ${reuseFlag} `,
    ),
  };
}

/** Where `backup setup` can do it, it replaces the lines for archiving, and for the values that it would set itself. */
function ofBackupSetup(
  former: SettingValues,
  dataDirectory: string | null,
  config: HostConfig | null,
): readonly TurnedOff[] {
  if (dataDirectory === null || former['archive_command'] !== archiveCommand || 'archive_library' in former)
    return [];
  const { first, ...lines } = setupLines(dataDirectory, config);
  const usual = Object.keys(backupSettings).filter((name) => former[name] === backupSettings[name]);
  return [
    {
      what: 'archiving',
      settings: [...['archive_mode', 'archive_command'].filter((name) => name in former), ...usual],
      ...lines,
      advice: `This also turns on backups, clone_command and restore tests. ${first} Do this before nodes join and clients write, while pg_wal has all WAL of the new timeline.`,
    },
  ];
}

/** `dataDirectory` is null for a node on which `backup setup` cannot run. */
export function turnedOff(
  former: SettingValues,
  subscriptions: readonly Subscription[],
  addresses: Addresses,
  dataDirectory: string | null = null,
  config: HostConfig | null = null,
): readonly TurnedOff[] {
  const ofSetup = ofBackupSetup(former, dataDirectory, config);
  const covered = ofSetup.flatMap(({ settings }) => settings);
  const { conninfo } = addresses;
  const line = (...words: readonly string[]): string => words.map(shellWord).join(' ');
  const hasSecret = (name: string): boolean => maskConninfo(former[name] ?? '') !== (former[name] ?? '');
  const variableOf = (name: string): string => name.replace('pg_keeper.', '').toUpperCase();
  const ofSettings = Object.entries(groups).flatMap(([what, names]): TurnedOff[] => {
    const settings = names.filter((name) => name in former && !covered.includes(name));
    if (settings.length === 0) return [];
    // A pasted line must not write into the old archive. The shell refuses it while the variable is not set.
    const wordOf = (name: string, isReuse: boolean): string => {
      if (name === 'archive_command' && !isReuse) return `"\${NEW_ARCHIVE:?}"`;
      return hasSecret(name) ? `"\${${variableOf(name)}:?}"` : shellWord(former[name] ?? '');
    };
    // A masked password would be set as it is printed.
    const secrets = settings
      .filter(hasSecret)
      .map(
        (name) =>
          ` Put this, with its password, into ${variableOf(name)}: ${maskConninfo(former[name] ?? '')}`,
      );
    const isArchive = settings.includes('archive_command');
    const old = isArchive ? ` The old command was: ${maskConninfo(former['archive_command'] ?? '')}` : '';
    const restart = settings.includes('archive_mode')
      ? ` && ${line('pgkeeper', 'restart', '--pending', '-d', conninfo)}`
      : '';
    const commandOf = (isReuse: boolean): string =>
      `pgkeeper set ${settings.map((name) => `${name}=${wordOf(name, isReuse)}`).join(' ')} -d ${shellWord(conninfo)}${restart}`;
    return [
      {
        what,
        settings,
        command: ['primary_conninfo', 'host_setup'].includes(what) ? null : commandOf(false),
        ...(isArchive ? { reuseCommand: commandOf(true) } : {}),
        advice: `${advice[what] ?? ''}${old}${secrets.join('')}`.trim() || null,
      },
    ];
  });
  const ofSubscriptions = subscriptions.map(({ database, name, slot, wasEnabled }) => {
    const changes = [
      ...(slot === null ? [] : [`SET (slot_name = ${slot})`]),
      ...(wasEnabled ? ['ENABLE'] : []),
    ];
    const sql = changes.map((change) => `ALTER SUBSCRIPTION ${name} ${change}`).join('; ');
    return {
      what: `the subscription ${name} in the database ${database}`,
      settings: [],
      command: psqlCommand(database, sql, addresses),
      advice:
        'The old cluster uses the same slot. The publisher does not send again what that cluster has confirmed.',
    };
  });
  return [...ofSetup, ...ofSettings, ...ofSubscriptions];
}
