/**
 * Finds out whether PostgreSQL would start on this host with a configuration. It runs the server's own
 * program on a scratch directory. No run opens a port, or allocates the configured shared memory.
 */
import { totalmem } from 'node:os';
import { resolve } from 'node:path';
import { since } from '../../core/formats/postgres-versions.js';
import { settingLine } from '../../process/configuration-change.js';
import { hostEntriesHere, hostsText } from '../../process/hosts-file.js';
import { plainMessages } from '../../process/private-server.js';
import { bytesOfText } from '../../process/raw-text.js';
import { type CommandResult, runProgram } from '../../process/run-command.js';
import { serverEnvironment } from '../../process/start-configuration.js';
import { formatBytes } from '../../text/bytes.js';
import { parseList } from '../../text/setting-values.js';
import { isOn } from './needs.js';
import { withScratch } from './scratch-directory.js';
import { readFileIfExists } from './set-file.js';

export interface TestStart {
  readonly postgres: string;
  readonly major: number;
  readonly dataDirectory: string;
  /** The whole configuration. */
  readonly values: ReadonlyMap<string, string>;
  /** The settings whose warnings count as problems. */
  readonly changed: readonly string[];
  /** The variables that the server's unit sets. */
  readonly environment?: Readonly<Record<string, string>>;
}

const timeoutMs = 20_000;
const dataVariable = 'PGKEEPER_DATA_DIRECTORY';
/** These would lead the trial to the files of the real server. */
const leftOut = [
  'data_directory',
  'config_file',
  'hba_file',
  'ident_file',
  'hosts_file',
  'external_pid_file',
];
/** The last library to load. It does not exist, so the start ends when all the others are loaded. */
const lastLibrary = 'pgkeeper_end_of_trial';
/** No socket, even if a run should get that far. */
const fixedOptions = ['listen_addresses=', 'unix_socket_directories=', ...plainMessages];

const smallServer = ['shared_preload_libraries=', 'shared_buffers=1MB', 'huge_pages=off'];

/** Returns the problems; none if the server would start. */
export function testStart(trial: TestStart): Promise<readonly string[]> {
  const files = { 'postgresql.conf': configurationOf(trial), 'pg_hosts.conf': hostsOf(trial) };
  return withScratch(trial.dataDirectory, files, (folder) => problemsIn(folder, trial));
}

function configurationOf({ dataDirectory, values }: TestStart): Buffer {
  const defaults = new Map([
    ['ssl_cert_file', 'server.crt'],
    ['ssl_key_file', 'server.key'],
  ]);
  const lines = [...new Map([...defaults, ...values])]
    .filter(([name]) => !leftOut.includes(name))
    .map(([name, value]) => {
      // The real server runs this command in its data directory.
      if (name === 'ssl_passphrase_command' && value !== '')
        return settingLine(name, `cd "$${dataVariable}"; ${value}`);
      const isPath = /^ssl_.*_(file|dir)$/.test(name) && value !== '';
      return settingLine(name, isPath ? resolve(dataDirectory, value) : value);
    });
  return bytesOfText(`${lines.join('\n')}\n`);
}

/** The server's pg_hosts.conf, with paths that are also valid in the scratch directory. */
function hostsOf({ dataDirectory, values }: TestStart): Buffer {
  const entries = isOn(values, 'ssl_sni') ? hostEntriesHere(dataDirectory, values.get('hosts_file')) : [];
  return bytesOfText(hostsText(entries, (path) => resolve(dataDirectory, path)));
}

async function problemsIn(folder: string, trial: TestStart): Promise<readonly string[]> {
  const run = (...args: readonly string[]): Promise<CommandResult> =>
    runProgram(trial.postgres, [...args, '-D', folder, ...fixedOptions.flatMap((one) => ['-c', one])], {
      timeoutMs,
      asOwnerOf: trial.dataDirectory,
      environment: {
        ...trial.environment,
        ...serverEnvironment(trial.dataDirectory),
        LC_ALL: 'C',
        [dataVariable]: trial.dataDirectory,
      },
      readsAll: true,
    });
  const buffers = await run('-C', 'shared_buffers');
  if (!buffers.ok) return [failureText(buffers, folder)];
  const loaded = await run('-c', `shared_preload_libraries=${librariesOf(trial)}`);
  if (!loaded.output.includes(lastLibrary))
    return [`the server would not start: ${failureText(loaded, folder)}`];
  const warnings = warningsAbout(trial.changed, loaded.output);
  if (warnings.length > 0) return warnings;
  // PostgreSQL 14 loads its certificate only in a real start. That ends at the lack of a socket.
  if (trial.major < since.computedSharedMemorySize && isOn(trial.values, 'ssl')) {
    const started = await run(...smallServer.flatMap((one) => ['-c', one]));
    if (!started.output.includes('no socket created'))
      return [`the server would not start: ${failureText(started, folder)}`];
  }
  // PostgreSQL 14 cannot compute the whole size. There the buffers of 8 kB stand for it.
  if (trial.major < since.computedSharedMemorySize)
    return memoryProblems(lastNumber(buffers) * 8192, trial.values);
  const size = await run('-C', 'shared_memory_size');
  if (!size.ok) return [`the server would not start: ${failureText(size, folder)}`];
  return memoryProblems(lastNumber(size) * 2 ** 20, trial.values);
}

/** Includes the libraries that sessions load: if one is missing, nobody can connect. */
function librariesOf({ values, major, changed }: TestStart): string {
  const listOf = (name: string) => parseList(values.get(name) ?? '').filter((one) => one !== '');
  const local = listOf('local_preload_libraries').map((one) =>
    one.includes('/') ? one : `$libdir/plugins/${one}`,
  );
  const others = [
    ...listOf('session_preload_libraries'),
    ...local,
    ...listOf('archive_library'),
    // From PostgreSQL 18 on, the libraries of the registry's functions are found through this path too.
    ...(major >= since.extensionsUseLibraryPath && changed.includes('dynamic_library_path')
      ? ['plpgsql', 'dblink']
      : []),
    lastLibrary,
  ];
  // The server's own list stays as it was written, so that a syntax error in it shows.
  const shared = values.get('shared_preload_libraries')?.trim() ?? '';
  return [...(shared === '' ? [] : [shared]), ...others.map((one) => `"${one.replaceAll('"', '""')}"`)].join(
    ',',
  );
}

function lastNumber({ output }: CommandResult): number {
  return Number(output.split('\n').findLast((line) => /^\d+$/.test(line)));
}

function messagesOf(output: string): readonly string[] {
  return output
    .split('\n')
    .map((line) => line.replace(/^.*?\b(LOG|WARNING|ERROR|FATAL|DETAIL|HINT): {2}|^\S*postgres: /, ''))
    .filter(
      (line) =>
        line !== '' && !/^configuration file .* contains errors|^database system is shut down/.test(line),
    );
}

/** The messages that name one of the settings. Each is whole, because the name may be only in its hint. */
export function warningsAbout(names: readonly string[], output: string): readonly string[] {
  return output
    .split(/\n(?!.*\b(?:DETAIL|HINT): {2})/)
    .map((message) => messagesOf(message).join('; '))
    .filter((message) => names.some((name) => message.includes(`"${name}"`)));
}

export function failureText(result: CommandResult, folder: string): string {
  if (result.timedOut) return `postgres did not finish its check in ${timeoutMs / 1000} s`;
  const place = new RegExp(` in file "${folder.replace(/\W/g, '\\$&')}[^"]*" line \\d+`, 'g');
  return messagesOf(result.output).join('; ').replace(place, '') || `postgres ended with ${result.exit}`;
}

async function memoryProblems(
  bytes: number,
  values: ReadonlyMap<string, string>,
): Promise<readonly string[]> {
  const need = `the server would need ${formatBytes(bytes)} of shared memory`;
  if (bytes > totalmem()) return [`${need}, and the host has ${formatBytes(totalmem())} of memory`];
  if (!isOn(values, 'huge_pages')) return [];
  const [, kilobytes] = /^Hugetlb:\s+(\d+)/m.exec(await readFileIfExists('/proc/meminfo')) ?? [];
  const huge = Number(kilobytes) * 1024;
  return bytes > huge ? [`${need} in huge pages, and the host has reserved ${formatBytes(huge)}`] : [];
}
