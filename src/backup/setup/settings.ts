/** The settings of `backup setup`, and which of them a cluster lacks. Pure. */
import { usualArchiveTimeout } from '../../cluster/diagnosis/prerequisites/archiving.js';
import type { SettingValues } from '../../host/machine/options.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { refused } from '../../terminal/exit-codes.js';
import { parseBoolean } from '../../text/setting-values.js';
import { shellWord } from '../../text/shell-word.js';
import { type Content, type Options, stanza } from './config-text.js';
import { optionsWithoutFlag, s3Flags } from './s3-options.js';

export const archiveCommand = `pgbackrest --stanza=${stanza} archive-push %p`;
export const cloneCommand = `pgbackrest --stanza=${stanza} --pg1-path=%d restore`;

const backupName = 'pg_keeper.backup_command';
const statusFileName = 'pg_keeper.backup_status_file';

export const backupSettings: SettingValues = {
  [backupName]: `pgbackrest --stanza=${stanza} --type=%v backup`,
  'pg_keeper.clone_command': cloneCommand,
  'pg_keeper.restore_test_every': '7d',
};

export const settingNames: readonly string[] = [
  ...['archive_mode', 'archive_command', 'archive_library', 'archive_timeout', statusFileName],
  ...Object.keys(backupSettings),
];

export interface ConfiguredNode {
  readonly name: string;
  /** The values of `settingNames` in its files. */
  readonly settings: SettingValues;
}

export interface SettingsPlan {
  /** These come first, and the others when the archive works. */
  readonly archiving: SettingValues;
  readonly backups: SettingValues;
  /** The user must give backup_command. */
  readonly lacksBackups?: boolean;
  readonly notes: readonly string[];
}

/** The line for a host that lacks this file. On a terminal, it asks for the secrets of S3. */
export function setupLine(file: Pick<Content, 'repository' | 'storage'> | null): string {
  const flags = s3Flags.flatMap(({ flag, option }) => {
    const value = file?.storage.get(option);
    return value === undefined ? [] : ` ${flag} ${shellWord(value)}`;
  });
  // The shell shows this text, and runs nothing, until the variable is set.
  const others = optionsWithoutFlag(file?.storage ?? new Map()).join(' ');
  const secrets =
    others === ''
      ? ''
      : ` --secrets-file "\${SECRETS_FILE:?needs the secrets, and as on the other hosts ${others}}"`;
  return `pgkeeper backup setup --repository ${file === null ? 'DIRECTORY' : shellWord(file.repository)}${flags.join('')}${secrets}`;
}

/** pgBackRest takes a backup only on a repository host, if there is one. Null if no login leads there. */
export function backupCommandFor(options: Options): string | null {
  const host = options.get('repo1-host');
  const usual = backupSettings[backupName] ?? '';
  if (host === undefined) return usual;
  if (options.get('repo1-host-type') === 'tls') return null;
  const word = (text: string): string => shellWord(text).replaceAll('%', '%%');
  const [port, config] = [options.get('repo1-host-port'), options.get('repo1-host-config')];
  return [
    // With a terminal, an interruption reaches that host.
    `${word(options.get('cmd-ssh') ?? 'ssh')} -tt`,
    ...(port === undefined ? [] : [`-p ${word(port)}`]),
    word(`${options.get('repo1-host-user') ?? 'pgbackrest'}@${host}`),
    word(shellWord(options.get('repo1-host-cmd') ?? 'pgbackrest')),
    ...(config === undefined ? [] : [word(shellWord(`--config=${config}`))]),
    usual.replace(/^pgbackrest /, ''),
  ].join(' ');
}

/** The command takes its repository from the host's file, and has the stanza of `backup setup`. */
export function usesHostConfig(command: string | undefined): boolean {
  return new RegExp(`^(\\S*/)?pgbackrest --stanza[= ]${stanza}$`).test(pgBackRestCallOf(command ?? '') ?? '');
}

const isOff = (value = ''): boolean => /^(0+ *[a-z]*)?$/.test(value.trim()) || parseBoolean(value) === false;

export function archives({ settings }: Pick<ConfiguredNode, 'settings'>): boolean {
  return !isOff(settings['archive_mode']) && usesHostConfig(settings['archive_command']);
}

/** The name of the setting with which the user archives in another way. */
export function otherArchiverOf({
  archive_command: command,
  archive_library: library,
}: SettingValues): string | null {
  return library ? 'archive_library' : command && !usesHostConfig(command) ? 'archive_command' : null;
}

/** A command may hold a secret, so the message does not repeat it. */
export function refuseOtherArchiver(nodes: readonly ConfiguredNode[]): void {
  for (const { name, settings } of nodes) {
    const own = otherArchiverOf(settings);
    if (own !== null)
      throw refused(`${name} has an ${own} of your own, which is kept; nothing was changed`, [
        `To give that archive up, run pgkeeper set ${own}='', and then this command again.`,
        'To keep it, set up the backups by hand: docs/backups.md',
      ]);
  }
}

/** `nodes` have passed `refuseOtherArchiver`. A value of the user's is never replaced. */
export function planSettings(nodes: readonly ConfiguredNode[], options: Options = new Map()): SettingsPlan {
  const valuesOf = (name: string): readonly (string | undefined)[] =>
    nodes.map(({ settings }) => settings[name]);
  const chosen = (name: string): string | undefined => valuesOf(name).find((value) => !isOff(value));
  // `init --from-backup` writes "off". That is the user's choice only where backups are running.
  const takesBackups = chosen(backupName) !== undefined || chosen(statusFileName) !== undefined;
  const notes: string[] = [];
  const lacking = (wanted: SettingValues): SettingValues =>
    Object.fromEntries(
      Object.entries(wanted).filter(([name, value]) => {
        const isOwn = (one: string | undefined): boolean =>
          one !== undefined && one !== value && (takesBackups || !isOff(one));
        const isKept =
          valuesOf(name).some(isOwn) || (name === backupName && chosen(statusFileName) !== undefined);
        if (isKept) notes.push(`${name} stays as you have set it`);
        return !isKept && valuesOf(name).some((one) => one !== value);
      }),
    );
  const needed = Object.entries({ archive_mode: 'on', archive_command: archiveCommand })
    .filter(([name]) => valuesOf(name).some(isOff))
    .map(([name, usual]) => [name, chosen(name) ?? usual] as const);
  const command = backupCommandFor(options);
  const lacksBackups = command === null && !takesBackups;
  if (lacksBackups)
    notes.push(
      `backups stay off, because only the repository host can take one; give the command that starts it there: pgkeeper set ${backupName}=COMMAND, and run this again`,
    );
  return {
    archiving: { ...Object.fromEntries(needed), ...lacking({ archive_timeout: usualArchiveTimeout }) },
    backups: lacksBackups ? {} : lacking({ ...backupSettings, [backupName]: command ?? '' }),
    ...(lacksBackups ? { lacksBackups } : {}),
    notes,
  };
}
