/**
 * Finds out why pgBackRest fails to archive. Its error goes to the server's log, which the worker may be unable to read.
 * So the worker pushes its timeline's marker in the same way, and never the file that the archiver is working on.
 */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import type { ArchiveCause } from '../../postgres/reports/archive-report.js';
import { summaryOf } from '../backup-output.js';
import { postmasterEnvironment } from '../postmaster.js';
import { runArchiveCommand } from './archive-command.js';
import { placesOf } from './compare-archive.js';
import { Repository, type StoredBackup } from './repository.js';
import { pushMarker } from './timeline-marker.js';

/** A page waits for the cause. With this value, pgBackRest gives up an unreachable storage after about 37 s. */
const ioTimeoutSeconds = 2;
const timeoutMs = 50_000;
const maxCaptured = 2 ** 16;

export interface CauseRequest {
  readonly dataDirectory: string;
  /** A result of `pgBackRestCallOf`. */
  readonly call: string;
  readonly timeline: number;
  readonly systemIdentifier: string;
  /** The file on which the archiver has failed. Null if it hangs. */
  readonly failsOn: string | null;
  readonly signal: AbortSignal;
}

/** Null if pgBackRest shows no fault. */
export async function findFailureCause(request: CauseRequest): Promise<ArchiveCause | null> {
  const { dataDirectory, call, timeline, systemIdentifier, failsOn, signal } = request;
  const environment = await postmasterEnvironment(dataDirectory);
  let error = '';
  const run = async (options: string, command: string, argument = ''): Promise<string> => {
    const line = `${call} ${options} ${command} ${argument}`;
    const settings = { environment, signal, timeoutMs, maxCaptured };
    const result = await runArchiveCommand(dataDirectory, line, { name: '', path: '' }, settings);
    if (result.timedOut) error = `nothing for ${timeoutMs / 1000} s, so the repository hangs`;
    else if (!result.ok) error = summaryOf(result.captured) || result.exit;
    return result.captured;
  };
  await pushMarker({ run }, dataDirectory, timeline, ioTimeoutSeconds);
  if (error !== '') return { error };
  if (failsOn?.length !== 24) return null;
  const repository = new Repository(call, dataDirectory, { environment, signal });
  const backups = await repository.backups(String(BigInt.asUintN(64, BigInt(systemIdentifier))));
  for (const place of placesOf(backups))
    if (await hasOtherCopy(repository, place, failsOn, dataDirectory)) return { takenIn: place.archive };
  return null;
}

/** pgBackRest has a segment's SHA-1 in its name, and accepts the same segment again. */
async function hasOtherCopy(
  repository: Repository,
  { repo, archive }: StoredBackup,
  name: string,
  dataDirectory: string,
): Promise<boolean> {
  const files = [...(await repository.list(repo, `${archive}/${name.slice(0, 16)}`)).keys()];
  const stored = files.find((file) => file.startsWith(`${name}-`));
  if (stored === undefined) return false;
  const hash = createHash('sha1');
  for await (const chunk of createReadStream(join(dataDirectory, 'pg_wal', name)))
    hash.update(chunk as Buffer);
  return !stored.startsWith(`${name}-${hash.digest('hex')}`);
}
