/**
 * Writes what the options of `pgkeeper run` say into the server's files: settings, and client rules. That happens at
 * every start, so a value that is no longer given is gone.
 */

import { statfsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { usualArchiveTimeout } from '../cluster/diagnosis/prerequisites/archiving.js';
import { withGuard } from '../core/formats/restore-command.js';
import { editFile, fileText } from '../host/machine/marked-block.js';
import type { SettingValues } from '../host/machine/options.js';
import { makeFolderFor, type ServerOwner } from '../host/machine/owner.js';
import { slotLimitFor } from '../host/machine/server-settings.js';
import { planGate } from '../host/node/gate-setting.js';
import { poolRole } from '../postgres/upkeep/pool-login.js';
import { mayNodeReadArchive } from '../process/archive/archive-access.js';
import { settingLine } from '../process/configuration-change.js';
import { parseLine, readConfigurationFile } from '../process/configuration-file.js';
import { findDataDirectory } from '../process/data-directory.js';
import { nearestExisting } from '../process/disk/free-space.js';
import { replaceFile } from '../process/files/durable.js';
import { loadsGuardingGate, preloadSetting } from '../process/gate-library.js';
import { runSettingsName } from '../process/platform.js';
import { bytesOfText } from '../process/raw-text.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { namesOwnCertificate } from '../process/server-certificate.js';
import { configuredSettings } from '../process/start-configuration.js';
import { riskWarnings } from '../settings/cluster/risks.js';
import { isIncludeLine, setFileName } from '../settings/cluster/set-file.js';
import { clientLimits, withClientLimits } from '../settings/hba/access-rules.js';
import { formatPoolRule } from '../settings/hba/pool-rules.js';
import { parseSharedRules } from '../settings/hba/rules.js';
import { blockTextOf } from '../settings/hba/shared-block.js';
import { consolesSetting } from '../settings/pgbouncer.js';
import { wordOf } from '../text/authentication-lines.js';
import { parseBoolean } from '../text/setting-values.js';
import { accessOf, storeAccess } from './access.js';
import { officialVariable } from './official-variables.js';
import type { RunOptions } from './options.js';
import { provideCertificate, tlsSettingsFor } from './own-certificate.js';
import type { Peer } from './peer-list.js';
import { poolsIn, withPools } from './pool/pool-setting.js';

export interface GivenSettings {
  /** The contents of --settings-file. */
  readonly inFile: SettingValues;
  /** `inFile` and the values of --set. */
  readonly given: SettingValues;
}

export interface NodeFiles extends GivenSettings {
  /** The contents of --hba-file. */
  readonly rules: string;
  /** POSTGRES_HOST_AUTH_METHOD. */
  readonly method?: string | undefined;
}

const lastValidName = 'pgkeeper.run.json';
const [begin, end] = ['# BEGIN pgkeeper run', '# END pgkeeper run'];
const userMap = 'pgkeeper_run';

export function lastValidFiles(folder: string): Omit<NodeFiles, 'given'> | null {
  return JSON.parse(readFileOrEmpty(join(folder, lastValidName)) || 'null');
}

/** The settings that were last written, with the defaults. */
export function writtenSettings(folder: string): SettingValues {
  const { entries } = readConfigurationFile(join(folder, runSettingsName));
  return Object.fromEntries(entries.map(({ name, value }) => [name, value]));
}

export const methodRule = (method: string | undefined): string =>
  method === undefined ? '' : `host all all all ${wordOf(method)}`;

/** A new container has lost the folder. */
export function makeSocketFolderOf(owner: ServerOwner, directories = ''): void {
  if (/^\/[^,]*$/.test(directories)) makeFolderFor(owner, directories);
}

export interface Programs {
  readonly owner: ServerOwner;
  readonly binDirectory: string;
}

export function settingWarnings(dataDirectory: string, { given }: NodeFiles): readonly string[] {
  const overridden = readConfigurationFile(join(dataDirectory, setFileName))
    .entries.filter(({ name, value }) => name in given && given[name] !== value)
    .map(
      ({ name }) => `pgkeeper set overrides the given ${name}; to use it, run pgkeeper set --reset ${name}`,
    );
  return [...riskWarnings(given), ...overridden];
}

export function volumeBytes(dataDirectory: string): number {
  const { blocks, bsize } = statfsSync(nearestExisting(dataDirectory));
  return blocks * bsize;
}

/** The lines of the server's configuration that `pgkeeper run` has not written. */
export function otherSettings(folder: string): readonly (readonly [string, string])[] {
  const directory = findDataDirectory(folder);
  return (directory === null ? [] : directory.contents.entries)
    .filter(({ path }) => basename(path) !== runSettingsName)
    .map(({ name, value }) => [name, value] as const);
}

function lacksArchiveTimeout(folder: string, given: SettingValues): boolean {
  const values = new Map([...otherSettings(folder), ...Object.entries(given)]);
  return parseBoolean(values.get('archive_mode') ?? 'off') !== false && !values.has('archive_timeout');
}

function defaultsOf(
  { dataDirectory, httpListen, slotShare, peerCaFile }: RunOptions,
  given: SettingValues,
): SettingValues {
  const bytes = volumeBytes(dataDirectory);
  return {
    logging_collector: 'off',
    // This is set at every start, so it must not shrink with the free room: a lower limit invalidates slots.
    max_slot_wal_keep_size:
      slotShare === undefined
        ? slotLimitFor(bytes)
        : `${Math.ceil((bytes * Number(slotShare)) / 100 / 2 ** 20)}MB`,
    ...(lacksArchiveTimeout(dataDirectory, given) ? { archive_timeout: usualArchiveTimeout } : {}),
    ...(peerCaFile === undefined ? {} : { 'pg_keeper.replication_tls': 'registered' }),
    'pg_keeper.log_format': 'text',
    'pg_keeper.http_listen': httpListen,
  };
}

/** The settings of this node, without the one that only a recovery from a backup may use. */
export function settingsOf(
  options: RunOptions,
  { given }: GivenSettings,
  folder = options.dataDirectory,
): SettingValues {
  const { restore_command: _, ...lasting } = given;
  const tls = tlsSettingsFor(accessOf(folder, options), given, new Map(otherSettings(folder)));
  const settings = {
    ...defaultsOf(options, given),
    ...tls,
    ...(options.fromBackup === undefined ? given : lasting),
  };
  return withListedPools(settings, options, listedPools(options));
}

/** The list outlasts a restart, because the next master must resume the pools. */
export function listedPools({ dataDirectory, pools }: RunOptions): readonly Peer[] {
  return poolsIn(writtenSettings(dataDirectory)[consolesSetting], pools);
}

function withListedPools(
  settings: SettingValues,
  { pools }: RunOptions,
  listed: readonly Peer[],
): SettingValues {
  if (pools.length === 0) return settings;
  return { ...settings, [consolesSetting]: withPools(settings[consolesSetting], pools, listed) };
}

export function writeListedPools(options: RunOptions, listed: readonly Peer[]): void {
  const { dataDirectory } = options;
  writeSettings(dataDirectory, withListedPools(writtenSettings(dataDirectory), options, listed));
}

function writeSettings(folder: string, settings: SettingValues): void {
  const lines = Object.entries(settings).map(([name, value]) => settingLine(name, value));
  const text = ['# Written by "pgkeeper run" at each start.', ...lines, ''].join('\n');
  if (fileText(join(folder, runSettingsName)) !== text)
    replaceFile(join(folder, runSettingsName), bytesOfText(text));
}

function withArchiveGuard(settings: SettingValues, folder: string, binDirectory: string): SettingValues {
  const { restore_command: command } = settings;
  if (command === undefined) return settings;
  const others = new Map(otherSettings(folder));
  const setting = (name: string): string | undefined => settings[name] ?? others.get(name);
  if (mayNodeReadArchive(folder, setting) || loadsGuardingGate(binDirectory, setting)) return settings;
  return { ...settings, restore_command: withGuard(command) };
}

export function writeNodeFiles(
  folder: string,
  options: RunOptions,
  files: NodeFiles,
  { owner, binDirectory }: Programs,
): void {
  const gate =
    preloadSetting in files.given
      ? planGate({ dataDirectory: folder, binDirectory }, [], files.given).settings
      : {};
  const access = accessOf(folder, options);
  storeAccess(folder, access);
  const settings = settingsOf(options, files, folder);
  if (namesOwnCertificate(settings['ssl_key_file'])) provideCertificate(folder, options);
  writeSettings(folder, withArchiveGuard({ ...settings, ...gate }, folder, binDirectory));
  replaceFile(
    join(folder, lastValidName),
    JSON.stringify({ inFile: files.inFile, rules: files.rules, method: files.method }),
  );
  editFile(join(folder, 'postgresql.conf'), withInclude);
  const user = officialVariable('POSTGRES_USER');
  const isMapped = user !== undefined && user !== owner.name;
  const hasTls = parseBoolean(configuredSettings(folder)('ssl') ?? 'off') === true;
  const limits = access === 'restricted' ? clientLimits(['postgres', owner.name], hasTls) : [];
  const rules = [
    ...(isMapped ? [`local all "${user.replaceAll('"', '""')}" peer map=${userMap}`] : []),
    ...poolRules(options, files),
    // The trial has loaded `blockTextOf` of each text too.
    ...[files.rules, limitedMethodRule(files.method, limits)]
      .filter((text) => text.trim() !== '')
      .map((text) => blockTextOf(text).replace(/\n$/, '')),
  ];
  editFile(join(folder, 'pg_hba.conf'), (before) => withClientLimits(withSection(before, rules), limits));
  const map = isMapped ? [`${userMap} ${wordOf(owner.name)} "${user.replaceAll('"', '""')}"`] : [];
  editFile(join(folder, 'pg_ident.conf'), (before) => withSection(before, map));
}

/** The method's rule takes every login, so the limits must come before it. They do not apply to loopback. */
function limitedMethodRule(method: string | undefined, limits: readonly string[]): string {
  if (method === undefined || limits.length === 0) return methodRule(method);
  const loopback = ['127.0.0.1/32', '::1/128'].map((place) => `host all all ${place} ${wordOf(method)}`);
  return [...loopback, ...limits, methodRule(method)].join('\n');
}

/** Keeps the given rules from hiding the server's own, which admit the pools' role. Rules that name the role decide. */
function poolRules({ pools, networks }: RunOptions, { rules, method }: NodeFiles): readonly string[] {
  const given = parseSharedRules(`${rules}\n${methodRule(method)}`);
  const namesRole = given.some(({ users }) => users.some(({ text }) => text === poolRole));
  if (pools.length === 0 || given.length === 0 || namesRole) return [];
  return networks.map((network) => formatPoolRule({ type: 'host', network, pool: null }, 'postgres'));
}

/** The file overrides postgresql.conf, and `pgkeeper set` overrides the file. */
export function withInclude(text: string): string {
  const lines = text
    .trimEnd()
    .split('\n')
    .filter((line) => parseLine(line)?.value !== runSettingsName);
  const at = lines.findLastIndex((line) => isIncludeLine(parseLine(line)));
  const afterBlock = lines.findLastIndex((line) => line.startsWith('# END pgkeeper')) + 1;
  const line = settingLine('include_if_exists', runSettingsName);
  return `${lines.toSpliced(at < afterBlock ? lines.length : at, 0, line).join('\n')}\n`;
}

/** The section follows the blocks of the workers and of `pgkeeper hba`, so that it cannot lock the workers out. */
export function withSection(text: string, section: readonly string[]): string {
  const all = text.split('\n');
  const [first, last] = [all.indexOf(begin), all.lastIndexOf(end)];
  const lines = first < 0 || last < first ? all : all.toSpliced(first, last - first + 1);
  if (section.length === 0) return lines.join('\n');
  const at = lines.findLastIndex((line) => line.startsWith('# END pgkeeper')) + 1;
  return lines.toSpliced(at, 0, begin, ...section, end).join('\n');
}
