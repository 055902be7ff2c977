/** Changes a server's configuration for its first start with the new version. It can be repeated after a crash. */

import { join } from 'node:path';
import { withKeywords } from '../../core/formats/conninfo.js';
import { ballotText } from '../../core/history/ballot.js';
import { changeConfiguration, settingLine } from '../../process/configuration-change.js';
import { lastValue, parseLine, readConfigurationFile } from '../../process/configuration-file.js';
import { type DataDirectory, readDataDirectory } from '../../process/data-directory.js';
import { removeEntry, rewriteFile } from '../../process/files/durable.js';
import { extendFileAsync } from '../../process/files/durable-async.js';
import { readUsersFile } from '../../process/files/user-rights.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import type { Journal, Upgrade } from '../../process/upgrade-journal.js';
import { filesWhere } from '../../process/worker-files.js';
import {
  includeSetFile,
  parseSetFile,
  removeOverrides,
  setFileOf,
  writeSetFile,
} from '../../settings/cluster/set-file.js';

/** PostgreSQL 15 has no use for this setting, and Debian writes it into every configuration of 14. */
export const droppedSetting = 'stats_temp_directory';

/** The upgrade changes these settings in whichever files have them. */
export const editedSettings: readonly string[] = [droppedSetting, 'pg_keeper.bin_directory'];

/** These files describe the old cluster's WAL, backups and slots. */
const outdatedFiles = [
  'recovery.signal',
  'backup_label',
  'tablespace_map',
  ...filesWhere('upgrade', 'remove'),
];

const archiveSettings = ['archive_command', 'archive_library'];

const autoConfOf = (dataDirectory: string): string => join(dataDirectory, 'postgresql.auto.conf');

export function valueInAutoConf(dataDirectory: string, name: string): string | undefined {
  return lastValue(readConfigurationFile(autoConfOf(dataDirectory)).entries, name);
}

export async function switchConfiguration(dataDirectory: string, upgrade: Upgrade): Promise<void> {
  const { plan, epoch } = upgrade;
  const directory = readDataDirectory(dataDirectory);
  const options = join(dataDirectory, 'postmaster.opts');
  const program = join(plan.newBin, 'postgres');
  rewriteFile(
    options,
    readFileOrEmpty(options).replace(/^.*?\/postgres(?= "|$)/m, () => program),
  );
  replaceLines(directory, droppedSetting, (line) => `#${line}`);
  replaceLines(directory, 'pg_keeper.bin_directory', () =>
    settingLine('pg_keeper.bin_directory', plan.newBin),
  );
  await applyChanges(directory, upgrade);
  for (const name of outdatedFiles) removeEntry(join(dataDirectory, name));
  const followed = valueInAutoConf(dataDirectory, 'primary_conninfo');
  changeConfiguration(autoConfOf(dataDirectory), {
    // The old ballot names timelines that the new cluster does not have.
    ...(followed
      ? { primary_conninfo: withKeywords(followed, { fallback_application_name: ballotText(epoch) }) }
      : {}),
    ...(plan.keepArchive === null ? {} : Object.fromEntries(archiveSettings.map((name) => [name, '']))),
  });
}

function replaceLines({ contents }: DataDirectory, name: string, replace: (line: string) => string): void {
  for (const file of new Set(contents.entries.filter((one) => one.name === name).map(({ path }) => path))) {
    // One character for each byte keeps the other lines as they are.
    const lines = readUsersFile(file).toString('latin1').split('\n');
    const bytesOf = (line: string): string =>
      parseLine(line)?.name === name ? Buffer.from(replace(line)).toString('latin1') : line;
    rewriteFile(file, Buffer.from(lines.map(bytesOf).join('\n'), 'latin1'));
  }
}

/** The registry has the same values. The worker adds their times to the file later. */
async function applyChanges({ path, configFile }: DataDirectory, { plan }: Upgrade): Promise<void> {
  const names = Object.keys(plan.changes);
  if (names.length === 0) return;
  const others = parseSetFile(readFileOrEmpty(setFileOf(configFile))).filter(
    ({ name }) => !names.includes(name),
  );
  const changed = Object.entries(plan.changes).map(([name, value]) => ({ name, value, setAt: '' }));
  await includeSetFile(configFile, true);
  await writeSetFile(path, configFile, [...others, ...changed]);
  await removeOverrides(autoConfOf(path), names);
}

/** Read this before switchConfiguration suspends archiving. */
export function archiveSettingsInAutoConf(dataDirectory: string): Readonly<Record<string, string>> {
  const found = archiveSettings.map((name) => [name, valueInAutoConf(dataDirectory, name)] as const);
  return Object.fromEntries(found.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])));
}

/**
 * Ends the suspension of archiving, and returns true if the server must reload. A value that an operator had set
 * by ALTER SYSTEM goes to the end of postgresql.conf, because only the running server may replace its other file.
 */
export async function resumeArchiving(dataDirectory: string, journal: Journal): Promise<boolean> {
  if (journal.upgrade.plan.keepArchive === null) return false;
  const suspended = archiveSettings.filter((name) => valueInAutoConf(dataDirectory, name) === '');
  const lines = Object.entries(journal.archiveSettings ?? {})
    .filter(([name]) => suspended.includes(name))
    .map(([name, value]) => `${settingLine(name, value)}  # moved here from postgresql.auto.conf\n`);
  if (lines.length > 0)
    await extendFileAsync(readDataDirectory(dataDirectory).configFile, `\n${lines.join('')}`);
  return (await removeOverrides(autoConfOf(dataDirectory), suspended)).length > 0;
}
