/** Starts, stops and restarts the local server for `init`, `join` and `uninstall`. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil } from '../../poll-until.js';
import { lastValue } from '../../process/configuration-file.js';
import { type DataDirectory, readDataDirectory } from '../../process/data-directory.js';
import { resolveRoute } from '../../process/files/route.js';
import { learnLogFile } from '../../process/log-file.js';
import { hasFinishedStartup } from '../../process/pid-file.js';
import { hasPostmaster, hasServerProcess } from '../../process/processes.js';
import { createServerControl, type ServerControl } from '../../process/server-control.js';
import { ruleFilePath } from '../../process/start-configuration.js';
import type { StartFault } from '../../settings/cluster/start-fault.js';
import { askYesNo } from '../../terminal/confirmation.js';
import { refused } from '../../terminal/exit-codes.js';
import { refuseForeignFile } from '../machine/foreign-file.js';
import type { SetupOptions } from '../machine/options.js';
import { readReplayProgress } from '../standby/streaming.js';
import { runningUnit, type Services, systemctl, unitProperty } from '../units/services.js';

const stopTimeoutMs = 3_600_000;

export interface LocalServer {
  readonly dataDirectory: string;
  readonly binDirectory: string;
  readonly services: Services | null;
  readonly timeoutMs: number;
}

export function directoryToRead(path: string): DataDirectory {
  return readDataDirectory(path, refused);
}

/** For a command that edits the configuration. */
export function directoryAt(path: string): DataDirectory {
  const directory = directoryToRead(path);
  refuseForeignFile(directory.configFile, resolveRoute(directory.path).endUid);
  return directory;
}

function ruleFileOf(directory: DataDirectory, setting: string, usual: string): string {
  const file = ruleFilePath(directory, setting, usual);
  refuseForeignFile(file, resolveRoute(directory.path).endUid);
  return file;
}

export const hbaFileOf = (directory: DataDirectory): string =>
  ruleFileOf(directory, 'hba_file', 'pg_hba.conf');

export const identFileOf = (directory: DataDirectory): string =>
  ruleFileOf(directory, 'ident_file', 'pg_ident.conf');

export const isRunning = (dataDirectory: string): boolean =>
  existsSync(dataDirectory) && hasServerProcess(dataDirectory);

export const isStandby = (dataDirectory: string): boolean =>
  existsSync(join(dataDirectory, 'standby.signal'));

function controlOf({ dataDirectory, binDirectory }: LocalServer): ServerControl {
  const { entries } = directoryAt(dataDirectory).contents;
  return createServerControl({
    dataDirectory: () => dataDirectory,
    binDirectory: () => binDirectory,
    startCommand: () => lastValue(entries, 'pg_keeper.start_command') ?? '',
    stopCommand: () => lastValue(entries, 'pg_keeper.stop_command') ?? '',
  });
}

/** Starts the server in its unit if it has one, so that it does not end with the operator's login. */
export async function startServer(
  server: LocalServer,
  unit = server.services?.server ?? null,
): Promise<void> {
  const { dataDirectory, timeoutMs } = server;
  if (existsSync(dataDirectory) && hasPostmaster(dataDirectory)) return;
  // The start job of such a unit lasts until the server has replayed its WAL, which has no time limit.
  const notifies = unit !== null && (await unitProperty(unit, 'Type')).startsWith('notify');
  if (unit !== null) await systemctl('restart', ...(notifies ? ['--no-block'] : []), unit);
  else await controlOf(server).start(timeoutMs, isStandby(dataDirectory) ? 'standby' : 'master');
  const isReady = async (): Promise<boolean> => {
    if (notifies && !(await hasStarted(unit))) return false;
    return hasFinishedStartup(dataDirectory);
  };
  if (
    (await pollUntil(
      { progress: () => readReplayProgress(dataDirectory), timeoutMs, everyMs: notifies ? 250 : 50 },
      isReady,
    )) === null
  )
    throw new Error('the server does not accept connections; its log says why');
}

/** False while the start job runs. Throws if it has failed. */
async function hasStarted(unit: string): Promise<boolean> {
  if (/^[1-9]/.test(await unitProperty(unit, 'Job'))) return false;
  if ((await unitProperty(unit, 'ActiveState')) === 'active') return true;
  throw new Error(`${unit} did not start; see journalctl -u ${unit}`);
}

/** Returns the unit in which the server ran, if any. */
export async function stopServer(server: LocalServer): Promise<string | null> {
  const unit = await runningUnit(server.dataDirectory);
  await learnLogFile(server.dataDirectory);
  // Stop the server before its unit, or a running worker would hand over.
  await controlOf(server).stop('fast', stopTimeoutMs);
  if (unit !== null) await systemctl('stop', unit);
  return unit;
}

export async function restartServer(server: LocalServer, whileStopped?: () => Promise<void>): Promise<void> {
  const unit = await stopServer(server);
  await whileStopped?.();
  await startServer(server, unit ?? server.services?.server ?? null);
}

/** A restart ends the sessions of clients, so it needs --restart or a yes on the terminal. */
export async function refuseRestartWithoutConsent(options: SetupOptions, why: string): Promise<void> {
  if (options.restart === true || (await askYesNo('Restart the server now? Its sessions will end.'))) return;
  throw refused(`the server must be restarted, for ${why}; nothing was changed`, [
    'Run this again with --restart, at a time when the sessions of its clients may end.',
  ]);
}

/** The notes of an adoption on the server's next start. Refuses a restart that would certainly leave it down. */
export function startNotes(faults: readonly StartFault[], restarts: boolean): readonly string[] {
  const certain = faults.find(({ kind }) => kind === 'certain');
  if (restarts && certain !== undefined) throw refused(certain.text, ['Nothing was changed.']);
  return faults.map(({ text }) => text);
}
