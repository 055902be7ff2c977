/** Runs a server's archive_command as its archiver would: as the server's user, in the data directory. */
import { type CommandOptions, type CommandResult, runProgram } from '../run-command.js';
import { configuredSettings } from '../start-configuration.js';

export interface ArchiveSettings {
  readonly mode: 'off' | 'on' | 'always';
  readonly command: string;
  readonly library: string;
}

/** Reads the archive settings of a stopped server from its files. */
export function configuredArchive(dataDirectory: string): ArchiveSettings {
  const setting = configuredSettings(dataDirectory);
  const mode = (setting('archive_mode') ?? 'off').toLowerCase();
  return {
    mode: mode === 'always' ? mode : ['on', 'true', 'yes', '1'].includes(mode) ? 'on' : 'off',
    command: setting('archive_command') ?? '',
    library: setting('archive_library') ?? '',
  };
}

/** `file.path` is relative to the data directory, and must not need quotes in a shell. */
export function runArchiveCommand(
  dataDirectory: string,
  command: string,
  file: { readonly name: string; readonly path: string },
  options: CommandOptions,
): Promise<CommandResult> {
  const values: Readonly<Record<string, string>> = { '%p': file.path, '%f': file.name, '%%': '%' };
  const filled = command.replaceAll(/%[pf%]/g, (found) => values[found] ?? found);
  const script = 'umask 077; cd "$1" && exec /bin/sh -c "$2"';
  const args = ['-c', script, 'sh', dataDirectory, filled];
  return runProgram('/bin/sh', args, { ...options, asOwnerOf: dataDirectory });
}
