/** Reads and tries the settings and client rules that `pgkeeper run` was given. The two are judged apart. */

import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { addressOfHost, isOwnAddress } from '../host/machine/address.js';
import { fileText } from '../host/machine/marked-block.js';
import type { SettingValues } from '../host/machine/options.js';
import { refuseBadSettings } from '../host/machine/server-settings.js';
import type { Logger } from '../logging.js';
import { readConfigurationFile } from '../process/configuration-file.js';
import { namesOwnCertificate } from '../process/server-certificate.js';
import { reservedNameProblem, sizeProblem } from '../settings/cluster/names.js';
import { isOn } from '../settings/cluster/needs.js';
import { testLoad } from '../settings/hba/test-load.js';
import { givenTextProblems, maxRuleBytes } from '../settings/hba/text-problems.js';
import { parseSetting, settingsTable } from '../settings/settings.js';
import { refuseHarmfulValues, startProblems } from '../setup/init/validate.js';
import { exitCodes, wrongUsage } from '../terminal/exit-codes.js';
import { refusal } from '../terminal/refusals.js';
import { accessOf } from './access.js';
import {
  type GivenSettings,
  lastValidFiles,
  makeSocketFolderOf,
  methodRule,
  type NodeFiles,
  otherSettings,
  type Programs,
  settingsOf,
  writtenSettings,
} from './node-files.js';
import { officialVariable } from './official-variables.js';
import type { RunOptions } from './options.js';
import { provideCertificate, tlsSettingsFor } from './own-certificate.js';
import { lastingConninfo } from './peer-verification.js';
import { reasonOf } from './tasks.js';

const methodVariable = 'POSTGRES_HOST_AUTH_METHOD';
const fixedNames =
  /^(port|data_directory|(config|hba|ident)_file|pg_keeper\.(node_name|conninfo|data_directory))$/;

function refuseHugeFile(flag: string, path: string): void {
  if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) > maxRuleBytes)
    throw wrongUsage(`${flag} ${path} is larger than the limit of ${maxRuleBytes / 1024} kB; shorten it`);
}

export function readSettings(options: RunOptions): GivenSettings {
  const { settingsFile } = options;
  if (settingsFile !== undefined) refuseHugeFile('--settings-file', settingsFile);
  const { entries, problems } =
    settingsFile === undefined ? { entries: [], problems: [] } : readConfigurationFile(settingsFile);
  const all = [...problems, ...entries.flatMap(({ name, value }) => sizeProblem(name, value) ?? [])];
  if (all.length > 0) throw wrongUsage(`--settings-file: ${all.join('; ')}`);
  return withFlags(Object.fromEntries(entries.map(({ name, value }) => [name, value])), options);
}

function withFlags(inFile: SettingValues, { settings, malformedSet }: RunOptions): GivenSettings {
  if (malformedSet !== null) throw malformedSet;
  const given = { ...inFile, ...settings };
  for (const name of Object.keys(given)) {
    const problem = fixedNames.test(name)
      ? `pgkeeper run decides ${name}; leave it out`
      : reservedNameProblem(name);
    if (problem !== null) throw wrongUsage(problem);
  }
  // A cluster that grows or shrinks passes through two voters.
  if (parseSetting(settingsTable.quorum, given['pg_keeper.quorum']) === 'survivor')
    throw wrongUsage(
      'pg_keeper.quorum = survivor can give two masters, so pgkeeper run refuses it; leave it out',
    );
  return { inFile, given };
}

export function readRules({ hbaFile }: RunOptions): string {
  if (hbaFile === undefined) return '';
  if (!existsSync(hbaFile)) throw wrongUsage(`--hba-file ${hbaFile} does not exist`);
  refuseHugeFile('--hba-file', hbaFile);
  const rules = fileText(hbaFile);
  const problems = givenTextProblems(rules);
  if (problems.length > 0) throw wrongUsage(`--hba-file: ${problems.join('; ')}`);
  return rules;
}

export function readNodeFiles(options: RunOptions): NodeFiles {
  return { ...readSettings(options), rules: readRules(options), method: officialVariable(methodVariable) };
}

/** `folder` is a data directory of these programs. A trial adds at most the node's own certificate to it. */
export interface ValidationContext extends Programs {
  readonly folder: string;
  readonly options: RunOptions;
}

/** A directory that is being copied or upgraded has no control file for a trial start. */
const canStartTestServer = (folder: string): boolean => existsSync(join(folder, 'global', 'pg_control'));

export async function validateSettings(
  settings: GivenSettings,
  place: ValidationContext,
): Promise<GivenSettings> {
  const { folder, options, owner, binDirectory } = place;
  if (Object.keys(settings.given).length > 0)
    await refuseBadSettings({ ...settings.given, 'pg_keeper.node_name': 'trial' }, owner, binDirectory);
  const { given } = settings;
  const others = otherSettings(folder);
  const wanted = settingsOf(options, settings, folder);
  const own = tlsSettingsFor(accessOf(folder, options), given, new Map(others));
  if (namesOwnCertificate(own['ssl_key_file'])) provideCertificate(folder, options);
  const trial = {
    owner,
    binDirectory,
    given,
    next: new Map([...others, ...Object.entries({ ...own, ...given })]),
    conninfo: '',
  };
  // A forwarded address is not one that the server listens on.
  const address = given['listen_addresses'] === undefined ? null : await addressOfHost(options.self.host);
  const addresses = address === null ? [] : [(await isOwnAddress(address)) ? address : '0.0.0.0'];
  await refuseHarmfulValues(trial, { facts: null, commandLine: new Map(), addresses, starts: true });
  const written = writtenSettings(folder);
  const changed = Object.keys({ ...written, ...given }).filter((name) => written[name] !== wanted[name]);
  if (changed.length === 0 || !canStartTestServer(folder)) return settings;
  makeSocketFolderOf(owner, given['unix_socket_directories']);
  const problems = await startProblems(
    { ...trial, given: Object.fromEntries(changed.map((name) => [name, trial.next.get(name) ?? ''])) },
    folder,
    new Map([...others, ...Object.entries(written)]),
    lastingConninfo(options),
  );
  if (problems.length > 0) throw refusal(exitCodes.usage, problems);
  return settings;
}

function hasTls(settings: GivenSettings, options: RunOptions, folder = options.dataDirectory): boolean {
  return isOn(new Map(Object.entries(settingsOf(options, settings, folder))), 'ssl');
}

export async function validateRules(
  rules: string,
  settings: GivenSettings,
  { folder, options, binDirectory }: ValidationContext,
  source = '--hba-file',
): Promise<string> {
  if (rules.trim() === '' || !canStartTestServer(folder)) return rules;
  const errors = await testLoad(rules, join(binDirectory, 'postgres'), folder, {
    hasTls: hasTls(settings, options, folder),
    oauthValidators: settings.given['oauth_validator_libraries'] ?? '',
  });
  if (errors.length > 0) throw wrongUsage(`${source}: ${errors.join('; ')}`);
  return rules;
}

/** One change may turn TLS on and demand it. If its settings are not applied, its rules would lock every client out. */
export function refuseEarlyRules(rules: string, settings: GivenSettings, options: RunOptions): string {
  if (!/^\s*hostnossl\s.*\sreject\b/m.test(rules) || hasTls(settings, options)) return rules;
  if (hasTls(readSettings(options), options))
    throw wrongUsage('--hba-file refuses clients without TLS, and ssl = on is not applied yet');
  return rules;
}

export async function refuseBadFiles(files: NodeFiles, place: ValidationContext): Promise<void> {
  await validateSettings(files, place);
  await validateRules(files.rules, files, place);
  await validateRules(methodRule(files.method), files, place, methodVariable);
}

export interface StartFiles {
  readonly files: NodeFiles;
  /** The mistake in a flag or variable, for which `files` has the former values. Null if there is none. */
  readonly refusedOption: unknown;
}

/** Falls back on what was last valid. All nodes may get a mistake at once, and it must not keep them all down. */
export async function filesForStart(place: ValidationContext, logger: Logger): Promise<StartFiles> {
  const { options, folder } = place;
  const last = lastValidFiles(folder);
  if (last === null) {
    const files = readNodeFiles(options);
    await refuseBadFiles(files, place);
    return { files, refusedOption: null };
  }
  let refusedOption: unknown = null;
  const ofFile = <T>(what: string, read: () => Promise<T>, former: () => Promise<T>): Promise<T> =>
    read().catch(async (error: unknown) => {
      const value = await former();
      logger.error(`starting with the last valid ${what}: ${reasonOf(error)}`);
      return value;
    });
  const ofOption = <T>(read: () => Promise<T>, former: T): Promise<T> =>
    read().catch((error: unknown) => {
      refusedOption ??= error;
      return former;
    });
  const settings = await ofOption(
    () =>
      ofFile(
        'settings file',
        async () => validateSettings(readSettings(options), place),
        async () => validateSettings(withFlags(last.inFile, options), place),
      ),
    { inFile: last.inFile, given: writtenSettings(folder) },
  );
  const rules = await ofFile(
    'client rules',
    async () => validateRules(refuseEarlyRules(readRules(options), settings, options), settings, place),
    async () => last.rules,
  );
  const method = await ofOption(async () => {
    const given = officialVariable(methodVariable);
    await validateRules(methodRule(given), settings, place, methodVariable);
    return given;
  }, last.method);
  return { files: { ...settings, rules, method }, refusedOption };
}
