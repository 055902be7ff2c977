/** Protects and archives a former master's pending WAL before it starts as a standby or is rewound. */

import { hex8 } from '../../core/formats/timeline-history.js';
import type { Note } from '../../core/model/reasons.js';
import { readControlFile } from '../control-file.js';
import { ownHistory, partingOf, sourceHistory } from '../copy/timelines.js';
import { writtenSegments } from '../copy/wal-files.js';
import { configuredSettings } from '../start-configuration.js';
import { configuredArchive } from './archive-command.js';
import { archivePending } from './archive-pending.js';
import { forgetPending, holdPendingFiles, pendingFiles, restoreReadyFiles } from './pending-wal.js';

/** Short, because the node is out of the cluster meanwhile. The worker retries later with a longer limit. */
const commandTimeoutMs = 20_000;

/** Never throws: a server must start even if this fails. */
export async function protectPendingWal(dataDirectory: string, limitBytes: number): Promise<void> {
  try {
    // With archive_mode = always a standby recycles nothing before it has archived it.
    if (configuredArchive(dataDirectory).mode !== 'on') return;
    // A diverged server's segments have the same names as the cluster's, but different contents.
    if (configuredSettings(dataDirectory)('pg_keeper.diverged') === 'on') return;
    // This reads pg_control and the WAL. The files that are .ready are held also if their format is unknown.
    await restoreReadyFiles(dataDirectory).catch(() => undefined);
    await holdPendingFiles(dataDirectory, limitBytes);
  } catch {
    // The files are still in pg_wal, and most likely stay there until they are archived.
  }
}

export interface BeforeRejoin {
  readonly dataDirectory: string;
  readonly source: string;
  /** This server's last timeline has the same number as a timeline of the source, but different WAL. */
  readonly sameNumberTwice: boolean;
  readonly environment: Readonly<Record<string, string>>;
  readonly limitBytes: number;
  readonly onNote: (note: Note) => void;
}

/** The server must be stopped. */
export async function archiveUpToFork(request: BeforeRejoin): Promise<void> {
  const { dataDirectory } = request;
  const settings = configuredArchive(dataDirectory);
  if (settings.mode === 'off' || (await pendingFiles(dataDirectory)).length === 0) return;
  const { systemIdentifier, timeline, minRecovery } = readControlFile(dataDirectory);
  const own = ownHistory(dataDirectory, Math.max(timeline, minRecovery?.timeline ?? 0));
  // Do this first: after the copy, these files could not be told from those of the master's history.
  if (request.sameNumberTwice)
    for (const { name } of await pendingFiles(dataDirectory))
      if (name.startsWith(hex8(own.timeline))) await forgetPending(dataDirectory, name);
  const source = await sourceHistory(request.source);
  const parting = partingOf(own, source);
  const segmentBytes = writtenSegments(dataDirectory)[0]?.bytes;
  if (source.systemIdentifier !== systemIdentifier || parting === null || segmentBytes === undefined) return;
  const shared = source.past
    .filter((past) => past.timeline <= parting.timeline)
    .filter((past) => !request.sameNumberTwice || past.timeline !== own.timeline)
    .map((past) => (past.timeline === parting.timeline ? { ...past, end: parting.end ?? past.end } : past));
  await archivePending({
    ...request,
    settings,
    shared,
    systemIdentifier,
    segmentBytes,
    isRunning: false,
    hasArchiver: false,
    timeoutMs: commandTimeoutMs,
  });
}
