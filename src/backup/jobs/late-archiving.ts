/** Archives the timelines that this node began before archiving was turned on (unarchived-timelines.ts). */
import { join } from 'node:path';
import type { Note } from '../../core/model/reasons.js';
import type { LocalArchiver } from '../../postgres/upkeep/archiver.js';
import { runArchiveCommand } from '../../process/archive/archive-command.js';
import {
  clearReady,
  exists,
  historyName,
  listUnarchived,
  markSegmentsReady,
  readArchiveStatus,
  setArchiveStatus,
  unarchivedTimelines,
  wholeSegmentsOf,
} from '../../process/archive/unarchived-timelines.js';
import type { History } from '../../process/copy/timelines.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import { describeFailure } from '../../process/run-command.js';
import { maskedMessageOf } from '../../text/error-text.js';

export interface LateArchiving {
  readonly dataDirectory: string;
  readonly node: string;
  readonly local: LocalArchiver;
  readonly history: History;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** A failure is reported, and not tried again. An archive may refuse a file because it has it already. */
  readonly isLastTry: boolean;
  readonly note: (note: Note) => void;
  readonly warn: (message: string) => void;
}

/** Returns how many files are left for a later try. */
export async function archiveLate(request: LateArchiving): Promise<number> {
  const { dataDirectory, node, local, history } = request;
  const { timelines: listed, isMarked = false } = await unarchivedTimelines(dataDirectory, node);
  const current = historyName(history.timeline);
  const status = await readArchiveStatus(dataDirectory, current);
  // A promotion with archive_mode on gives the file a status at once.
  const isNew =
    !local.inRecovery && history.timeline > 1 && status === null && !listed.includes(history.timeline);
  const all = [...listed, ...(isNew ? [history.timeline] : [])];
  if (isNew) await listUnarchived(dataDirectory, { node, timelines: all });
  if (all.length === 0) return 0;
  if (local.mode === 'off') {
    // A restore leaves this for a server without a worker. After a change of master, two nodes would archive the file.
    if (status === 'ready') await clearReady(dataDirectory, current);
    return 0;
  }
  const isPast = (timeline: number): boolean => history.past.some((one) => one.timeline === timeline);
  const timelines = all.filter(
    (timeline) => isPast(timeline) || (timeline === history.timeline && !local.inRecovery),
  );
  if (timelines.includes(history.timeline) && status === null)
    await setArchiveStatus(dataDirectory, current, 'ready');
  if (isNew || !isMarked) {
    for (const timeline of timelines) await markSegments(request, timeline);
    await listUnarchived(dataDirectory, { node, timelines, isMarked: true });
  }
  // The ancestors too, because the node that wrote one may have been rewound or lost.
  const ancestors = history.past.filter(({ timeline }) => timeline > 1 && timeline <= Math.max(...timelines));
  let left = 0;
  for (const { timeline } of ancestors)
    if (!(await archiveHistory(request, timeline, timelines.includes(timeline)))) left += 1;
  if (request.signal.aborted) return 1;
  if (left > 0 && !request.isLastTry) return left;
  await listUnarchived(dataDirectory, { node, timelines: [] });
  return 0;
}

async function markSegments(
  { dataDirectory, local, history, note }: LateArchiving,
  timeline: number,
): Promise<void> {
  const range = wholeSegmentsOf(timeline, history, local.flushed, local.segmentBytes);
  const lost = await markSegmentsReady(dataDirectory, timeline, range, local.segmentBytes);
  const why = `timeline ${timeline} began while archive_mode was off, and this WAL is no longer in pg_wal`;
  if (lost !== null) note({ code: 'archive-gap', details: { segments: lost, why } });
}

/**
 * Runs the command itself. The archive may have this file already, and a command that refuses to overwrite it would
 * stop the archiver for ever.
 */
async function archiveHistory(request: LateArchiving, timeline: number, isOwn: boolean): Promise<boolean> {
  const { dataDirectory, local, timeoutMs, signal } = request;
  const name = historyName(timeline);
  if (isOwn && (await readArchiveStatus(dataDirectory, name)) !== null) return true;
  // A restored server has only the history files that its recovery has fetched, and the present one lists all forks.
  if (!isOwn && !(await exists(join(dataDirectory, 'pg_wal', name)))) return true;
  if (local.library !== '' && !local.inRecovery) {
    await setArchiveStatus(dataDirectory, name, 'ready');
    return true;
  }
  const environment = await postmasterEnvironment(dataDirectory);
  const file = { name, path: `pg_wal/${name}` };
  const result =
    local.command === ''
      ? null
      : await runArchiveCommand(dataDirectory, local.command, file, { timeoutMs, environment, signal });
  if (result?.ok === true) {
    await setArchiveStatus(dataDirectory, name, 'done');
    return true;
  }
  const why =
    result === null
      ? 'this node has no archive_command'
      : maskedMessageOf(describeFailure('archive_command failed', result, timeoutMs));
  if (request.isLastTry && isOwn) request.note({ code: 'archive-gap', details: { segments: name, why } });
  else if (!signal.aborted)
    request.warn(`could not archive ${name}, which the archive may have already: ${why}`);
  return false;
}
