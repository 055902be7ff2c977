/**
 * Fills a folder with the operator's clone_command in place of pg_basebackup. The command is not trusted: its
 * result is examined, and then replayed up to the source's position. A failure leaves the folder empty.
 */

import { existsSync, readdirSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { maskConninfo } from '../../core/formats/conninfo.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { messageOf } from '../../text/error-text.js';
import { startedLike } from '../archive/pgbackrest-call.js';
import { restoreVariables } from '../backup-output.js';
import { removeEntryAsync } from '../files/durable-async.js';
import { fillPlaceholders, type HookValue } from '../hook.js';
import { endAllProcesses } from '../kill.js';
import { hasServerProcess } from '../processes.js';
import { describeFailure, runShell } from '../run-command.js';
import { withProgramAccess } from '../secrets.js';
import { type BackupSource, readBackupSource, takeConfiguration } from './backup-source.js';
import type { CloneCommand, FillOptions } from './fill-options.js';
import { makeFolder } from './kept-files.js';
import { replayBackup } from './replay-backup.js';
import { prepareBackup, refuseUnfitBackup } from './restored-backup.js';
import { sourceHistory } from './timelines.js';
import { NoUsableBackup } from './usable-backup.js';

const endTimeoutMs = 10_000;

export async function fillByCommand(
  options: FillOptions,
  command: CloneCommand,
  folder: string,
): Promise<void> {
  const source = await readBackupSource(options.source);
  const places = outsidePaths(options, source);
  const occupied = places.filter((path) => entriesOf(path).length > 0);
  try {
    await run(options, command, folder);
    // Read the position now, because the copy must have all that the source had when the command ended.
    const history = await sourceHistory(options.source);
    refuseUnfitBackup(folder, { major: source.major, history, occupied });
    const written = await prepareBackup(folder, history, options.walDirectory);
    // PostgreSQL would take a per cent sign of the command for its own placeholder.
    const started = fillPlaceholders(command.text, placeholders(options, command, folder)).replaceAll(
      '%',
      '%%',
    );
    const restoreCommand = startedLike(written, started);
    command.onStep?.('the backup is restored; replaying WAL up to the position of the source');
    await replayBackup(folder, {
      ...options,
      history,
      facts: source,
      restoreCommand: restoreCommand || source.restoreCommand,
      environment: command.environment ?? {},
    });
    await takeConfiguration(options.source, folder);
  } catch (error) {
    await endCloneCommand(folder);
    await removeEntryAsync(folder);
    makeFolder(folder);
    for (const path of places.filter((one) => !occupied.includes(one)))
      for (const entry of entriesOf(path)) await removeEntryAsync(join(path, entry));
    if (error instanceof NoUsableBackup) throw error;
    throw new Error(maskConninfo(messageOf(error)), { cause: error });
  }
}

/**
 * Kills what a clone_command for this folder has left running, and the temporary server. Both outlive a killed
 * worker, and would write into the next copy. The command's processes are recognised by their environment.
 */
export async function endCloneCommand(folder: string): Promise<void> {
  if (!existsSync(folder)) return;
  const marks = ['PGKEEPER_EVENT=clone', `PGKEEPER_DATA_DIRECTORY=${folder}`];
  for (const pid of process.platform === 'linux' ? readdirSync('/proc').filter(Number) : []) {
    // The read can block in the kernel, so it must not happen in the event loop.
    const variables = (await readFile(`/proc/${pid}/environ`, 'utf8').catch(() => '')).split('\0');
    try {
      if (marks.every((mark) => variables.includes(mark))) process.kill(Number(pid), 'SIGKILL');
    } catch {
      // The process has exited.
    }
  }
  await endAllProcesses(folder, endTimeoutMs);
}

/** The folders outside the copy to which the command may write. */
function outsidePaths(
  { tablespaces = [], walDirectory }: FillOptions,
  source: BackupSource,
): readonly string[] {
  const mapped = tablespaces.map((mapping) => mapping.slice(mapping.indexOf('=/') + 1));
  return [...source.tablespaces, ...mapped, ...(walDirectory === undefined ? [] : [walDirectory])];
}

function entriesOf(path: string): readonly string[] {
  return existsSync(path) ? readdirSync(path).filter((name) => name !== 'lost+found') : [];
}

function placeholders(
  { source }: FillOptions,
  command: CloneCommand,
  folder: string,
): Record<string, HookValue> {
  const { calledHost, port } = parseTarget(source);
  return {
    EVENT: { letter: 'v', value: 'clone' },
    NODE: { letter: 'n', value: command.nodeName },
    HOST: { letter: 'h', value: calledHost },
    PORT: { letter: 'p', value: String(port) },
    DATA_DIRECTORY: { letter: 'd', value: folder },
  };
}

/** The command has no time limit, like pg_basebackup. */
async function run(options: FillOptions, command: CloneCommand, folder: string): Promise<void> {
  const { source, signal } = options;
  const values = placeholders(options, command, folder);
  const variables = Object.entries(values).map(([name, { value }]) => [`PGKEEPER_${name}`, value]);
  command.onStep?.('running clone_command');
  const result = await withProgramAccess(source, folder, (access) =>
    runShell(fillPlaceholders(command.text, values), {
      timeoutMs: null,
      asOwnerOf: folder,
      environment: {
        ...restoreVariables,
        ...command.environment,
        ...access.environment,
        ...Object.fromEntries(variables),
        PGKEEPER_SOURCE: access.conninfo,
      },
      ...(signal === undefined ? {} : { signal }),
    }),
  );
  if (signal?.aborted === true) throw new Error('the copy was interrupted');
  if (!result.ok) throw new Error(describeFailure('clone_command', result, null));
  if (hasServerProcess(folder))
    throw new Error('clone_command has started a server; it must only restore the files');
}
