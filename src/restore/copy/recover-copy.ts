/** Restores the backup of a copy, checks its files, and recovers it up to its target. */
import { join } from 'node:path';
import type { Lsn } from '../../core/formats/lsn.js';
import type { SettingValues } from '../../host/machine/options.js';
import { makePrivate, ownerFor } from '../../host/machine/owner.js';
import { bytesAt } from '../../process/copy/needed-space.js';
import { dataOf, type RestoreCopy } from '../../process/copy/restore-copy.js';
import { defaultSegmentBytes, segmentBytes } from '../../process/disk/free-space.js';
import { removeEntryAsync } from '../../process/files/durable-async.js';
import { formatBytes, printStderr } from '../../terminal/output.js';
import { messageOf } from '../../text/error-text.js';
import { runBackupCommand } from '../recovery/backup-command.js';
import { recover, replaySettings } from '../recovery/recovery.js';
import { UnusableBackup } from '../recovery/recovery-failure.js';
import {
  chooseTarget,
  isSameTarget,
  lsnTarget,
  momentOf,
  type RecoveryTarget,
  timeTarget,
  writtenTarget,
} from '../recovery/recovery-target.js';
import { prepareFiles } from '../recovery/restored-files.js';
import type { PrivateServerPaths } from '../recovery/restored-server.js';
import { exactTime, type TargetTime } from '../recovery/target-time.js';
import { StopEarlier } from '../recovery/unfinished-drop.js';
import type { Warnings } from '../recovery/warnings.js';
import { addHistoryFiles, confineFiles, refuseOtherCluster } from './backup-files.js';
import { makeFolders, tablespacesOf } from './folders.js';
import type { ArchiveSource } from './master.js';
import type { CopyRequest } from './request.js';
import { copySettings } from './server.js';
import type { CopySource } from './source.js';
import type { Space } from './space.js';
import { refuseSharedTablespace } from './tablespaces.js';

export interface CopyWork {
  readonly request: CopyRequest;
  readonly copy: RestoreCopy;
  readonly space: Space;
  readonly archive: ArchiveSource;
  readonly source: CopySource;
  readonly signal: AbortSignal;
  readonly warnings: Warnings;
}

export interface RecoveredCopy {
  readonly place: PrivateServerPaths;
  readonly settings: SettingValues;
  readonly lastCommit: string | null;
  readonly timeline: number;
  readonly targetTime: string | null;
  /** Completes "a copy of". */
  readonly moment: string;
}

/** Leaves the server stopped. */
export async function recoverCopy(work: CopyWork, stopBefore?: Lsn): Promise<RecoveredCopy> {
  const { request, copy, space, archive, source, signal, warnings } = work;
  const { binDirectory, acceptsLoss } = request;
  const folder = dataOf(copy);
  const given = request.target;
  const time = given?.ms === undefined ? exactTime(archive.nowMs) : { text: given.value, ms: given.ms };
  const environment = await restoreFiles(work, time);
  const { values, written, writtenTimeline, hasSignal } = readSettings(work);
  if (source.node !== null) addHistoryFiles(folder, source.node.histories);
  // Without a time, the command's %t is now. That is no target of the operator's.
  const own =
    written !== null && given?.ms === undefined && isSameTarget(written, timeTarget(time)) ? null : written;
  const asked = chooseTarget(given, own, hasSignal, (text) => warnings.add(text));
  // A busy master could archive faster than the copy replays.
  const implied = archive.warning === null && request.timeline === null ? timeTarget(time) : null;
  const target = stopBefore === undefined ? (asked ?? implied) : lsnTarget(stopBefore);
  const following = await source.chooser.follow(values.get('restore_command') ?? '', writtenTimeline, asked);
  const overrides = await overridesOf(request, space);
  const { sockets } = copy;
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
  const mayRepeat = stopBefore === undefined && copy.isTest !== true;
  try {
    const recovery = { target, isImplied: asked === null, acceptsLoss, mayRepeat, following };
    const { lastCommit, followedTimeline, doubts = [] } = await recover(place, values, recovery, printStderr);
    for (const doubt of doubts) warnings.add(doubt);
    const isNow = asked === null && implied !== null && doubts.length === 0;
    return {
      place,
      settings: replaySettings(folder, values),
      lastCommit,
      timeline: followedTimeline ?? archive.timeline,
      targetTime: asked === null ? time.text : asked.kind === 'time' ? asked.value : null,
      moment: momentOf(isNow ? implied : asked),
    };
  } catch (error) {
    const later = request.label === null ? source.chooser.laterBackupOf(error) : null;
    const again = error instanceof StopEarlier ? error : later;
    if (again === null) throw error;
    printStderr(again.message);
    if (later !== null) source.chooser.useBackup(later.previous);
    for (const path of [folder, tablespacesOf(copy)]) await removeEntryAsync(path);
    makeFolders(copy);
    return recoverCopy(work, again instanceof StopEarlier ? again.lsn : undefined);
  }
}

/** Returns the command's environment. */
async function restoreFiles(
  { request, copy, space, archive, source, signal, warnings }: CopyWork,
  targetTime: TargetTime,
): Promise<Readonly<Record<string, string>>> {
  const folder = dataOf(copy);
  const { chooser } = source;
  const variables = variablesOf(copy, request.timeline ?? archive.timeline);
  const given = { ...request, ...source, targetTime: targetTime.text, variables };
  const command = { ...given, command: await chooser.prepare(given, request.tool.kind === 'pgbackrest') };
  const of = chooser.label === null ? '' : ` for the backup ${chooser.label}`;
  printStderr(`running ${source.title}${of}; the node has ${formatBytes(space.expectedBytes)}`);
  const onProgress = (text: string): void =>
    void bytesAt(copy.folder).then(
      (bytes) => printStderr(`${text}, and has restored ${formatBytes(bytes)}`),
      () => printStderr(text),
    );
  const environment = await runBackupCommand(command, { signal, onProgress }, folder, warnings)
    .catch((error: unknown) => Promise.reject(new UnusableBackup(messageOf(error))))
    .finally(() => refuseSharedTablespace(folder, request.dataDirectory));
  confineFiles(copy);
  refuseOtherCluster(folder, request.dataDirectory);
  makePrivate(ownerFor(folder), folder);
  return environment;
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

/**
 * The node's settings come first, because a backup of Debian's layout has no postgresql.conf. A target that the node
 * has too is left over from an earlier restore.
 */
function readSettings({ request: { settings, given, tool }, copy, source }: CopyWork): {
  readonly values: ReadonlyMap<string, string>;
  readonly written: RecoveryTarget | null;
  readonly writtenTimeline: string | undefined;
  readonly hasSignal: boolean;
} {
  const { entries, auto, hasSignal } = prepareFiles(dataOf(copy));
  const ofBackup = [...entries, ...auto]
    .filter(({ name, value }) => name !== 'restore_command' || value !== '')
    .map(
      ({ name, value }) =>
        [name, name === 'restore_command' ? source.chooser.restoreCommandOf(value) : value] as const,
    );
  const ofCommand = new Map(
    tool.kind === 'command'
      ? [...new Map(ofBackup)].filter(([name, value]) => settings.get(name) !== value)
      : [],
  );
  return {
    values: new Map([...settings, ...ofBackup, ...Object.entries(given)]),
    written: writtenTarget(ofCommand),
    writtenTimeline: hasSignal ? ofCommand.get('recovery_target_timeline') : undefined,
    hasSignal,
  };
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
