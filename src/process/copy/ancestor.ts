/**
 * Do the data of a stopped server lie on the master's history, so that there is nothing to rewind?
 *
 * pg_rewind cannot be asked. It refuses to run without wal_log_hints. Before version 16 it also takes a
 * standby's timeline from the last restartpoint: if the standby has followed the new timeline since,
 * pg_rewind looks for a record at the fork on the old timeline, and fails where there is none.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isCleanEnd, readControlFile } from '../control-file.js';
import { ownHistory, partingOf, sourceHistory } from './timelines.js';
import { writtenSegments } from './wal-files.js';
import { walContents } from './wal-records.js';

/** Also false if it cannot be determined. Does not distinguish two promotions with one timeline number. */
export async function isAncestorOf(dataDirectory: string, source: string): Promise<boolean> {
  try {
    const { state, systemIdentifier, timeline, checkpoint, minRecovery } = readControlFile(dataDirectory);
    if (!isCleanEnd(state) || existsSync(join(dataDirectory, 'backup_label'))) return false;
    const own = ownHistory(dataDirectory, Math.max(timeline, minRecovery?.timeline ?? 0));
    const master = await sourceHistory(source);
    const parting = partingOf(own, master);
    if (master.systemIdentifier !== systemIdentifier || parting?.timeline !== own.timeline) return false;
    const fork = parting.end;
    if (fork === null) return true;
    if (checkpoint >= fork || (minRecovery?.end ?? 0n) > fork) return false;
    return (await walContents(writtenSegments(dataDirectory), own.timeline, fork)) === null;
  } catch {
    return false;
  }
}
