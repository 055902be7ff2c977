/** The steps of `restore open`. After a failure or an interruption, nothing of the copy is left. */
import { join } from 'node:path';
import { bytesAt } from '../../process/copy/needed-space.js';
import {
  closeCommand,
  dataOf,
  type RestoreCopy,
  removeRestoreCopy,
} from '../../process/copy/restore-copy.js';
import { defaultSegmentBytes, segmentBytes } from '../../process/disk/free-space.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { formatBytes, printStderr } from '../../terminal/output.js';
import { messageOf } from '../../text/error-text.js';
import type { SettingValues } from '../host/options.js';
import { makePrivate, ownerFor } from '../host/owner.js';
import { runBackupCommand } from '../restore/backup-command.js';
import { recover, replaySettings } from '../restore/recovery.js';
import { prepareFiles } from '../restore/restored-files.js';
import { firstSuperuser } from '../restore/restored-server.js';
import { Warnings } from '../restore/warnings.js';
import { addHistoryFiles, confineFiles, keepMovedFiles, refuseOtherCluster } from './backup-files.js';
import { chooseFolder, makeFolders, planCopy, tablespacesOf } from './folders.js';
import { type ArchiveSource, archiveUpToNow } from './master.js';
import type { CopyRequest } from './request.js';
import { copyConninfo, copySettings, prepareForReading, startCopy } from './server.js';
import { measureSpace, type Space, watchSpace } from './space.js';

export interface OpenCopy extends Omit<ArchiveSource, 'warning'> {
  readonly copy: RestoreCopy;
  readonly conninfo: string;
  readonly user: string;
  readonly databases: readonly string[];
  readonly lastCommit: string | null;
  readonly warnings: readonly string[];
}

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export async function openCopy(request: CopyRequest): Promise<OpenCopy> {
  const folder = chooseFolder(request);
  const space = await measureSpace(request, folder);
  const copy = await planCopy(request, folder);
  const controller = new AbortController();
  const interrupt = (): void => controller.abort(new Error('the restore was interrupted'));
  for (const signal of signals) process.on(signal, interrupt);
  // A lost terminal must not end this process, which watches the disk and cleans up.
  process.stderr.on('error', () => undefined);
  const endWatch = watchSpace(space, controller);
  try {
    printStderr(`opening a copy of ${copy.targetTime} (UTC) in ${folder}`);
    makeFolders(copy);
    return await fill(request, copy, space, controller.signal);
  } catch (error) {
    const cause: unknown = controller.signal.reason ?? error;
    const failure = cause instanceof CommandFailure ? cause : null;
    const hints = [...(failure?.hints ?? []), await discard(copy, request)];
    throw new CommandFailure(failure?.exitCode ?? exitCodes.failed, messageOf(cause), hints);
  } finally {
    endWatch();
    for (const signal of signals) process.off(signal, interrupt);
  }
}

/** Returns the last line of the error message. */
async function discard(copy: RestoreCopy, { dataDirectory }: CopyRequest): Promise<string> {
  try {
    keepMovedFiles(copy);
    const kept = await removeRestoreCopy(copy);
    return kept.length === 0
      ? 'Nothing of the copy was kept.'
      : `Move away what the command has left: ${kept.join(', ')}`;
  } catch (error) {
    return `The copy could not be removed (${messageOf(error)}). Run: ${closeCommand(dataDirectory)}`;
  }
}

async function fill(
  request: CopyRequest,
  copy: RestoreCopy,
  space: Space,
  signal: AbortSignal,
): Promise<OpenCopy> {
  const { dataDirectory, binDirectory } = request;
  const [folder, { sockets }] = [dataOf(copy), copy];
  const warnings = new Warnings(printStderr);
  const { timeline, master, warning } = await archiveUpToNow(request, { signal, onProgress: printStderr });
  if (warning !== null) warnings.add(warning);
  signal.throwIfAborted();
  printStderr(`running ${request.title}; the node has ${formatBytes(space.expectedBytes)}`);
  const onProgress = (text: string): void =>
    void bytesAt(copy.folder).then(
      (bytes) => printStderr(`${text}, and has restored ${formatBytes(bytes)}`),
      () => printStderr(text),
    );
  const command = { ...request, variables: variablesOf(copy, timeline) };
  const environment = await runBackupCommand(command, { signal, onProgress }, folder, warnings);
  confineFiles(copy);
  refuseOtherCluster(folder, dataDirectory);
  makePrivate(ownerFor(folder), folder);
  const values = recoveryValues(request, folder, timeline);
  addHistoryFiles(folder, dataDirectory);
  const overrides = await overridesOf(request, space);
  const place = {
    folder,
    sockets,
    binDirectory,
    environment,
    signal,
    warnings,
    overrides,
    confinesTablespaces: true,
  };
  const { lastCommit, doubts = [] } = await recover(place, values, request, printStderr);
  for (const doubt of doubts) warnings.add(doubt);
  const settings = replaySettings(folder, values);
  const user = request.username ?? (await firstSuperuser(place, settings));
  await startCopy(place, settings, join(copy.folder, 'server.log'));
  const databases = await prepareForReading(sockets, user);
  signal.throwIfAborted();
  const conninfo = copyConninfo(sockets, user, databases[0] ?? 'template1');
  return { copy, conninfo, lastCommit, timeline, master, user, databases, warnings: warnings.all };
}

/**
 * pgBackRest's variables outrank its configuration, also in an operator's command. Its restore empties the spool,
 * and an asynchronous archive-get takes the lock of the node's archive-push.
 */
function variablesOf(copy: RestoreCopy, timeline: number): Readonly<Record<string, string>> {
  return {
    PGKEEPER_TARGET_TIMELINE: String(timeline),
    PGKEEPER_TABLESPACE_DIRECTORY: tablespacesOf(copy),
    PGDATA: dataOf(copy),
    PGBACKREST_PG1_PATH: dataOf(copy),
    PGBACKREST_TABLESPACE_MAP_ALL: tablespacesOf(copy),
    PGBACKREST_SPOOL_PATH: join(copy.folder, 'pgbackrest'),
    PGBACKREST_LOCK_PATH: join(copy.folder, 'pgbackrest'),
    PGBACKREST_ARCHIVE_ASYNC: 'n',
    PGBACKREST_LINK_ALL: 'n',
    PGBACKREST_DELTA: 'n',
  };
}

/** The node's settings come first, because a backup of Debian's layout has no postgresql.conf. */
function recoveryValues(
  { settings, given }: CopyRequest,
  folder: string,
  timeline: number,
): ReadonlyMap<string, string> {
  const { entries, auto } = prepareFiles(folder);
  const ofBackup = [...entries, ...auto].filter(
    ({ name, value }) => name !== 'restore_command' || value !== '',
  );
  return new Map([
    ...settings,
    ...ofBackup.map(({ name, value }) => [name, value] as const),
    ...Object.entries(given),
    ['recovery_target_timeline', String(timeline)],
    ['recovery_target_inclusive', 'on'],
  ]);
}

async function overridesOf(
  { dataDirectory, given }: CopyRequest,
  { reserveBytes }: Space,
): Promise<SettingValues> {
  // PostgreSQL demands room for two segments.
  const minWal = (2 * ((await segmentBytes(join(dataDirectory, 'pg_wal'))) ?? defaultSegmentBytes)) / 2 ** 20;
  // Recovery adapts these two.
  const { restore_command: _command, shared_preload_libraries: _libraries, ...chosen } = given;
  return {
    ...copySettings,
    min_wal_size: `${minWal}MB`,
    max_wal_size: `${Math.max(256, minWal)}MB`,
    temp_file_limit: `${Math.floor(reserveBytes / 4 / 1024)}kB`,
    ...chosen,
  };
}
