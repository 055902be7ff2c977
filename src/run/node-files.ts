/**
 * Writes what the options of `pgkeeper run` say into the server's files: settings, and client rules. That happens at
 * every start, so a value that is no longer given is gone.
 */
import { existsSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from '../logging.js';
import { settingLine } from '../process/configuration-change.js';
import { parseLine, readConfigurationFile } from '../process/configuration-file.js';
import { readDataDirectory } from '../process/data-directory.js';
import { nearestExisting } from '../process/disk/free-space.js';
import { replaceFile } from '../process/files/durable.js';
import { preloadSetting } from '../process/gate-library.js';
import { runSettingsName } from '../process/platform.js';
import { bytesOfText } from '../process/raw-text.js';
import { textOf } from '../process/text-of.js';
import { reservedNameProblem } from '../settings/cluster/names.js';
import { isOn } from '../settings/cluster/needs.js';
import { riskWarnings } from '../settings/cluster/risks.js';
import { isIncludeLine, setFileName } from '../settings/cluster/set-file.js';
import { blockTextOf } from '../settings/hba/shared-block.js';
import { tryLoad } from '../settings/hba/trial-load.js';
import { addressOfHost, isOwnAddress } from '../setup/host/address.js';
import { editFile, fileText } from '../setup/host/marked-block.js';
import type { SettingValues } from '../setup/host/options.js';
import type { ServerOwner } from '../setup/host/owner.js';
import { refuseBadSettings, slotLimitFor } from '../setup/host/server-settings.js';
import { refuseHarmfulValues, valuesWith } from '../setup/init/trial.js';
import { planGate } from '../setup/node/gate-setting.js';
import { wrongUsage } from '../terminal/exit-codes.js';
import { wordOf } from '../text/authentication-lines.js';
import { maskedMessageOf } from '../text/error-text.js';
import { officialVariable } from './official-variables.js';
import type { RunOptions } from './options.js';

/** The contents of --settings-file and --hba-file. */
interface FileContents {
  readonly inFile: SettingValues;
  readonly rules: string;
}

export interface NodeFiles extends FileContents {
  /** `inFile` and the values of --set. */
  readonly given: SettingValues;
}

/** The last `FileContents` that were valid. */
const lastValidName = 'pgkeeper.run.json';
const [begin, end] = ['# BEGIN pgkeeper run', '# END pgkeeper run'];
const userMap = 'pgkeeper_run';
const fixedNames =
  /^(port|data_directory|(config|hba|ident)_file|pg_keeper\.(node_name|conninfo|quorum|data_directory))$/;

export function readNodeFiles(options: RunOptions): NodeFiles {
  const { settingsFile, hbaFile } = options;
  const { entries, problems } =
    settingsFile === undefined ? { entries: [], problems: [] } : readConfigurationFile(settingsFile);
  if (problems.length > 0) throw wrongUsage(`--settings-file: ${problems.join('; ')}`);
  if (hbaFile !== undefined && !existsSync(hbaFile)) throw wrongUsage(`--hba-file ${hbaFile} does not exist`);
  const inFile = Object.fromEntries(entries.map(({ name, value }) => [name, value]));
  return withFlags({ inFile, rules: hbaFile === undefined ? '' : fileText(hbaFile) }, options);
}

function withFlags({ inFile, rules }: FileContents, { settings }: RunOptions): NodeFiles {
  const given = { ...inFile, ...settings };
  for (const name of Object.keys(given)) {
    const problem = fixedNames.test(name)
      ? `pgkeeper run decides ${name}; leave it out`
      : reservedNameProblem(name);
    if (problem !== null && !(name === 'pg_keeper.quorum' && given[name] === 'strict'))
      throw wrongUsage(problem);
  }
  return { inFile, rules, given };
}

/**
 * Falls back on the last valid files. All nodes get a changed file at once, so a mistake in it would otherwise keep
 * each of them down after its next restart. A mistake in --set is refused, which ends a rolling restart at its first node.
 */
export async function filesForStart(
  options: RunOptions,
  programs: Programs,
  logger: Logger,
): Promise<NodeFiles> {
  const checked = async (read: () => NodeFiles): Promise<NodeFiles> => {
    const files = read();
    await refuseBadFiles(files, options.dataDirectory, options, programs);
    return files;
  };
  return checked(() => readNodeFiles(options)).catch(async (error: unknown) => {
    const text = textOf(join(options.dataDirectory, lastValidName));
    if (text === '') throw error;
    const files = await checked(() => withFlags(JSON.parse(text) as FileContents, options));
    logger.error(`starting with the last valid settings and client rules: ${maskedMessageOf(error)}`);
    return files;
  });
}

export interface Programs {
  readonly owner: ServerOwner;
  readonly binDirectory: string;
}

/** `folder` is a data directory of that version. Nothing in it is changed. */
export async function refuseBadFiles(
  files: NodeFiles,
  folder: string,
  { self }: RunOptions,
  { owner, binDirectory }: Programs,
): Promise<void> {
  if (Object.keys(files.given).length > 0)
    await refuseBadSettings({ ...files.given, 'pg_keeper.node_name': 'trial' }, owner, binDirectory);
  const { 'pg_keeper.quorum': _, ...given } = files.given;
  const directory = readDataDirectory(folder);
  const next = valuesWith(typeof directory === 'string' ? null : directory, given, new Map());
  // A forwarded address is not one that the server listens on.
  const address = given['listen_addresses'] === undefined ? null : await addressOfHost(self.host);
  const addresses = address === null ? [] : [(await isOwnAddress(address)) ? address : '0.0.0.0'];
  await refuseHarmfulValues(
    { owner, binDirectory, given, next, conninfo: '' },
    { facts: null, commandLine: new Map(), addresses, starts: true },
  );
  // A directory that is being copied or upgraded has no control file for the trial.
  if (!existsSync(join(folder, 'global', 'pg_control'))) return;
  const server = {
    hasTls: isOn(new Map(Object.entries(files.given)), 'ssl'),
    oauthValidators: files.given['oauth_validator_libraries'] ?? '',
  };
  for (const { source, text } of clientRulesOf(files)) {
    const errors = await tryLoad(text, join(binDirectory, 'postgres'), folder, server);
    if (errors.length > 0) throw wrongUsage(`${source}: ${errors.join('; ')}`);
  }
}

/** The rules that the operator gave. The trial and pg_hba.conf both get `blockTextOf` of each text. */
function clientRulesOf({ rules }: NodeFiles): readonly { readonly source: string; readonly text: string }[] {
  const variable = 'POSTGRES_HOST_AUTH_METHOD';
  const method = officialVariable(variable);
  return [
    ...(rules.trim() === '' ? [] : [{ source: '--hba-file', text: rules }]),
    ...(method === undefined ? [] : [{ source: variable, text: `host all all all ${wordOf(method)}` }]),
  ];
}

export function settingWarnings(dataDirectory: string, { given }: NodeFiles): readonly string[] {
  const overridden = readConfigurationFile(join(dataDirectory, setFileName))
    .entries.filter(({ name, value }) => name in given && given[name] !== value)
    .map(
      ({ name }) => `pgkeeper set overrides the given ${name}; to use it, run pgkeeper set --reset ${name}`,
    );
  return [...riskWarnings(given), ...overridden];
}

function defaultsOf({ dataDirectory, httpListen }: RunOptions): SettingValues {
  const { blocks, bsize } = statfsSync(nearestExisting(dataDirectory));
  return {
    logging_collector: 'off',
    // This is set at every start, so it must not shrink with the free room: a lower limit invalidates slots.
    max_slot_wal_keep_size: slotLimitFor(blocks * bsize),
    'pg_keeper.log_format': 'text',
    'pg_keeper.http_listen': httpListen,
    // Two nodes that each go on alone would be two masters, and a cluster that grows or shrinks passes through two.
    'pg_keeper.quorum': 'strict',
  };
}

/** The settings of this node, without the one that only a recovery from a backup may use. */
export function settingsOf(options: RunOptions, { given }: NodeFiles): SettingValues {
  const { restore_command: _, ...lasting } = given;
  return { ...defaultsOf(options), ...(options.fromBackup === undefined ? given : lasting) };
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
  const lines = Object.entries({ ...settingsOf(options, files), ...gate }).map(([name, value]) =>
    settingLine(name, value),
  );
  const text = ['# Written by "pgkeeper run" at each start.', ...lines, ''].join('\n');
  if (fileText(join(folder, runSettingsName)) !== text)
    replaceFile(join(folder, runSettingsName), bytesOfText(text));
  replaceFile(join(folder, lastValidName), JSON.stringify({ inFile: files.inFile, rules: files.rules }));
  editFile(join(folder, 'postgresql.conf'), withInclude);
  const user = officialVariable('POSTGRES_USER');
  const isMapped = user !== undefined && user !== owner.name;
  const rules = [
    ...(isMapped ? [`local all "${user.replaceAll('"', '""')}" peer map=${userMap}`] : []),
    ...clientRulesOf(files).map(({ text }) => blockTextOf(text).replace(/\n$/, '')),
  ];
  editFile(join(folder, 'pg_hba.conf'), (before) => withSection(before, rules));
  const map = isMapped ? [`${userMap} ${wordOf(owner.name)} "${user.replaceAll('"', '""')}"`] : [];
  editFile(join(folder, 'pg_ident.conf'), (before) => withSection(before, map));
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
