/** The commit gate's library on this host, and its entry in shared_preload_libraries. */

import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { noArchiveFile } from '../core/formats/restore-command.js';
import type { Note } from '../core/model/reasons.js';
import { parseList } from '../text/setting-values.js';
import { changeConfiguration } from './configuration-change.js';
import { lastValue, readConfigurationFile } from './configuration-file.js';
import { libraryFolder } from './installation-folders.js';

export const preloadSetting = 'shared_preload_libraries';

export type SettingOf = (name: string) => string | undefined;

/** An entry with another path is the operator's own choice, and is left alone. */
const isGate = (library: string): boolean => /^(\$libdir\/)?pg_keeper(\.so)?$/.test(library);

export function namesGate(list: string | undefined): boolean {
  return parseList(list ?? '').some(isGate);
}

/** Also true for an entry with another path, beside which a second entry would name a second copy. */
export function loadsGate(list: string): boolean {
  return parseList(list).some((library) => isGate(basename(library)));
}

export function withGate(list: string): string {
  if (loadsGate(list)) return list;
  return list.trim() === '' ? 'pg_keeper' : `${list}, pg_keeper`;
}

export function withoutGate(list: string): string {
  if (!namesGate(list)) return list;
  const quoted = (one: string): string => (/^[\w$/.-]+$/.test(one) ? one : `"${one.replaceAll('"', '""')}"`);
  const others = parseList(list).filter((one) => !isGate(one));
  return others.map(quoted).join(', ');
}

/**
 * Looks for pg_keeper.so as the server would. 'unknown' if $libdir cannot be found, or if the file is
 * unreadable or another library of that name, such as that of pg_keeper 1.0.
 */
export function gateLibrary(
  binDirectory: string,
  setting: SettingOf,
  content = 'pg_keeper.gate_order',
): 'installed' | 'missing' | 'unknown' {
  const libdir = libraryFolder(binDirectory);
  if (libdir === undefined) return 'unknown';
  const isInLibdir = /\$libdir\/pg_keeper\b/.test(setting(preloadSetting) ?? '');
  const path = isInLibdir ? '$libdir' : (setting('dynamic_library_path') ?? '$libdir');
  for (const folder of path.split(':')) {
    const file = join(
      folder.replace(/^\$libdir/, () => libdir),
      'pg_keeper.so',
    );
    try {
      return readFileSync(file).includes(content) ? 'installed' : 'unknown';
    } catch (error) {
      if (!['ENOENT', 'ENOTDIR'].includes((error as NodeJS.ErrnoException).code ?? '')) return 'unknown';
    }
  }
  return 'missing';
}

/** True if the server will start with a gate that guards restore_command. */
export function loadsGuardingGate(binDirectory: string, setting: SettingOf): boolean {
  return (
    namesGate(setting(preloadSetting)) && gateLibrary(binDirectory, setting, noArchiveFile) === 'installed'
  );
}

/** Whether the next start loads a module that serves pools. A library that cannot be examined gets the benefit of the doubt. */
export function poolModuleAtStart(
  binDirectory: string,
  setting: SettingOf,
): 'loads' | 'unnamed' | 'not-installed' {
  const list = setting(preloadSetting) ?? '';
  if (loadsGate(list) && !namesGate(list)) return 'loads';
  const library = gateLibrary(binDirectory, setting);
  if (library !== 'unknown' && gateLibrary(binDirectory, setting, 'pg_keeper.pool_version') !== 'installed')
    return 'not-installed';
  return namesGate(list) ? 'loads' : 'unnamed';
}

/** True if the server would not start, because its configuration names the library and this host lacks it. */
export function lacksNamedGate(binDirectory: string, setting: SettingOf): boolean {
  return namesGate(setting(preloadSetting)) && gateLibrary(binDirectory, setting) === 'missing';
}

/** The settings in the files of a server that may never have run. */
export function settingsInFiles(dataDirectory: string, configFile: string): SettingOf {
  const files = [configFile, join(dataDirectory, 'postgresql.auto.conf')];
  const entries = files.flatMap((file) => readConfigurationFile(file).entries);
  return (name) => lastValue(entries, name);
}

/** Lets a server start whose configuration came from a host with the library. Returns what to log, if anything. */
export function dropMissingGate(
  dataDirectory: string,
  binDirectory: string,
  setting: SettingOf,
): Note | null {
  if (!lacksNamedGate(binDirectory, setting)) return null;
  const others = withoutGate(setting(preloadSetting) ?? '');
  changeConfiguration(join(dataDirectory, 'postgresql.auto.conf'), { [preloadSetting]: others });
  return { code: 'gate-missing', details: {} };
}

export const gateMissingNote =
  'pg_keeper.so is not installed on this host, so it is left out of shared_preload_libraries: this server has no commit gate';
