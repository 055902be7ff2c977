/** Where a copy comes from: the command that restores its backup, and the timeline to follow. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Repository } from '../../process/archive/repository.js';
import { historyName } from '../../process/archive/unarchived-timelines.js';
import { readIdentity } from '../../process/control-file.js';
import { ownHistory } from '../../process/copy/timelines.js';
import { environmentBeside } from '../../process/start-configuration.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { olderBackupHint, UnusableBackup } from '../restore/recovery-failure.js';
import type { Warnings } from '../restore/warnings.js';
import { chooseBackup, restoreCommandOf } from './choose-backup.js';
import type { ArchiveSource } from './master.js';
import type { CopyRequest } from './request.js';
import { checkRelocation } from './tablespaces.js';

export interface CopySource {
  readonly command: string;
  /** The command's name in messages. */
  readonly title: string;
  readonly timeline: number;
  /** Null for the command of --from-backup. */
  readonly label: string | null;
  /** Adds the backup's name, and the lines for older ones, to a failure that those may not have. */
  readonly explain: (error: unknown) => unknown;
}

export async function planSource(
  request: CopyRequest,
  archive: ArchiveSource,
  signal: AbortSignal,
  warnings: Warnings,
): Promise<CopySource> {
  const { dataDirectory, tool } = request;
  if (tool.kind === 'command') {
    const warning = checkRelocation(tool.command, dataDirectory, archive.tablespaces);
    if (warning !== null) warnings.add(warning);
    return { ...tool, timeline: archive.timeline, label: null, explain: (error) => error };
  }
  const repository = new Repository(tool.call, dataDirectory, {
    environment: environmentBeside(request.configFile),
    signal,
  });
  const backups = await repository.backups(readIdentity(dataDirectory).systemIdentifier ?? '');
  // A node that is down may have missed a failover. Only a master takes backups.
  const timeline = Math.max(archive.timeline, archive.master === null ? (backups.at(-1)?.timeline ?? 0) : 0);
  const hasHistory = timeline === 1 || existsSync(join(dataDirectory, 'pg_wal', historyName(timeline)));
  const history = hasHistory ? ownHistory(dataDirectory, timeline) : null;
  const { backup, problem, older } = chooseBackup(backups, { ...request, ...archive, history });
  const { label } = backup;
  const explain = (error: unknown): unknown =>
    error instanceof UnusableBackup
      ? new CommandFailure(exitCodes.failed, `the backup ${label} cannot be used: ${error.message}`, [
          ...error.hints.filter((hint) => hint !== olderBackupHint),
          ...(older.length === 0
            ? ['The repository has no older backup.']
            : ['To use an older backup:', ...older.map((one) => `    ${request.lineFor(one)}`)]),
          ...(backup === backups.at(-1) ? ['If it is damaged, replace it: pgkeeper backup now --full'] : []),
        ])
      : error;
  if (problem !== null) throw explain(new UnusableBackup(problem));
  const files = archive.master === null ? await repository.walFiles(backup, '') : null;
  if (files?.has(historyName(timeline + 1)) === true)
    warnings.add(
      `the copy follows timeline ${timeline}, but the archive also has a later one. If this node has missed a failover, the copy lacks every commit since then: run this on the last master's host`,
    );
  if (backup.hasDamagedPages)
    warnings.add(`pgBackRest has found damaged pages while it took the backup ${label}`);
  return {
    command: restoreCommandOf(tool.call, backup),
    title: 'pgbackrest restore',
    timeline,
    label,
    explain,
  };
}
