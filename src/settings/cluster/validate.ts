/** Checks a change of settings on one node: against its worker, its server's state and its host. */
import { access, constants, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type pg from 'pg';
import { parseStandbyNames } from '../../core/formats/standby-names.js';
import type { Changes, Parameter, ServerUse } from '../../postgres/registry/cluster-settings.js';
import { type FileEntry, lastValue, readConfigurationFile } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { preloadSetting } from '../../process/gate-library.js';
import { textOfBytes } from '../../process/raw-text.js';
import { commandLineSettings } from '../../process/start-configuration.js';
import { validateSettingValues } from '../check.js';
import type { LoadRequest } from '../load.js';
import { inFile, suggestion } from '../misspellings.js';
import type { Settings } from '../settings.js';
import { describeSource, entriesOfEnvironment, entriesOfFile, mergeEntries } from '../sources.js';
import { hostProblems } from './host-problems.js';
import { changeProblems, keeperPrefix, standbyNames } from './names.js';
import { gateProblems, unmetNeeds, useProblems, type Values } from './needs.js';
import type { Verdict } from './report.js';
import { setFileOf } from './set-file.js';
import { testStart } from './test-start.js';
import { tlsProblems } from './validate-tls.js';

export type WorkerSources = Pick<LoadRequest, 'configFile' | 'env' | 'flags'>;

export interface ValidatingNode {
  /** A session on the node's server. */
  readonly client: pg.Client;
  readonly directory: DataDirectory;
  readonly parameters: ReadonlyMap<string, Parameter>;
  readonly use: ServerUse;
  readonly settings: Pick<Settings, 'nodeName' | 'ownConninfo' | 'dataDirectory' | 'binDirectory'>;
  readonly sources: WorkerSources;
}

const refused = (problems: readonly string[]): Verdict => ({ problems, timing: null });

export async function validateChanges(changes: Changes, node: ValidatingNode): Promise<Verdict> {
  const { client, directory, parameters, settings, use } = node;
  const general = changeProblems(changes);
  if (general.length > 0) return refused(general);
  const entries = entriesAfter(directory, changes);
  const now = new Map([...parameters].map(([name, { bytes }]) => [name, textOfBytes(bytes)]));
  const commandLine = commandLineOf(node, now);
  const values = new Map([...entries.map(({ name, value }) => [name, value] as const), ...commandLine]);
  const transition = { changed: Object.keys(changes), now, next: values };
  const server = {
    major: use.major,
    hasChecksums: now.get('data_checksums') === 'on',
    isLogical: now.get('wal_level') === 'logical',
  };
  const worker = evaluateWorker(changes, entries, node);
  const problems = [
    ...directory.contents.problems,
    ...(await accessProblems(directory.configFile)),
    ...Object.entries(changes).flatMap(([name, value]) =>
      value !== null && commandLine.has(name)
        ? `the server's command line sets ${name}, and overrides every file; start the server without it`
        : (parameterProblem(name, value, values, node) ?? []),
    ),
    ...unmetNeeds(transition, server),
    ...gateProblems(
      commandLine.get(preloadSetting) ?? lastValue(directory.contents.entries, preloadSetting),
      values,
    ),
    ...useProblems(transition, use),
    ...(await hostProblems(transition, directory.path)),
    ...worker.problems,
  ];
  if (problems.length > 0) return refused(problems);
  const changed = Object.keys(changes).filter((name) => !name.startsWith(keeperPrefix));
  if (changed.length === 0) return worker;
  const postgres = await findPostgresProgram(node);
  const atStart = await testStart({
    postgres,
    major: use.major,
    dataDirectory: directory.path,
    values,
    changed,
  });
  if (atStart.length > 0) return refused(atStart);
  const { nodeName: name, ownConninfo } = settings;
  const lockouts = await tlsProblems(transition, {
    client,
    name,
    ownConninfo,
    dataDirectory: directory.path,
  });
  return lockouts.length > 0 ? refused(lockouts) : worker;
}

/** pg_settings lacks the settings of pg_keeper, and postmaster.opts does not name that of an option such as -N. */
function commandLineOf({ parameters, directory }: ValidatingNode, now: Values): Values {
  const shown = [...now].filter(([name]) => parameters.get(name)?.source === 'command line');
  return new Map([...shown, ...commandLineSettings(directory.path)]);
}

/** postmaster.opts begins with the program of the running server. */
export async function findPostgresProgram({
  settings,
  directory,
}: {
  readonly settings: Pick<Settings, 'binDirectory'>;
  readonly directory: DataDirectory;
}): Promise<string> {
  if (settings.binDirectory !== null) return join(settings.binDirectory, 'postgres');
  const [program = ''] = (await readFile(join(directory.path, 'postmaster.opts'), 'utf8')).split(' "');
  return program.trim();
}

/** The server's configuration as it would be after the change. */
function entriesAfter({ path, configFile, contents }: DataDirectory, changes: Changes): readonly FileEntry[] {
  const replaced = [setFileOf(configFile), join(path, 'postgresql.auto.conf')];
  return [
    ...contents.entries.filter(
      (entry) => !(Object.hasOwn(changes, entry.name) && replaced.includes(entry.path)),
    ),
    ...Object.entries(changes).flatMap(([name, value]) =>
      value === null ? [] : [{ name, value, path: '', line: 0 }],
    ),
  ];
}

/** Replacing a file needs the right to write to its folder too. */
export async function accessProblems(file: string): Promise<readonly string[]> {
  for (const path of [dirname(file), file]) {
    const mayWrite = await access(path, constants.W_OK).then(
      () => true,
      () => false,
    );
    if (!mayWrite)
      return [
        `the worker may not write to ${path}; give that right to the server's user, and under systemd add the directory to ReadWritePaths of the worker's unit`,
      ];
  }
  return [];
}

function parameterProblem(
  name: string,
  value: string | null,
  values: ReadonlyMap<string, string>,
  { parameters }: ValidatingNode,
): string | null {
  if (name.startsWith(keeperPrefix) || value === null) return null;
  if (name === standbyNames) {
    const parsed = parseStandbyNames(value);
    if (parsed.kind === 'problem') return `${name}: ${parsed.message}`;
  }
  const parameter = parameters.get(name);
  if (parameter?.context === 'internal') return `${name} is read-only`;
  if (parameter !== undefined) return null;
  const [, module] = /^(\w+)\./.exec(name) ?? [];
  if (module === undefined) return `PostgreSQL has no setting ${name}${suggestion(name, inFile)}`;
  // pg_settings lacks the settings of a library that is not loaded yet.
  const libraries = `${values.get('shared_preload_libraries')},${values.get('session_preload_libraries')}`;
  const isLoaded = [...parameters.keys()].some((one) => one.startsWith(`${module}.`));
  if (isLoaded) return `the module ${module} has no setting ${name}`;
  return libraries.includes(module)
    ? null
    : `there is no setting ${name}; if it belongs to a module, add that to shared_preload_libraries in the same command`;
}

/** Judges the pg_keeper settings as the worker will after the reload. */
function evaluateWorker(
  changes: Changes,
  entries: readonly FileEntry[],
  { settings, sources }: ValidatingNode,
): Verdict {
  const outer = [...entriesOfEnvironment(sources.env), ...sources.flags];
  const overridden = outer
    .filter(({ name }) => Object.hasOwn(changes, `${keeperPrefix}${name}`))
    .map(
      ({ name, source }) =>
        `the worker takes ${keeperPrefix}${name} from ${describeSource(source)}; restart it without that`,
    );
  const config = sources.configFile === null ? [] : readConfigurationFile(sources.configFile).entries;
  const merged = mergeEntries([
    [{ name: 'node_name', text: settings.nodeName, source: { kind: 'session' } }],
    entriesOfFile(config, 'file').entries,
    entriesOfFile(entries, 'server').entries,
    outer,
  ]);
  const judged = validateSettingValues(merged, settings);
  const problems = [...overridden, ...judged.problems];
  if (judged.settings === null || problems.length > 0) return refused(problems);
  const { keepaliveTimeMs, keepaliveCount, leaseTtlMs } = judged.settings;
  return { problems, timing: { keepaliveTimeMs, keepaliveCount, leaseTtlMs } };
}
