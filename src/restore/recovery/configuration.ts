/** Configures a restored master as the first node. It may be repeated with other values of --set. */

import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { newServerRules, workerRules } from '../../host/machine/hba-rules.js';
import { editFile, findBlock, withBlock, withoutBlock } from '../../host/machine/marked-block.js';
import type { SettingValues } from '../../host/machine/options.js';
import { succeedsAs } from '../../host/machine/owner.js';
import { workerRole } from '../../host/machine/password.js';
import {
  betterDefaults,
  failoverTimeUnless,
  makeSocketFolder,
  settingsInBlock,
  socketFolder,
  tokenUnless,
  weeklyLog,
  workerConninfo,
  writeSettings,
} from '../../host/machine/server-settings.js';
import { planGate } from '../../host/node/gate-setting.js';
import { directoryAt, hbaFileOf, identFileOf } from '../../host/node/local-server.js';
import { authenticationFilesHere } from '../../process/authentication-files.js';
import {
  type FileEntry,
  lastValue,
  parseLine,
  readConfigurationFile,
} from '../../process/configuration-file.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { replaceFile } from '../../process/files/durable.js';
import { dropMissingGate, gateMissingNote, settingsInFiles } from '../../process/gate-library.js';
import { bytesOfText } from '../../process/raw-text.js';
import { provideMissingCertificate } from '../../process/server-certificate.js';
import { isOn } from '../../settings/cluster/needs.js';
import {
  formatSetFile,
  includeLine,
  isIncludeLine,
  setFileName,
  setFileOf,
} from '../../settings/cluster/set-file.js';
import { findSharedBlock, withSharedBlock } from '../../settings/hba/shared-block.js';
import { lackingSettings } from '../../setup/init/facts.js';
import { autoSync, firstConninfo, serviceDefaults } from '../../setup/init/preparation.js';
import { startProblems, valuesWith } from '../../setup/init/validate.js';
import { pathWithin, writeContents } from '../../setup/join/files.js';
import { placeRules, withOwnLines } from '../../setup/join/rules.js';
import { raisedLimits, sharedSettings } from '../../setup/join/settings.js';
import { exitCodes } from '../../terminal/exit-codes.js';
import { refusal } from '../../terminal/refusals.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { parseBoolean } from '../../text/setting-values.js';
import { isOfOldNode, mustBeUnset, reachesOutside } from './isolation.js';
import type { BackupOptions, PreparedRestore } from './preparation.js';
import type { Restored } from './restore.js';

/** How the other nodes reach the configured node. */
export function conninfoOf({ server, place, port }: PreparedRestore, { dbname, passfile }: Restored): string {
  return firstConninfo({ host: place.host, port, dbname, passfile }, hasTls(server.dataDirectory));
}

const hasTls = (dataDirectory: string): boolean =>
  isOn(valuesWith(directoryAt(dataDirectory), {}, new Map()), 'ssl');

/** Returns notes for the operator. Throws if the server would not start. */
export async function configureNode(
  ready: PreparedRestore,
  restored: Restored,
  options: BackupOptions,
): Promise<readonly string[]> {
  const { configFile, chosen, request } = ready;
  const { dataDirectory, configFile: outside } = request.target;
  const { binDirectory } = restored;
  const { owner } = request.login;
  const inBackup = join(dataDirectory, 'postgresql.conf');
  const notes: string[] = [];
  if (!existsSync(inBackup))
    notes.push(
      `the backup has no postgresql.conf, so only the settings of pgkeeper set and ALTER SYSTEM are kept; compare ${configFile} with the old node's`,
    );
  const isNew = !existsSync(configFile);
  if (isNew) replaceFile(configFile, '');
  if (outside !== null) unsetOldStandbys(outside, request.target.entries);
  const setLines = restored.setLines.filter(({ name }) => !(name in chosen));
  replaceFile(setFileOf(configFile), bytesOfText(formatSetFile(setLines)), {
    uid: owner.uid,
    gid: owner.gid,
  });
  const base = {
    ...(isNew ? weeklyLog : {}),
    ...keptSettings(configFile, dataDirectory),
    ...(outside === null
      ? { unix_socket_directories: socketFolder(owner, dataDirectory, options.name, ready.port) }
      : {}),
  };
  const own = {
    ...chosen,
    'pg_keeper.node_name': options.name,
    'pg_keeper.conninfo': workerConninfo(workerRole, restored.dbname, restored.passfile),
  };
  const write = (settings: SettingValues): void => {
    const all = { ...base, ...settings, ...own };
    writeSettings(configFile, dataDirectory, all);
    makeSocketFolder(owner, all);
    editFile(configFile, withOwnLinesLast);
  };
  write({});
  const { entries } = directoryAt(dataDirectory).contents;
  const gate = planGate({ dataDirectory, binDirectory }, entries, {});
  write({ ...completion(entries, restored, options), ...gate.settings });
  const setting = settingsInFiles(dataDirectory, configFile);
  if (dropMissingGate(dataDirectory, binDirectory, setting) !== null) notes.push(gateMissingNote);
  provideMissingCertificate(dataDirectory, setting);
  notes.push(...gate.notes, ...(isSupervised() ? [] : gate.advice), ...writeRules(ready, restored));
  const next = valuesWith(directoryAt(dataDirectory), {}, new Map());
  const problems = await startProblems(
    { owner, binDirectory, given: chosen, next, conninfo: conninfoOf(ready, restored) },
    dataDirectory,
  );
  if (problems.length > 0)
    throw refusal(exitCodes.refused, [
      `${problems.join('; ')}. To override a setting of the backup, add --set NAME=VALUE`,
    ]);
  return [...new Set(notes)];
}

/** The values for the new block. A value that a later line or ALTER SYSTEM overrides must not come back into force. */
function keptSettings(configFile: string, dataDirectory: string): SettingValues {
  const inBackup = join(dataDirectory, 'postgresql.conf');
  const own = readConfigurationFile(configFile).entries.filter(({ path }) => basename(path) !== setFileName);
  const auto = readConfigurationFile(join(dataDirectory, 'postgresql.auto.conf')).entries;
  const all = [
    ...Object.entries(settingsInBlock(configFile) ?? {}).filter(
      ([name, value]) => lastValue(own, name) === value,
    ),
    ...Object.entries(configFile === inBackup ? {} : takenFrom(inBackup, dataDirectory)),
  ];
  return Object.fromEntries(
    all.filter(([name]) => !reachesOutside(name) && lastValue(auto, name) === undefined),
  );
}

/** Moves the block to the end of the file, and the line that includes the settings of `pgkeeper set` below it. */
function withOwnLinesLast(text: string): string {
  const others = withoutBlock(text, () => false)
    .split('\n')
    .filter((raw) => !isIncludeLine(parseLine(raw)));
  return `${withBlock(others.join('\n'), findBlock(text) ?? [], 'bottom')}${includeLine}\n`;
}

/** The configuration of this host may be that of an old node. Commits would wait for its standbys. */
function unsetOldStandbys(configFile: string, entries: readonly FileEntry[]): void {
  const files = entries.filter(
    ({ name, path }) => mustBeUnset(name) && pathWithin(dirname(configFile), path) !== null,
  );
  const unset = (raw: string): string => (mustBeUnset(parseLine(raw)?.name ?? '') ? `# ${raw}` : raw);
  for (const path of new Set(files.map((entry) => entry.path)))
    editFile(path, (text) => text.split('\n').map(unset).join('\n'));
}

/** What a host with a configuration outside the data directory takes from a postgresql.conf in the backup. */
function takenFrom(file: string, dataDirectory: string): SettingValues {
  const entries = readConfigurationFile(file).entries.filter(
    ({ name, value }) => !reachesOutside(name) && !isOfOldNode(name, value),
  );
  const files = entries.filter(
    ({ name, value }) =>
      /_(file|dir)$/.test(name) && value !== '' && existsSync(resolve(dataDirectory, value)),
  );
  const shared = sharedSettings(entries.map(({ name, value, path }) => ({ name, value, file: path })));
  // This host has its own way to log.
  const isTaken = ([name]: readonly [string, string]): boolean => !(name in weeklyLog);
  return Object.fromEntries([
    ...Object.entries(shared).filter(isTaken),
    ...files.map(({ name, value }) => [name, value]),
  ]);
}

/** What `init` gives every first node, and what the WAL shows that the old master had at the end. */
function completion(
  entries: readonly FileEntry[],
  restored: Restored,
  options: BackupOptions,
): SettingValues {
  const named = entries.map(({ name }) => name);
  const values = {
    wal_log_hints: 'off',
    ...Object.fromEntries(entries.map(({ name, value }) => [name, value])),
    data_checksums: restored.hasChecksums ? 'on' : 'off',
  };
  const settings = Object.entries(values).map(([name, value]) => [
    name,
    {
      setting: !name.startsWith('max_') && parseBoolean(value) === false ? 'off' : value,
      source: 'configuration file',
      context: '',
    },
  ]);
  const better = betterDefaults(resolveDataPath(resolve(options.dataDirectory)));
  const { needed, wanted } = lackingSettings({ settings: Object.fromEntries(settings), slots: [] }, better);
  const sync = restored.wasAsynchronous === true ? {} : { [autoSync]: 'on' };
  const defaults = Object.entries({ ...better, ...sync }).filter(([name]) => !named.includes(name));
  const limits = restored.limits.map((limit) => ({ ...limit, copied: false }));
  const all = {
    ...Object.fromEntries(defaults),
    ...failoverTimeUnless(named),
    ...tokenUnless(named),
    ...serviceDefaults(options, named),
    ...wanted,
    ...needed,
    ...restored.walSettings,
    ...raisedLimits(limits, (name) => needed[name] ?? lastValue(entries, name)),
  };
  const ofCluster = entries.filter(({ path }) => basename(path) === setFileName).map(({ name }) => name);
  return Object.fromEntries(Object.entries(all).filter(([name]) => !ofCluster.includes(name)));
}

/** The lines of the old workers are replaced. The shared rules are those of the end of recovery. */
function writeRules({ request, place }: PreparedRestore, { rules }: Restored): readonly string[] {
  const { dataDirectory } = request.target;
  const { owner } = request.login;
  const directory = directoryAt(dataDirectory);
  const here = { hba_file: hbaFileOf(directory), ident_file: identFileOf(directory) };
  const there = {
    hba_file: join(dataDirectory, 'pg_hba.conf'),
    ident_file: join(dataDirectory, 'pg_ident.conf'),
  };
  const notes: string[] = [];
  if (!existsSync(there.hba_file)) {
    if (!existsSync(here.hba_file)) replaceFile(here.hba_file, newServerRules(place.networks));
    notes.push(`the backup has no pg_hba.conf; check that ${here.hba_file} admits your clients`);
  } else if (here.hba_file !== there.hba_file) {
    const files = Object.values(there).filter((path) => existsSync(path));
    const contents = new Map(
      files.flatMap((path) => [...authenticationFilesHere({ path, isFolder: false })]),
    );
    const isUsable = (path: string): boolean => succeedsAs(owner, 'test', ['-r', path]);
    const placed = withOwnLines(placeRules(contents, there, here, isUsable), here.hba_file, null);
    writeContents(placed.contents, owner, true);
    notes.push(...placed.notes);
  }
  if (!existsSync(here.ident_file)) replaceFile(here.ident_file, '');
  editFile(here.hba_file, (text) => {
    const own = withBlock(text, workerRules(place.networks, hasTls(dataDirectory)), 'top');
    return rules === null || findSharedBlock(own)?.setAt === rules.setAt ? own : withSharedBlock(own, rules);
  });
  if (rules !== null && rules.text !== '')
    notes.push("the shared rules of pgkeeper hba are kept, so they admit the old cluster's clients here too");
  return notes;
}
