/** How `init` and `join` put the commit gate into shared_preload_libraries, and how `uninstall` takes it out. */

import { basename, join } from 'node:path';
import { settingLine } from '../../process/configuration-change.js';
import type { FileEntry } from '../../process/configuration-file.js';
import {
  gateLibrary,
  gateMissingNote,
  namesGate,
  poolModuleAtStart,
  preloadSetting,
  withGate,
  withoutGate,
} from '../../process/gate-library.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import { parseList } from '../../text/setting-values.js';
import { editFile } from '../machine/marked-block.js';
import type { SettingValues } from '../machine/options.js';
import { gateBuildAdvice } from './gate-build.js';
import type { LocalServer } from './local-server.js';

type Line = Pick<FileEntry, 'name' | 'value' | 'path'>;

export interface GatePlan {
  /** For the block in postgresql.conf. */
  readonly settings: SettingValues;
  /** The server will load the module at its next start. */
  readonly loads: boolean;
  readonly forPools: ReturnType<typeof poolModuleAtStart>;
  readonly notes: readonly string[];
  /** How to build a missing module. It is for an operator on a host, and not for a container's log. */
  readonly advice: readonly string[];
}

/** The last words of an adoption that has left the server running. */
export const restartOwedText =
  'One restart is still owed: the commit gate starts with the next restart of this server. Once all nodes have joined, run:\n  pgkeeper restart --pending';

/** `lines` are those of the server's configuration files, and `given` the settings that will override them. */
export function planGate(
  { dataDirectory, binDirectory }: Pick<LocalServer, 'dataDirectory' | 'binDirectory'>,
  lines: readonly Line[],
  given: SettingValues,
): GatePlan {
  const setting = (name: string): string | undefined =>
    given[name] ?? lines.findLast((line) => line.name === name)?.value;
  const lists = lines.filter(({ name }) => name === preloadSetting);
  const present = setting(preloadSetting) ?? '';
  const library = gateLibrary(binDirectory, setting);
  const wanted = { installed: withGate(present), missing: withoutGate(present), unknown: present }[library];
  const notes = library === 'missing' && wanted !== present ? [gateMissingNote] : [];
  const advice = library === 'missing' ? [gateBuildAdvice(binDirectory, present)] : [];
  const forPoolsWith = (list: string): GatePlan['forPools'] =>
    poolModuleAtStart(binDirectory, (name) => (name === preloadSetting ? list : setting(name)));
  // Both of these override the block.
  const owner = readFileOrEmpty(join(dataDirectory, 'postmaster.opts')).includes(preloadSetting)
    ? "the server's command line"
    : lists.some(({ path }) => basename(path) === setFileName) && 'pgkeeper set';
  if (owner !== false) {
    const note = `${preloadSetting} comes from ${owner}; for the commit gate, add pg_keeper there`;
    return {
      settings: {},
      loads: false,
      forPools: forPoolsWith(present),
      notes: library === 'installed' && wanted !== present ? [note] : notes,
      advice,
    };
  }
  // The block of an earlier run, or of the master, may have an older list. It must not come back into force.
  const hasOlderList = lists.slice(0, -1).some(({ value }) => namesGate(value));
  const settings = wanted !== present || hasOlderList ? { [preloadSetting]: wanted } : {};
  return { settings, loads: library === 'installed', forPools: forPoolsWith(wanted), notes, advice };
}

/** Removes a line that only repeats the list before it, because it would hide later changes of that list. */
export function removeGateFromFiles(entries: readonly FileEntry[]): void {
  const lists = entries.filter(({ name }) => name === preloadSetting);
  const othersIn = (list: string): string => JSON.stringify(parseList(withoutGate(list)));
  // The last line comes first, so that the line numbers stay valid.
  for (const [i, { value, path, line }] of [...lists.entries()].reverse()) {
    if (!namesGate(value)) continue;
    const isRepeated = othersIn(value) === othersIn(lists[i - 1]?.value ?? '');
    const replacement = isRepeated ? [] : [settingLine(preloadSetting, withoutGate(value))];
    editFile(path, (text) =>
      text
        .split('\n')
        .flatMap((raw, at) => (at === line - 1 ? replacement : [raw]))
        .join('\n'),
    );
  }
}
