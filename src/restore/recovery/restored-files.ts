/** Takes the old node out of the files of a restored backup, and turns off what would reach outside. */
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, resolve } from 'node:path';
import { backupEnding, fileText } from '../../host/machine/marked-block.js';
import type { SettingValues } from '../../host/machine/options.js';
import { workersOverrides } from '../../host/machine/server-settings.js';
import { contentHere, namedBy } from '../../process/authentication-files.js';
import { changeConfiguration, settingLine } from '../../process/configuration-change.js';
import {
  type FileEntry,
  lastValue,
  parseLine,
  readConfigurationFile,
} from '../../process/configuration-file.js';
import { makeFolder } from '../../process/copy/kept-files.js';
import { isLink } from '../../process/copy/outside-paths.js';
import { moveEntry, removeEntry, replaceFile } from '../../process/files/durable.js';
import { bytesOfText } from '../../process/raw-text.js';
import { recordedSetupSettings } from '../../process/setup-settings.js';
import { removedByRestore } from '../../process/worker-files.js';
import { parseSetFile, type SetLine, setFileName, unappliedRows } from '../../settings/cluster/set-file.js';
import { dropMissingIncludes } from '../../setup/join/configuration.js';
import { pathWithin } from '../../setup/join/files.js';
import { isOfOldNode, mustBeUnset, offValueOf, outwardSettings, reachesOutside } from './isolation.js';

/** The configuration as the command has left it. */
export interface BackupConfiguration {
  /** postgresql.conf and what it includes. Empty if the old node had these outside its data directory. */
  readonly entries: readonly FileEntry[];
  readonly auto: readonly FileEntry[];
  readonly autoText: string;
  /** The backup tool has set up a recovery. */
  readonly hasSignal: boolean;
}

const autoFileOf = (folder: string): string => join(folder, 'postgresql.auto.conf');

/** Leaves postgresql.auto.conf empty, because a server reads it whatever its config_file is. */
export function prepareFiles(folder: string): BackupConfiguration {
  // A link may lead to a file of the old node, which must not be edited.
  for (const path of readdirSync(folder).map((name) => join(folder, name)))
    if (path.endsWith('.conf') && isLink(path)) {
      if (existsSync(path)) replaceFile(path, bytesOfText(fileText(path)));
      else removeEntry(path);
    }
  const entriesOf = (file: string): readonly FileEntry[] => readConfigurationFile(file).entries;
  const configuration = {
    entries: entriesOf(join(folder, 'postgresql.conf')),
    auto: entriesOf(autoFileOf(folder)),
    autoText: fileText(autoFileOf(folder)),
    hasSignal: existsSync(join(folder, 'recovery.signal')),
  };
  replaceFile(autoFileOf(folder), '');
  for (const name of [
    'postmaster.pid',
    'postmaster.opts',
    'pg_replslot',
    'pg_wal/archive_status',
    'lost+found',
  ])
    removeEntry(join(folder, name));
  for (const name of ['pg_replslot', 'pg_wal/archive_status']) makeFolder(join(folder, name));
  return configuration;
}

export interface IsolatedFiles {
  /** The former values of the settings that are off now. */
  readonly former: SettingValues;
  /** The other values of `recordedSetupSettings`. No file has them here. */
  readonly recorded?: SettingValues;
  /** The lines for pgkeeper.set.conf. */
  readonly setLines: readonly SetLine[];
  readonly notes: readonly string[];
}

/**
 * `stored` are the rows of `pgkeeper set`. `ofHost` are the entries of a configuration outside the data directory.
 * Afterwards a start of the server reaches nobody, with either configuration.
 */
export function isolateFiles(
  folder: string,
  { entries, auto, autoText }: BackupConfiguration,
  stored: readonly SetLine[],
  ofHost: readonly FileEntry[],
): IsolatedFiles {
  const written = parseSetFile(fileText(join(folder, setFileName)));
  // These changes came with the WAL. As on a running node, they replace those of ALTER SYSTEM.
  const later = unappliedRows(stored, written, null).map(({ name }) => name);
  const lines = [...written.filter(({ name }) => !stored.some((row) => row.name === name)), ...stored];
  // The backup tool writes its restore_command there, and the worker its overrides.
  const isTransient = (name: string): boolean =>
    name === 'restore_command' || workersOverrides.includes(name);
  const isKept = ({ name }: { readonly name: string }): boolean =>
    !later.includes(name) && !isTransient(name);
  // A postgresql.conf in the backup may be one that the old node did not use.
  const hasOwnFile = lastValue(entries, 'pg_keeper.node_name') !== undefined;
  const recorded = Object.entries(hasOwnFile ? {} : recordedSetupSettings(folder)).filter(
    ([name]) => !later.includes(name),
  );
  const inForce = [
    ...recorded.map(([name, value]) => ({ name, value })),
    ...[...ofHost, ...entries].filter(
      ({ path, name }) => !(basename(path) === setFileName && later.includes(name)),
    ),
    ...lines,
    ...auto.filter(isKept),
  ];
  const found = outwardSettings(
    new Map(inForce.flatMap(({ name, value }) => (value === null ? [] : [[name, value]]))),
  );
  // The backup may lack the file that turned archive_mode on, and an old host that joins later still has it.
  const mayArchive = entries.length === 0 || 'archive_command' in found || 'archive_library' in found;
  const former = { ...(mayArchive ? { archive_mode: 'on' } : {}), ...found };
  isolateFile(join(folder, 'postgresql.conf'), folder);
  const autoLines = autoText.split('\n').filter((raw) => isKept(parseLine(raw) ?? { name: '' }));
  replaceFile(autoFileOf(folder), bytesOfText(isolatedText(autoLines.join('\n'))));
  // postgresql.auto.conf overrides the files that are not in the backup, also on the hosts that join later.
  const names = [...Object.keys(former), ...ofHost.map(({ name }) => name).filter(reachesOutside)];
  const off = names.filter((name) => !mustBeUnset(name)).map((name) => [name, offValueOf(name)]);
  changeConfiguration(autoFileOf(folder), Object.fromEntries(off));
  dropMissingIncludes(join(folder, 'postgresql.conf'), folder, (path) => path);
  removeNodeFiles(folder, [...entries, ...auto, ...lines]);
  const setLines = lines.filter(({ name, value }) => !reachesOutside(name) && !isOfOldNode(name, value));
  return {
    former,
    recorded: Object.fromEntries(recorded.filter(([name]) => !reachesOutside(name))),
    setLines,
    notes: adoptRuleFiles(folder, [...entries, ...auto]),
  };
}

/** Also the files that it includes. One outside the backup may belong to the old node, so its settings are copied. */
function isolateFile(file: string, folder: string, seen = new Set<string>()): void {
  if (seen.has(file) || !existsSync(file)) return;
  seen.add(file);
  const resolved = (raw: string): readonly string[] => {
    const { name = '', value = '' } = parseLine(raw) ?? {};
    const path = resolve(dirname(file), value);
    if (!/^include(_dir|_if_exists)?$/.test(name) || !existsSync(path)) return [raw];
    const files = name === 'include_dir' ? namedBy(path, contentHere({ path, isFolder: true })) : [{ path }];
    if (pathWithin(realpathSync(folder), realpathSync(path)) === null) {
      const entries = files.flatMap((one) => readConfigurationFile(one.path).entries);
      return [`# copied at the restore: ${raw}`, ...entries.map((one) => settingLine(one.name, one.value))];
    }
    for (const one of files) isolateFile(one.path, folder, seen);
    return [raw];
  };
  replaceFile(file, bytesOfText(isolatedText(fileText(file).split('\n').flatMap(resolved).join('\n'))));
}

/** Removes the lines of the old node, and turns those that reach outside into comments. */
function isolatedText(text: string): string {
  const isolated = (raw: string): readonly string[] => {
    const { name = '', value = '' } = parseLine(raw) ?? {};
    if (isOfOldNode(name, value) || /^\s*#\s*primary_conninfo\b.*(password|:\/\/)/.test(raw)) return [];
    return [reachesOutside(name) ? `# off since the restore: ${raw}` : raw];
  };
  return text.split('\n').flatMap(isolated).join('\n');
}

/** The worker's files and the old copies of edited files hold the addresses and passwords of the old nodes. */
function removeNodeFiles(folder: string, settings: readonly { readonly value: string | null }[]): void {
  const entries = readdirSync(folder);
  const isInUse = (name: string): boolean => settings.some(({ value }) => basename(value ?? '') === name);
  for (const name of removedByRestore(entries)) if (!isInUse(name)) removeEntry(join(folder, name));
  for (const name of entries) if (name.includes(backupEnding)) removeEntry(join(folder, name));
}

/** A pg_hba.conf that the old node did not use may admit anybody, so it must not come into force. */
function adoptRuleFiles(folder: string, entries: readonly FileEntry[]): readonly string[] {
  const usualNames = { hba_file: 'pg_hba.conf', ident_file: 'pg_ident.conf', hosts_file: 'pg_hosts.conf' };
  return Object.entries(usualNames).flatMap(([setting, usual]) => {
    const named = lastValue(entries, setting);
    if (named === undefined) return [];
    const inner = isAbsolute(named)
      ? pathWithin(lastValue(entries, 'data_directory') ?? folder, named)
      : named;
    if (inner !== null && existsSync(join(folder, inner))) {
      replaceFile(join(folder, usual), bytesOfText(fileText(join(folder, inner))));
      return [];
    }
    if (existsSync(join(folder, usual))) moveEntry(join(folder, usual), join(folder, usual + backupEnding));
    return [`the old node had its ${usual} in ${named}; that file is not used here`];
  });
}
