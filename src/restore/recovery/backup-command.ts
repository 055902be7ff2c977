/** Runs the command that restores a backup into an empty folder. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isAboutRestoreVariables, restoreVariables } from '../../process/backup-output.js';
import { fillPlaceholders, type HookValue } from '../../process/hook.js';
import { hasServerProcess } from '../../process/processes.js';
import { describeFailure, runShell } from '../../process/run-command.js';
import { environmentBeside } from '../../process/start-configuration.js';
import { ageText } from '../../text/duration.js';
import type { Warnings } from './warnings.js';

export interface BackupCommand {
  readonly command: string;
  readonly nodeName: string;
  /** As text, for `%t`. */
  readonly targetTime: string | null;
  /** Debian's file `environment` lies beside it. */
  readonly configFile: string | null;
  readonly variables?: Readonly<Record<string, string>>;
  /** The subject of messages. */
  readonly title?: string;
}

export interface RestoreControl {
  readonly signal: AbortSignal;
  readonly onProgress: (text: string) => void;
}

const progressMs = 10_000;

function valuesOf(
  { nodeName, targetTime }: BackupCommand,
  folder: string,
): Readonly<Record<string, HookValue>> {
  return {
    EVENT: { letter: 'v', value: 'clone' },
    NODE: { letter: 'n', value: nodeName },
    // There is no server to follow.
    HOST: { letter: 'h', value: '' },
    PORT: { letter: 'p', value: '' },
    DATA_DIRECTORY: { letter: 'd', value: folder },
    TARGET_TIME: { letter: 't', value: targetTime ?? '' },
  };
}

export const withValues = (command: BackupCommand, folder: string): string =>
  fillPlaceholders(command.command, valuesOf(command, folder));

export function environmentOf(command: BackupCommand, folder: string): Readonly<Record<string, string>> {
  const values = Object.entries(valuesOf(command, folder));
  return {
    ...(command.configFile === null ? {} : environmentBeside(command.configFile)),
    ...Object.fromEntries(values.map(([name, { value }]) => [`PGKEEPER_${name}`, value])),
    PGKEEPER_SOURCE: '',
    ...command.variables,
  };
}

/** The command has no time limit. Returns its environment, which restore_command gets too. */
export async function runBackupCommand(
  command: BackupCommand,
  { signal, onProgress }: RestoreControl,
  folder: string,
  warnings: Warnings,
): Promise<Readonly<Record<string, string>>> {
  const { title = 'the command of --from-backup' } = command;
  const environment = environmentOf(command, folder);
  const startedAt = performance.now();
  const timer = setInterval(
    () => onProgress(`the command has run for ${ageText(performance.now() - startedAt)}`),
    progressMs,
  );
  let rest = '';
  const onOutput = (text: string): void => {
    const lines = (rest + text).split(/[\r\n]/);
    rest = lines.pop() ?? '';
    for (const line of lines) if (!isAboutRestoreVariables(line)) warnings.ofTool(title, line);
  };
  const result = await runShell(withValues(command, folder), {
    timeoutMs: null,
    asOwnerOf: folder,
    environment: { ...restoreVariables, ...environment },
    signal,
    onOutput,
  });
  clearInterval(timer);
  onOutput('\n');
  if (!result.ok) throw new Error(describeFailure(title, result, null));
  if (hasServerProcess(folder))
    throw new Error(`${title} has started a server; it must only restore the files`);
  const missing = ['PG_VERSION', 'global/pg_control'].find((name) => !existsSync(join(folder, name)));
  if (missing !== undefined)
    throw new Error(`${title} succeeded, but ${folder} has no ${missing}; it must restore a backup into %d`);
  return environment;
}
