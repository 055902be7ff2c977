/** Says from the server's log why the recovery of a backup has failed, and what to do. Pure. */

import { extractFatalError } from '../../process/private-server.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { describeFetch, type Fetch } from './fetch-log.js';
import type { RecoveryTarget } from './recovery-target.js';

/** restore_command writes this and a folder into the server's log, when it refuses a segment. */
export const takenTablespaceMark = 'tablespace in use: ';
/** Likewise, with the position of a CREATE TABLESPACE that could not be relocated. */
export const fixedTablespaceMark = 'tablespace not relocated: ';

/** The commit time of the last transaction that recovery has replayed. */
export function lastCommitIn(log: readonly string[]): string | null {
  const times = log.flatMap(
    (line) => /^LOG: {2}last completed transaction was at log time (.*)/.exec(line)?.[1] ?? [],
  );
  return times.at(-1) ?? null;
}

/** A failure that an older backup may not have. */
export class UnusableBackup extends CommandFailure {
  constructor(message: string, hints: readonly string[] = []) {
    super(exitCodes.failed, message, hints);
  }
}

/** No backup shows its restore points, so only the recovery finds out that one may be earlier. */
export class MissedRestorePoint extends UnusableBackup {}

export const olderBackupHint =
  'Let the command restore an older backup. pgBackRest chooses one by --type=time --target=%t, or by --set=LABEL.';

export const hasEndedEarly = (log: readonly string[]): boolean =>
  log.some((line) => /^FATAL: {2}recovery ended before configured recovery target/.test(line));

export function targetBeforeBackup(target: string, begun: string): CommandFailure {
  return new UnusableBackup(
    `${target} is before the backup: recovery can stop only after the end of the backup, which began at ${begun}`,
    ['Give a later target, or use an older backup.', olderBackupHint],
  );
}

const reachedText = (lastCommit: string | null): string =>
  lastCommit === null
    ? 'No commit was replayed after the backup.'
    : `The last replayed commit is of ${lastCommit}.`;

export function incompleteRecovery(faults: readonly string[], lastCommit: string | null): CommandFailure {
  return new CommandFailure(exitCodes.failed, `the recovery is incomplete: ${faults.join('; ')}`, [
    `${reachedText(lastCommit)} Repair the archive or restore_command, or restore a later backup.`,
    'To keep what can be recovered, add --accept-data-loss, or give a --target-time before that commit.',
  ]);
}

export interface FailedRecovery {
  /** Such as "the target time 2026-03-01 12:00:00+00". */
  readonly target: string;
  readonly begun: string;
  readonly hasArchive: boolean;
  /** The last segment that restore_command has not delivered. */
  readonly failed?: Fetch | undefined;
  readonly kind?: RecoveryTarget['kind'] | undefined;
  /** The result of `findGap`. */
  readonly gap?: string | null;
}

export function recoveryFailure(
  log: readonly string[],
  { target, begun, hasArchive, failed: segment, kind, gap = null }: FailedRecovery,
): CommandFailure {
  const has = (pattern: RegExp): boolean => log.some((line) => pattern.test(line));
  const failed = (message: string, ...hints: readonly string[]) =>
    new CommandFailure(exitCodes.failed, message, hints);
  const archive = hasArchive
    ? [
        `Check restore_command, and that the archive has no gap${segment === undefined ? '.' : `: ${describeFetch(segment)}`}`,
      ]
    : [
        "The backup has no restore_command, so no archive was read. Give one with --set restore_command='...'.",
      ];
  if (has(/^FATAL: {2}requested recovery stop point is before consistent/)) {
    const failure = targetBeforeBackup(target, begun);
    return kind === 'name' ? new MissedRestorePoint(failure.message, failure.hints) : failure;
  }
  if (hasEndedEarly(log)) {
    if (!hasArchive) return failed(`${target} cannot be reached without an archive`, ...archive);
    const last = lastCommitIn(log);
    const end =
      last === null ? `it has no commit since the backup of ${begun}` : `its last commit is at ${last}`;
    if (gap !== null)
      return failed(
        `${target} cannot be reached: ${gap}`,
        `${reachedText(last)} Repair the archive, or give an earlier target.`,
        'To keep what can be recovered, leave out the target, and add --accept-data-loss.',
      );
    if (kind === 'xid' || kind === 'name')
      return new (kind === 'name' ? MissedRestorePoint : UnusableBackup)(
        `${target} is past the end of the archive, or before the backup of ${begun}: ${end}`,
        [
          ...(kind === 'xid'
            ? [
                'The id of a subtransaction is never found. docs/restore.md shows how to get that of its transaction.',
              ]
            : []),
          ...archive,
        ],
      );
    return failed(
      `${target} is past the end of the archive: ${end}`,
      'Give an earlier target, or none to recover all that the archive has. A time counts as reached only at a later commit.',
      ...archive,
    );
  }
  const taken = log.find((line) => line.startsWith(takenTablespaceMark))?.slice(takenTablespaceMark.length);
  if (taken !== undefined)
    return failed(
      `the WAL creates a tablespace in ${taken}, which holds the files of another server`,
      'Restore on another host, or restore a backup that has this tablespace, and let the command relocate it.',
    );
  const fixed = log.find((line) => line.startsWith(fixedTablespaceMark))?.slice(fixedTablespaceMark.length);
  if (fixed !== undefined)
    return failed(
      `the WAL creates a tablespace at ${fixed} that cannot be kept inside the copy, as when its record spans two segments or is not in the archive`,
      'Restore this time on another host, with pgkeeper init --from-backup.',
    );
  const lacksWal = has(
    /^(FATAL|PANIC): .*(checkpoint record|WAL ends before|could not restore file|has wrong size)/,
  );
  if (has(/^FATAL: {2}requested timeline \d+ (is not a child|does not contain)/))
    return new UnusableBackup(
      `the backup of ${begun} is of a former master, from after the cluster had left its timeline: ${extractFatalError(log)}`,
      [olderBackupHint],
    );
  return new UnusableBackup(
    `the backup cannot be recovered: ${extractFatalError(log)}`,
    lacksWal ? archive : ['If a setting of the backup does not suit this host, override it with --set.'],
  );
}
