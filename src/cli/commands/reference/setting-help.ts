/** What `pgkeeper help` prints for a setting. */
import { nameProblem } from '../../../settings/cluster/names.js';
import { inFile } from '../../../settings/misspellings.js';
import {
  type Definition,
  definitions,
  environmentName,
  flagName,
  needsRestart,
  type SettingName,
  sameEverywhere,
  timingSettings,
  withoutFlag,
} from '../../../settings/settings.js';
import { type Entry, entryLines, manualLines, paragraph, timeNote } from './topic-layout.js';

/** Defaults that the table's row does not tell in full. */
const defaults: Readonly<Partial<Record<SettingName, string>>> = {
  hold_time: 'T, which is also the minimum',
  conninfo: "libpq's defaults",
};

function pageOf(name: SettingName): string {
  if (timingSettings.includes(name)) return 'settings.md#change-the-failover-timeout';
  return name === 'worker_grace' ? 'losing-a-worker.md' : 'settings.md';
}

export function settingHelp({ name, type, fallback, meaning }: Definition): string {
  // A default that is no fixed value ends the meaning.
  const [, purpose = meaning, described] = /^(.*) \(default:? (.*)\)$/.exec(meaning) ?? [];
  const shown = defaults[name] ?? described ?? (fallback || 'none');
  const full = inFile(name);
  return [
    `${full}: setting`,
    paragraph(purpose),
    ...timeNote(meaning),
    '',
    `Value:   ${type.placeholder}`,
    `Default: ${shown}`,
    '',
    ...(nameProblem(full) === null
      ? ['To change it on every node:', `  pgkeeper set ${full}=VALUE`, '']
      : []),
    'To change it on one node (the first of these wins):',
    ...(withoutFlag.has(name) ? [] : [`  worker's flag    --${flagName(name)} VALUE`]),
    `  environment      ${environmentName(name)}=VALUE`,
    `  postgresql.conf  ${full} = 'VALUE'`,
    '',
    needsRestart.includes(name)
      ? 'A change needs a restart of the worker.'
      : 'The file needs a reload. A flag or a variable needs a restart of the worker.',
    ...(timingSettings.includes(name)
      ? ['Prefer "pgkeeper set", which changes the nodes in a safe order.']
      : []),
    ...(sameEverywhere.includes(name) ? ['The value must be the same on every node.'] : []),
    '"pgkeeper check --verbose" shows the current value and its source.',
    ...manualLines([pageOf(name)]),
  ].join('\n');
}

const gateMeaning = 'the switch of the commit gate';

export const settingMeanings: readonly Entry[] = [...definitions, { name: 'gate', meaning: gateMeaning }]
  .map(({ name, meaning }) => ({ name, meaning }))
  .sort((a, b) => (a.name < b.name ? -1 : 1));

export function settingList(): string {
  return [
    'The settings of pgkeeper:',
    ...entryLines(settingMeanings),
    '',
    'T is the failover timeout: keepalive_time x keepalive_count.',
    'To see the default of a setting and how to change it: pgkeeper help NAME',
    'In "pgkeeper set" and in postgresql.conf, write pg_keeper.NAME.',
    ...manualLines(['settings.md']),
  ].join('\n');
}

/** The server reads this setting, so the table of the worker's settings lacks it. */
export function gateHelp(): string {
  return [
    'pg_keeper.gate: setting',
    paragraph(`${gateMeaning}; only the server reads it, so it has no flag and no environment variable`),
    '',
    'Value:   on|off',
    'Default: on',
    '',
    'To change it on every node:',
    '  pgkeeper set pg_keeper.gate=VALUE',
    ...manualLines(['gate.md#when-the-gate-is-closed']),
  ].join('\n');
}
