/**
 * Collects the settings from all sources. Later ones win: defaults, the --config file, the server's files,
 * the environment, flags. If the server is down and its data directory is known, its files are read directly.
 */

import { existsSync, realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import { keywordOf, parseConninfo } from '../core/formats/conninfo.js';
import { classifyFailure, type Failure, isSilence } from '../postgres/client/failure.js';
import { asRoot } from '../process/change-user.js';
import { type FileEntry, readConfigurationFile } from '../process/configuration-file.js';
import { settleDataDirectory } from '../process/copy/kept-files.js';
import {
  conninfoOfServer,
  type DataDirectory,
  findDataDirectory,
  localConninfo,
  noDataDirectoryMessage,
  resolveDataPath,
} from '../process/data-directory.js';
import { resolveRoute } from '../process/files/route.js';
import { workerRuns } from '../process/single-worker.js';
import { validateSettingValues } from './check.js';
import { linesKeptForWorker } from './lost-lines/on-host.js';
import { misspeltLines, misspeltVariables } from './misspellings.js';
import { readServerSettings } from './server-source.js';
import type { SettingName, Settings } from './settings.js';
import {
  entriesOfEnvironment,
  entriesOfFile,
  mergeEntries,
  type SettingEntry,
  type SourceContents,
} from './sources.js';

export interface LoadRequest {
  readonly configFile: string | null;
  readonly env: NodeJS.ProcessEnv;
  /** In the order given. */
  readonly flags: readonly SettingEntry[];
  readonly timeoutMs: number;
  /**
   * First cleans up after a killed copy or rewind. For callers that are about to work on the data directory.
   */
  readonly finishesCopies?: boolean;
  /** Connects to the server of the data directory, whatever PGHOST and PGPORT say. */
  readonly byDataDirectory?: boolean;
  /**
   * The server's earlier answer. It is used if the server cannot be queried now, unless its files override
   * it.
   */
  readonly heard?: Heard | null;
  /** Adds the settings that a running worker keeps after their lines have left the server's files. */
  readonly complete?: (ofServer: readonly SettingEntry[]) => readonly SettingEntry[];
}

/** The settings that a running server reported. */
export interface Heard {
  readonly entries: readonly SettingEntry[];
  readonly dataDirectory: string | null;
}

/** Where the server's settings came from. */
export type ServerPart =
  | { readonly kind: 'asked'; readonly heard: Heard }
  | { readonly kind: 'files'; readonly failure: Failure }
  | { readonly kind: 'none'; readonly failure: Failure };

export interface LoadedSettings {
  /** null if there are problems. */
  readonly settings: Settings | null;
  readonly values: ReadonlyMap<SettingName, SettingEntry>;
  /** All problems that were found. */
  readonly problems: readonly string[];
  /** Warnings that are no reason to stop. */
  readonly notes: readonly string[];
  readonly server: ServerPart;
  /** How to reach the local server. It is set even if other settings have problems. */
  readonly ownConninfo: string;
  readonly dataDirectory: string | null;
}

export async function loadSettings(request: LoadRequest): Promise<LoadedSettings> {
  const file = configLayer(request.configFile);
  const outer = [entriesOfEnvironment(request.env), request.flags];
  const first = mergeEntries([file.entries, ...outer]);
  const path = first.get('data_directory')?.text ?? request.env['PGDATA'];
  if (request.finishesCopies === true && path) await settle(resolveDataPath(path));
  const known = path ? findDataDirectory(path) : null;
  const kept = entriesOfFile(known === null ? [] : linesKeptForWorker(known), 'server').entries;
  const placed = first.has('conninfo') ? [] : conninfoInFiles(request.env, known, kept);
  const given = (first.get('conninfo') ?? placed[0])?.text;
  const ownConninfo =
    request.byDataDirectory === true && known !== null
      ? conninfoOfServer(known, given ?? '')
      : (given ?? defaultConninfo(request.env, known));
  const server = await serverLayer(ownConninfo, known, request);
  const ofServer = request.complete?.(server.contents.entries) ?? server.contents.entries;
  const values = mergeEntries([kept, file.entries, ofServer, placed, ...outer]);
  const dataDirectory = known?.path ?? server.dataDirectory;
  const judged = validateSettingValues(values, { ownConninfo, dataDirectory });
  const problems = [
    ...file.problems,
    ...file.unknown,
    ...(path && known === null ? [noDataDirectoryMessage(path)] : []),
    ...otherServer(known, server.dataDirectory),
  ];
  return {
    settings:
      problems.length === 0 && judged.settings !== null ? withCallersCommands(judged.settings, values) : null,
    values: judged.values,
    problems: [...problems, ...judged.problems],
    notes: [...file.notes, ...server.contents.unknown, ...misspeltVariables(request.env)],
    server: server.part,
    ownConninfo,
    dataDirectory,
  };
}

/** The data directory, if the caller has named one. */
export function givenDataPath({ configFile, env, flags }: LoadRequest): string | undefined {
  const given = mergeEntries([configLayer(configFile).entries, entriesOfEnvironment(env), flags]);
  return given.get('data_directory')?.text || env['PGDATA'] || undefined;
}

function withCallersCommands(settings: Settings, values: ReadonlyMap<SettingName, SettingEntry>): Settings {
  const isCallers = ({ source }: SettingEntry): boolean =>
    source.kind === 'flag' ||
    source.kind === 'environment' ||
    (source.kind === 'file' && resolveRoute(source.path).uid === null);
  const callersCommands = [...values.values()]
    .filter((entry) => entry.name.endsWith('_command') && isCallers(entry))
    .map(({ text }) => text);
  return callersCommands.length === 0 ? settings : { ...settings, callersCommands };
}

/** Cleans up after a killed copy or rewind, unless a worker is running on the data directory. */
async function settle(dataDirectory: string): Promise<void> {
  if (existsSync(dirname(dataDirectory)) && !(await workerRuns(dataDirectory)))
    await settleDataDirectory(dataDirectory);
}

/**
 * The data directory must be the connected server's. Otherwise the worker would control one server and watch
 * another.
 */
function otherServer(given: DataDirectory | null, shown: string | null): readonly string[] {
  if (given === null || shown === null || realPath(given.path) === realPath(shown)) return [];
  return [
    `the data directory ${given.path} is not that of the server the connection leads to, which has ${shown}`,
  ];
}

function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return path;
  }
}

interface FileLayer extends SourceContents {
  readonly notes: readonly string[];
  readonly problems: readonly string[];
}

function configLayer(path: string | null): FileLayer {
  if (path === null) return { entries: [], unknown: [], notes: [], problems: [] };
  const read = (): ReturnType<typeof readConfigurationFile> => readConfigurationFile(path);
  const own = read();
  // Root's file may be closed to the user whose rights the command has taken.
  const { entries, problems } =
    own.problems.length > 0 && resolveRoute(path).uid === null ? asRoot(read) : own;
  return { ...entriesOfFile(entries, 'file'), notes: misspeltLines(entries), problems };
}

/**
 * pg_keeper.conninfo in the server's files, with which the first connection can already be made. Unless it
 * or the environment names a server, it gets the socket and port of the data directory.
 */
function conninfoInFiles(
  env: NodeJS.ProcessEnv,
  directory: DataDirectory | null,
  kept: readonly SettingEntry[],
): readonly SettingEntry[] {
  if (directory === null) return [];
  const { entries } = entriesOfFile(directory.contents.entries, 'server');
  const entry = [...kept, ...entries].findLast(({ name }) => name === 'conninfo');
  if (entry === undefined || parseConninfo(entry.text).kind === 'problem') return [];
  const namesServer = ['port', 'service'].some((keyword) => keywordOf(entry.text, keyword) !== undefined);
  if (namesServer || env['PGHOST'] || env['PGPORT']) return [entry];
  return [{ ...entry, text: conninfoOfServer(directory, entry.text) }];
}

/** PGHOST and PGPORT come first, then the socket and port of the data directory, then libpq's defaults. */
function defaultConninfo(env: NodeJS.ProcessEnv, directory: DataDirectory | null): string {
  if (directory === null || env['PGHOST'] || env['PGPORT']) return '';
  return localConninfo(directory);
}

interface ServerLayer {
  readonly contents: SourceContents;
  readonly dataDirectory: string | null;
  readonly part: ServerPart;
}

function serverContents(lines: readonly FileEntry[]): SourceContents {
  const { entries, unknown } = entriesOfFile(lines, 'server');
  return { entries, unknown: [...unknown, ...misspeltLines(lines)] };
}

async function serverLayer(
  conninfo: string,
  directory: DataDirectory | null,
  request: LoadRequest,
): Promise<ServerLayer> {
  try {
    const { lines, session, dataDirectory } = await readServerSettings(conninfo, request.timeoutMs);
    const { entries: ofFiles, unknown } = serverContents(lines);
    const entries = [...ofFiles, ...session];
    const part = { kind: 'asked', heard: { entries, dataDirectory } } as const;
    return { contents: { entries, unknown }, dataDirectory, part };
  } catch (error) {
    const failure = classifyFailure(error);
    const heard = request.heard ?? { entries: [], dataDirectory: null };
    if (directory === null) {
      const contents = { entries: heard.entries, unknown: [] };
      return { contents, dataDirectory: heard.dataDirectory, part: { kind: 'none', failure } };
    }
    const { entries, unknown } = serverContents(directory.contents.entries);
    // Keep the earlier values if the files cannot be read. Always keep those that no file has, such as values
    // from the server's command line.
    const isWhole = directory.contents.problems.length === 0;
    const kept = heard.entries.filter(({ source }) => !isWhole || source.kind === 'session');
    return {
      contents: { entries: [...kept, ...entries], unknown },
      dataDirectory: directory.path,
      part: { kind: 'files', failure },
    };
  }
}

/**
 * True if a running server rejects the connection, which the operator must fix. False if the server is
 * silent, starting, stopping or out of connections.
 */
export function isLockedOut(server: ServerPart): boolean {
  if (server.kind === 'asked') return false;
  const { kind } = server.failure;
  const passing = kind === 'starting-up' || kind === 'shutting-down' || kind === 'too-many-connections';
  return !isSilence(kind) && !passing;
}
