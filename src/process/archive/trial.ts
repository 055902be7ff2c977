/** Tries whether a standby could archive and take a backup, without archiving any WAL. */
import { join } from 'node:path';
import { maskedMessageOf } from '../../text/error-text.js';
import { shellWord } from '../../text/shell-word.js';
import { postmasterEnvironment } from '../postmaster.js';
import { runArchiveCommand } from './archive-command.js';
import { findPgBackRest, optionOf, repositoryCall } from './pgbackrest-call.js';
import { withScratchFile } from './push-copy.js';
import { Repository } from './repository.js';

export interface TrialRequest {
  readonly dataDirectory: string;
  readonly node: string;
  /** Empty if the server does not archive. */
  readonly archiveCommand: string;
  readonly backupCommand: string;
  readonly signal: AbortSignal;
}

/** Backup tools skip this folder. */
const folder = 'pgsql_tmp/pgkeeper.archive-trial';
const timeoutMs = 20_000;

/** The file in the archive that shows that a node's host could write there. */
export const trialName = (node: string): string => `pgkeeper-trial-${Buffer.from(node).toString('hex')}`;

/** Why this server could not archive or back up as master, or null. */
export async function tryArchiving(request: TrialRequest): Promise<string | null> {
  const { dataDirectory, archiveCommand, backupCommand } = request;
  const environment = await postmasterEnvironment(dataDirectory);
  return (
    (await missingPart(request, 'archive_command', archiveCommand, environment)) ??
    (await missingPart(request, 'backup_command', backupCommand, {})) ??
    (await pushError(request, environment))
  );
}

/** What a command needs on this host, as far as its text shows that for certain. */
export function needsOf(command: string): {
  readonly program: string | null;
  readonly folder: string | null;
} {
  const program = /^\s*([\w./-]+)(\s|$)/.exec(command)?.[1] ?? null;
  const isLocal = /^\s*(test|cp|gzip|lz4|zstd)\s/.test(command) && !/\b(ssh|mkdir)\b/.test(command);
  return { program, folder: (isLocal && /\s(\/[\w./-]+)\/%f/.exec(command)?.[1]) || null };
}

async function missingPart(
  { dataDirectory, signal }: TrialRequest,
  setting: string,
  command: string,
  environment: Readonly<Record<string, string>>,
): Promise<string | null> {
  const { program, folder: target } = needsOf(command);
  const fails = async (test: string): Promise<boolean> => {
    const options = { timeoutMs, environment, signal };
    const result = await runArchiveCommand(dataDirectory, test, { name: '', path: '' }, options);
    return !result.ok && !signal.aborted;
  };
  // The push shows a missing pgBackRest too, and saves a process.
  if (program !== null && program !== 'pgbackrest' && (await fails(`command -v ${shellWord(program)}`)))
    return `${program}, the program of ${setting}, is missing`;
  if (target !== null && (await fails(`test -w ${shellWord(target)}`)))
    return `${target}, the directory of ${setting}, is missing or not writable`;
  return null;
}

/** pgBackRest pushes any file beside the history files, and replaces it the next time. */
async function pushError(
  { dataDirectory, node, archiveCommand, signal }: TrialRequest,
  environment: Readonly<Record<string, string>>,
): Promise<string | null> {
  const call = findPgBackRest(archiveCommand, 'archive-push');
  if (call === null) return null;
  const path = join(folder, trialName(node));
  // With a relative path, pgBackRest compares pg1-path with the data directory, as it does for the server.
  const ownPath = optionOf(call, 'pg1-path') === undefined ? '' : ' --pg1-path="$PWD"';
  const options = `--no-archive-async --reset-archive-push-queue-max --io-timeout=4${ownPath}`;
  const repository = new Repository(repositoryCall(call, true), dataDirectory, { environment, signal });
  return withScratchFile(dataDirectory, path, `${node} has tried whether it could archive.\n`, () =>
    repository.run(options, 'archive-push', path).then(() => null, causeIn),
  );
}

/** A finding is cut, and pgBackRest's first words are the same for most errors. */
function causeIn(error: unknown): string {
  const usual =
    /^pgbackrest archive-push: exit code \d+: ERROR: \[\d+\]: (archive-push command encountered error\(s\): |unable to find a valid repository: )?/;
  return maskedMessageOf(error)
    .replace(usual, '')
    .replace(/ \| HINT: .*/, '');
}
