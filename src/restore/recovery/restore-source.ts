/**
 * Chooses the backup, the timeline and the restore_command of a restore. `init --from-backup`, `restore open` and
 * `restore test` all do that here. The test gives no `node`, so it knows no more than a new host.
 */
import { type ArchiveContents, readArchiveContents } from '../../process/archive/archive-contents.js';
import {
  branchesAside,
  chooseTimeline,
  type KnownTimeline,
  type TimelineChoice,
} from '../../process/archive/choose-timeline.js';
import {
  findPgBackRest,
  optionOf,
  type PgBackRestCall,
  repositoryCall,
  startedLike,
} from '../../process/archive/pgbackrest-call.js';
import { Repository, type StoredBackup } from '../../process/archive/repository.js';
import { readIdentity } from '../../process/control-file.js';
import { CommandFailure, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { shellWord } from '../../text/shell-word.js';
import { type BackupCommand, environmentOf, withValues } from './backup-command.js';
import { type BackupChoice, chooseBackup } from './choose-backup.js';
import type { Following } from './following.js';
import { LaterBackup } from './later-backup.js';
import { MissedRestorePoint, olderBackupHint, UnusableBackup } from './recovery-failure.js';
import type { RecoveryTarget } from './recovery-target.js';
import type { Warnings } from './warnings.js';

/** The options that make a command line restore something else. */
export type OtherSource = { readonly backup: string } | { readonly targetTimeline: string };

/** What the user has asked for. */
export interface SourceRequest {
  /** Null for all that the archive has. */
  readonly target: RecoveryTarget | null;
  /** The value of --backup. */
  readonly label: string | null;
  /** The value of --target-timeline. */
  readonly timeline: number | null;
  /** The command line for after a failure. */
  readonly lineFor: (other: OtherSource) => string;
  /** The same for after a success, as the end of a sentence: "run: ...". */
  readonly adviceFor: (other: OtherSource) => string;
}

export interface NodeKnowledge extends KnownTimeline {
  /** The node's history files, by timeline. */
  readonly histories: ReadonlyMap<number, string>;
  readonly beforeXidMs: number | null;
}

interface Context {
  /** The empty folder for the data. */
  readonly folder: string;
  readonly signal: AbortSignal;
  readonly warnings: Warnings;
  /** Null on a new host, where the chosen backup decides. */
  readonly systemIdentifier: string | null;
  readonly node: NodeKnowledge | null;
}

interface Catalogue {
  readonly backups: readonly StoredBackup[];
  readonly contents: ArchiveContents;
}

export class RestoreSource {
  #request: SourceRequest;
  readonly #context: Context;
  #command: BackupCommand | null = null;
  #catalogue: Catalogue | null = null;
  #choice: BackupChoice | null = null;
  /** The value of --target-timeline, here or in pgBackRest's call. */
  #timeline: number | null;
  /** The timeline that pgBackRest writes is then only a placeholder. */
  #hasSetTimeline = false;
  /** The --repo in the written restore_command is then pgkeeper's choice, and not the user's. */
  #hasSetRepo = false;

  constructor(request: SourceRequest, context: Context) {
    this.#request = request;
    this.#context = context;
    this.#timeline = request.timeline;
  }

  /** Null if the command chooses the backup. */
  get label(): string | null {
    return this.#choice?.backup.label ?? null;
  }

  get previousLabel(): string | null {
    return this.#choice?.older[0] ?? null;
  }

  /**
   * Returns the command, with the choice as options of pgBackRest. Another tool chooses by itself. With `isOwn`,
   * pgkeeper has written the command, and so a repository that it cannot read is an error.
   */
  async prepare(command: BackupCommand, isOwn: boolean): Promise<string> {
    this.#command = command;
    const { label } = this.#request;
    const call = findPgBackRest(command.command, 'restore');
    const refuseLabel = (why: string): void => {
      if (label !== null)
        throw wrongUsage(`--backup ${label}: ${why}`, ['Let the command choose the backup.']);
    };
    if (call === null) {
      refuseLabel('the command of --from-backup does not call pgBackRest');
      return command.command;
    }
    const [set, type = 'default', target = '%t', timeline, repo] = [
      'set',
      'type',
      'target',
      'target-timeline',
      'repo',
    ].map((name) => optionOf(call, name));
    if (set !== undefined) refuseLabel('the command of --from-backup has --set');
    if (/^\d+$/.test(timeline ?? '')) this.#timeline ??= Number(timeline);
    const leavesTimeline = timeline === undefined && !['immediate', 'preserve', 'none'].includes(type);
    const leavesBackup =
      set === undefined &&
      (label !== null ||
        ((leavesTimeline || this.#timeline !== null) && /^(%t|.*PGKEEPER_TARGET_TIME.*)$/.test(target)));
    // Since 2.55, pgBackRest refuses a backup that does not lead to the latest timeline, or whose history file is missing.
    const options = leavesTimeline ? ['--target-timeline=current'] : [];
    this.#hasSetTimeline = leavesTimeline;
    if (leavesBackup) {
      const filled = findPgBackRest(this.#filled(command), 'restore') ?? call;
      await this.#read(filled, this.#context.systemIdentifier, isOwn || label !== null, Number(repo) || null);
      const backup = this.#chooseBackup();
      this.#hasSetRepo = backup !== null && repo === undefined;
      if (backup !== null) options.push(`--set=${shellWord(backup.label)}`);
      if (this.#hasSetRepo) options.push(`--repo=${backup?.repo}`);
    }
    return [command.command.slice(0, call.end), ...options].join(' ') + command.command.slice(call.end);
  }

  /** With the values of its placeholders, in the notation of a restore_command. */
  #filled(command: BackupCommand): string {
    return withValues(command, this.#context.folder).replaceAll('%', '%%');
  }

  async #read(
    call: PgBackRestCall,
    cluster: string | null,
    isNeeded: boolean,
    repo: number | null,
  ): Promise<void> {
    const { folder, signal, warnings, node } = this.#context;
    const environment = this.#command === null ? {} : environmentOf(this.#command, folder);
    const repository = new Repository(repositoryCall(call), folder, { environment, signal });
    try {
      const all = await repository.backups(cluster, repo);
      const identifier = cluster ?? this.#clusterAmong(all);
      const backups = all.filter((one) => one.systemIdentifier === identifier);
      this.#catalogue = {
        backups,
        contents: await readArchiveContents(repository, backups, node?.histories),
      };
    } catch (error) {
      if (isNeeded || signal.aborted || error instanceof CommandFailure) throw error;
      warnings.add(
        `pgkeeper cannot read the repository, so the command and PostgreSQL choose the backup and the timeline: ${messageOf(error)}`,
      );
    }
  }

  /** A major upgrade begins a new cluster in the same stanza. */
  #clusterAmong(backups: readonly StoredBackup[]): string {
    const { target, label, lineFor } = this.#request;
    const { backup } = chooseBackup(backups, { target, label, history: null, beforeXidMs: null });
    if (backup.isSuperseded && target === null && label === null)
      throw new CommandFailure(
        exitCodes.failed,
        `the newest backup, ${backup.label}, is from before a major upgrade, so no later commit can be restored`,
        ['To restore the cluster as it was before the upgrade:', `    ${lineFor({ backup: backup.label })}`],
      );
    return backup.systemIdentifier;
  }

  #chooseBackup(): StoredBackup | null {
    if (this.#catalogue === null) return null;
    const { target, label, lineFor } = this.#request;
    const { backups } = this.#catalogue;
    const history = this.#chooseTimeline(this.#catalogue, target).followed;
    const beforeXidMs = this.#context.node?.beforeXidMs ?? null;
    this.#choice = chooseBackup(backups, { target, label, history, beforeXidMs });
    const { backup, problem } = this.#choice;
    if (problem !== null)
      throw this.explain(
        new UnusableBackup(problem, [
          'To follow the timeline of that backup:',
          `    ${lineFor({ targetTimeline: String(backup.timeline) })}`,
        ]),
      );
    if (backup.hasDamagedPages)
      this.#context.warnings.add(
        `pgBackRest has found damaged pages while it took the backup ${backup.label}`,
      );
    return backup;
  }

  #chooseTimeline({ contents, backups }: Catalogue, target: RecoveryTarget | null): TimelineChoice {
    const choice = chooseTimeline(contents, backups, { atMs: target?.ms ?? null, known: this.#context.node });
    if (this.#timeline === null) return choice;
    const followed = contents.find(({ timeline }) => timeline === this.#timeline);
    if (followed === undefined)
      throw wrongUsage(`--target-timeline ${this.#timeline}: the archive has no such timeline`, [
        `It has: ${contents.map(({ timeline }) => timeline).join(', ')}`,
      ]);
    return { ...choice, followed, isUnproven: false };
  }

  /** The restore_command that the tool has written. It gets the environment of the command, and reads every repository unless the user has named one. */
  restoreCommandOf(written: string): string {
    if (this.#command === null) return written;
    const command = startedLike(written, this.#filled(this.#command));
    return this.#hasSetRepo ? command.replace(/ --repo=\d+(?= )/, '') : command;
  }

  /** For restored files. `written` is the tool's recovery_target_timeline, and `target` may also be the tool's. */
  async follow(
    restoreCommand: string,
    written: string | undefined,
    target: RecoveryTarget | null,
  ): Promise<Following> {
    const { folder, node, warnings } = this.#context;
    const adviceFor = (timeline: number): string =>
      this.#request.adviceFor({ targetTimeline: String(timeline) });
    const ofTool = this.#hasSetTimeline ? undefined : written || undefined;
    if (/^\d+$/.test(ofTool ?? '')) this.#timeline ??= Number(ofTool);
    const named = this.#timeline === null ? ofTool : String(this.#timeline);
    const call = findPgBackRest(restoreCommand, 'archive-get');
    const mayChoose = this.#timeline !== null || named === undefined;
    if (this.#catalogue === null && call !== null && mayChoose)
      await this.#read(
        call,
        readIdentity(folder).systemIdentifier,
        false,
        Number(optionOf(call, 'repo')) || null,
      );
    if (this.#catalogue === null || this.#catalogue.backups.length === 0 || !mayChoose) {
      const setting = named ?? String(node?.timeline ?? 'latest');
      return {
        setting,
        isFromArchive: setting === 'latest',
        isAbandoned: false,
        aside: null,
        unreachable: [],
        lastSegments: [],
        adviceFor,
      };
    }
    const { contents, backups } = this.#catalogue;
    const { followed, present, isUnproven } = this.#chooseTimeline(this.#catalogue, target);
    if (isUnproven)
      warnings.add(
        `this restore follows timeline ${followed.timeline}, but no backup and no marker of pgkeeper is of that timeline. It began with a failover just before the archive's end, or with a trial restore. To leave it out, ${adviceFor(followed.past.at(-1)?.timeline ?? 1)}`,
      );
    return {
      setting: followed.hasHistory ? String(followed.timeline) : 'current',
      isFromArchive: named === undefined && followed === present && node?.isMasters !== true,
      isAbandoned: followed !== present,
      aside: branchesAside(contents, backups, followed),
      unreachable: contents.filter(
        ({ timeline, hasHistory, last }) => timeline > followed.timeline && !hasHistory && last !== null,
      ),
      lastSegments: contents.flatMap(({ last }) => last?.start ?? []),
      adviceFor,
    };
  }

  /** For a restore point that an older backup may reach. Null for other failures, and if there is no such backup. */
  laterBackupOf(error: unknown): LaterBackup | null {
    const previous = this.previousLabel;
    return error instanceof MissedRestorePoint && previous !== null
      ? new LaterBackup(
          previous,
          `the restore point does not follow the backup ${this.label}, or its name is wrong`,
        )
      : null;
  }

  /** The next `prepare` takes this backup. */
  useBackup(label: string): void {
    this.#request = { ...this.#request, label };
  }

  /** Adds the backup's name, and the lines for older ones, to a failure that those may not have. */
  explain(error: unknown): unknown {
    if (!(error instanceof UnusableBackup) || this.#choice === null) return error;
    const { backup, older } = this.#choice;
    const isNewest = backup === this.#catalogue?.backups.at(-1) && this.#context.systemIdentifier !== null;
    return new CommandFailure(
      exitCodes.failed,
      `the backup ${backup.label} cannot be used: ${error.message}`,
      [
        ...error.hints.filter((hint) => hint !== olderBackupHint),
        ...(older.length === 0
          ? ['The repository has no older backup.']
          : [
              'To use an older backup:',
              ...older.map((one) => `    ${this.#request.lineFor({ backup: one })}`),
            ]),
        ...(isNewest ? ['If it is damaged, replace it: pgkeeper backup now --full'] : []),
      ],
    );
  }
}
