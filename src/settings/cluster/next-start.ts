/** Finds out whether the local server would start again. `check`, `restart`, `switchover`, `stop` and adoptions ask here. */

import { setTimeout as delay } from 'node:timers/promises';
import { readDataDirectory } from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import { preloadSetting, withoutGate } from '../../process/gate-library.js';
import { postmasterEnvironment, postmasterIds } from '../../process/postmaster.js';
import { runProgram } from '../../process/run-command.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { installedUnit, systemdRuns } from '../../process/systemd/installed-units.js';
import { startProblem } from '../../process/systemd/next-start.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { faultOf, type StartFault, trialFault, unverified } from './start-fault.js';
import { directoryFaults, fileFaults } from './start-files.js';
import { testStart } from './test-start.js';
import { findPostgresProgram } from './validate.js';

export interface StartedServer {
  readonly dataDirectory: string;
  /** Default: that of the last start. */
  readonly binDirectory?: string | null;
  /** Default: the one in the server's files. */
  readonly startCommand?: string | undefined;
}

const defaultTimeoutMs = 8000;

/** Empty only if everything was verified. Certain faults come first. Never rejects. */
export async function nextStartFaults(
  server: StartedServer,
  timeoutMs = defaultTimeoutMs,
): Promise<readonly StartFault[]> {
  const found: StartFault[] = [];
  const collect = async (): Promise<readonly StartFault[]> => {
    for await (const fault of faultsOf(server)) found.push(fault);
    return [];
  };
  const last = await Promise.race([
    collect().catch((error: unknown) => [faultOf(false, `its check has failed: ${maskedMessageOf(error)}`)]),
    delay(timeoutMs, [unverified(`the trial took more than ${timeoutMs / 1000} s`)], { ref: false }),
  ]);
  return [...found, ...last].sort((a, b) => Number(b.kind === 'certain') - Number(a.kind === 'certain'));
}

async function* faultsOf(server: StartedServer): AsyncGenerator<StartFault> {
  const { dataDirectory, binDirectory = null } = server;
  const ofDirectory = await directoryFaults(dataDirectory);
  if (ofDirectory.length > 0) return yield* ofDirectory;
  const directory = readDataDirectory(dataDirectory);
  const values = settingsOfServer(dataDirectory);
  const startCommand = server.startCommand ?? values.get('pg_keeper.start_command') ?? '';
  const problem = startProblem(dataDirectory, startCommand);
  if (problem !== null) yield faultOf(true, `${problem.text}; ${problem.fix}`);
  const hasCommand = startCommand !== '';
  const isDirect = !hasCommand && !(systemdRuns() && installedUnit(dataDirectory) !== null);
  yield* await fileFaults(directory, values, isDirect);
  const errors = await testStart({
    postgres: await findPostgresProgram({ settings: { binDirectory }, directory }),
    major: readDataMajor(dataDirectory),
    dataDirectory,
    values: postmasterValues(values),
    changed: [],
    environment: isDirect ? {} : await postmasterEnvironment(dataDirectory),
  });
  for (const error of errors)
    yield trialFault(error, {
      hasCommand,
      hasServersGroups: await hasServersGroups(dataDirectory),
      hasPassphrase: Boolean(values.get('ssl_passphrase_command')),
    });
}

/** The worker leaves out a missing gate, and the postmaster does not load the other libraries. */
function postmasterValues(all: ReadonlyMap<string, string>): ReadonlyMap<string, string> {
  const values = new Map(all).set(preloadSetting, withoutGate(all.get(preloadSetting) ?? ''));
  for (const name of ['session_preload_libraries', 'local_preload_libraries', 'archive_library'])
    values.delete(name);
  return values;
}

/** A unit may give the server further groups. */
async function hasServersGroups(dataDirectory: string): Promise<boolean> {
  const options = { timeoutMs: defaultTimeoutMs, asOwnerOf: dataDirectory, readsAll: true };
  const own = (await runProgram('id', ['-G'], options)).output.split(' ').map(Number);
  return (await postmasterIds(dataDirectory))?.groups.every((group) => own.includes(group)) === true;
}
