/** Derives a flag for each setting from the table of settings, and builds the request to load them. */
import { type Command, Help, Option } from 'commander';
import type { LoadRequest } from '../../settings/load.js';
import {
  type Definition,
  definitions,
  flagName,
  type SettingName,
  withoutFlag,
} from '../../settings/settings.js';
import type { SettingEntry } from '../../settings/sources.js';
import { type ConnectionOptions, conninfoOf, givenConninfo } from './connection-options.js';

export interface SettingsOptions extends ConnectionOptions {
  readonly config?: string;
}

function flagsOf({ name, type }: Definition): string {
  const short = name === 'data_directory' ? '-D, ' : '';
  return `${short}--${flagName(name)} <${type.placeholder.toLowerCase()}>`;
}

/** `used` limits the flags to the settings that the command reads. The default is all settings. */
export function addSettingsOptions(command: Command, used?: readonly SettingName[]): Command {
  command
    .optionsGroup('Settings:')
    .option('--config <file>', "settings file with lines pg_keeper.NAME = 'VALUE', as in postgresql.conf");
  for (const definition of definitions) {
    if (withoutFlag.has(definition.name) || used?.includes(definition.name) === false) continue;
    const fallback = definition.fallback ? ` (default ${definition.fallback})` : '';
    command.addOption(new Option(flagsOf(definition), definition.meaning + fallback));
    for (const alias of definition.aliases ?? [])
      command.addOption(new Option(`--${flagName(alias)} <${definition.type.placeholder}>`).hideHelp());
  }
  if (used === undefined) listOnlyFiles(command);
  return command.optionsGroup('Options:');
}

/** Shortens only the command's help. The completions and the man page keep every flag. */
function listOnlyFiles(command: Command): void {
  const isListed = ({ helpGroupHeading, long }: Option): boolean =>
    helpGroupHeading !== 'Settings:' || ['--config', '--data-directory'].includes(long ?? '');
  command
    .configureHelp({
      ...command.configureHelp(),
      visibleOptions: (self) => new Help().visibleOptions(self).filter(isListed),
    })
    .addHelpText(
      'after',
      '\nEvery setting is also a flag, such as --node-name n1 for pg_keeper.node_name.\nRun "pgkeeper help settings" to see them.',
    );
}

/** commander's name of an option: keepalive-time -> keepaliveTime. */
function camelCase(flag: string): string {
  return flag.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
}

function flagEntries(options: Readonly<Record<string, unknown>>): readonly SettingEntry[] {
  return definitions.flatMap(({ name, aliases }) =>
    [name, ...(aliases ?? [])].flatMap((spelling) => {
      const flag = flagName(spelling);
      const text = options[camelCase(flag)];
      return typeof text === 'string'
        ? [{ name, text, source: { kind: 'flag' as const, flag: `--${flag}` } }]
        : [];
    }),
  );
}

const loadTimeoutMs = 5000;

/** With `isOwnServer`, the flags are those of a worker, whose login must not change with an upgrade. */
export function loadRequestOf(options: SettingsOptions, isOwnServer = false): LoadRequest {
  const given = givenConninfo(options);
  const conninfo = isOwnServer || given === '' ? given : conninfoOf(options);
  const connection: readonly SettingEntry[] =
    conninfo === ''
      ? []
      : [{ name: 'conninfo', text: conninfo, source: { kind: 'flag', flag: '-d, -h, -p, -U' } }];
  return {
    configFile: options.config ?? null,
    env: process.env,
    flags: [...flagEntries(options as Readonly<Record<string, unknown>>), ...connection],
    timeoutMs: loadTimeoutMs,
  };
}
