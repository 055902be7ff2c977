/** Runs the command that restores a backup into an empty folder. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fillPlaceholders } from '../../process/hook.js';
import { hasServerProcess } from '../../process/processes.js';
import { describeFailure, runShell } from '../../process/run-command.js';
import { environmentBeside } from '../../process/start-configuration.js';
import { ageText } from '../../text/duration.js';
import type { TargetTime } from './target-time.js';
import type { Warnings } from './warnings.js';

interface BackupCommand {
  readonly command: string;
  readonly nodeName: string;
  readonly targetTime: TargetTime | null;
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

/** The command has no time limit. Returns its environment, which restore_command gets too. */
export async function runBackupCommand(
  {
    command,
    nodeName,
    targetTime,
    configFile,
    variables,
    title = 'the command of --from-backup',
  }: BackupCommand,
  { signal, onProgress }: RestoreControl,
  folder: string,
  warnings: Warnings,
): Promise<Readonly<Record<string, string>>> {
  const values = {
    EVENT: { letter: 'v', value: 'clone' },
    NODE: { letter: 'n', value: nodeName },
    // There is no server to follow.
    HOST: { letter: 'h', value: '' },
    PORT: { letter: 'p', value: '' },
    DATA_DIRECTORY: { letter: 'd', value: folder },
    TARGET_TIME: { letter: 't', value: targetTime?.text ?? '' },
  };
  const environment = {
    ...(configFile === null ? {} : environmentBeside(configFile)),
    ...Object.fromEntries(Object.entries(values).map(([name, { value }]) => [`PGKEEPER_${name}`, value])),
    PGKEEPER_SOURCE: '',
    ...variables,
  };
  const startedAt = performance.now();
  const timer = setInterval(
    () => onProgress(`the command has run for ${ageText(performance.now() - startedAt)}`),
    progressMs,
  );
  let rest = '';
  const onOutput = (text: string): void => {
    const lines = (rest + text).split(/[\r\n]/);
    rest = lines.pop() ?? '';
    for (const line of lines) warnings.ofTool(title, line);
  };
  const result = await runShell(fillPlaceholders(command, values), {
    timeoutMs: null,
    asOwnerOf: folder,
    environment,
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
