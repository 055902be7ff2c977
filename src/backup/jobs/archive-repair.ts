/**
 * Lets a master compare pgBackRest's archive with its own history, regularly and after any trouble with archiving.
 * It pushes what the archive lacks, and reports a gap that remains. That report makes a backup due.
 */

import type { Note } from '../../core/model/reasons.js';
import type { Logger } from '../../logging.js';
import type { ForeignTimeline } from '../../postgres/reports/archive-report.js';
import type { LocalArchiver } from '../../postgres/upkeep/archiver.js';
import { formatRanges } from '../../process/archive/archive-pending.js';
import {
  ArchiveComparer,
  type Comparison,
  timelineOfFile,
  usableBackups,
} from '../../process/archive/compare-archive.js';
import { fillGap, type GapRequest } from '../../process/archive/fill-gap.js';
import { findEmptiedBase } from '../../process/archive/lost-files.js';
import { findPgBackRest, pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { carryRetentionOver } from '../../process/archive/records.js';
import { NoStanza, Repository, type StoredBackup } from '../../process/archive/repository.js';
import type { History } from '../../process/copy/timelines.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import type { Settings } from '../../settings/settings.js';
import { maskedMessageOf } from '../../text/error-text.js';

/** `idle` applies while nothing is archived and nothing is wrong. */
const everyMs = { usual: 60_000, idle: 180_000 };
const firstRetryMs = 5000;
/** How long a former master that archives is left alone. */
const yieldMs = 60_000;

export interface RepairOptions {
  readonly logger: Pick<Logger, 'warn'>;
  readonly note: (note: Note) => void;
  readonly periodOf: (name: string, usualMs: number) => number;
  /** `foreign` may have changed. */
  readonly onChange: () => void;
  readonly onNoMarker: () => void;
  readonly settings: () => Pick<Settings, 'backupCommand' | 'backupCreatesStanza'>;
  /** With a time, only if the schedule counts on a backup from before it. */
  readonly requestFullBackup: (unlessSince?: number) => Promise<unknown>;
}

export interface RepairTask {
  readonly dataDirectory: string;
  /** A result of `pgBackRestCallOf`. */
  readonly call: string;
  readonly local: LocalArchiver;
  readonly history: History;
  /** A result of `openGapAt`. */
  readonly reportedAt: number | null;
}

/** While the server restarted, archive_mode may have been off. */
const setUpOf = ({ timeline, command, startedAt }: LocalArchiver): string =>
  [timeline, command, startedAt].join();

export class ArchiveRepair {
  readonly #options: RepairOptions;
  #comparer = new ArchiveComparer();
  #last: { readonly local: LocalArchiver; readonly endedAt: number } | null = null;
  #running: AbortController | null = null;
  /** Replaces the usual period after a run that did not finish. */
  #pauseMs: number | null = null;
  #hasSeenFork = false;
  #hasAskedForFirst = false;
  /** The backup after which a gap is known. One report is enough until the next backup, which the report has caused. */
  #gapAfter: string | null = null;
  #carriedTo = '';
  #lostLabel: string | null = null;
  #hasWarned = false;
  #foreign: ForeignTimeline | null = null;

  constructor(options: RepairOptions) {
    this.#options = options;
  }

  get foreign(): ForeignTimeline | null {
    return this.#foreign;
  }

  interrupt(): void {
    this.#running?.abort();
  }

  /** This server does not write into pgBackRest's archive now. */
  reset(): void {
    this.interrupt();
    [this.#last, this.#foreign] = [null, null];
  }

  isDue(local: LocalArchiver): boolean {
    if (this.#running !== null) return false;
    const last = this.#last;
    if (last === null || setUpOf(last.local) !== setUpOf(local)) return true;
    const hadFailures = last.local.failsOn !== null || last.local.failed !== local.failed;
    if (hadFailures && local.failsOn === null) return true;
    const isIdle = last.local.archived === local.archived && this.#foreign === null;
    const usualMs = this.#options.periodOf('archive-comparison', isIdle ? everyMs.idle : everyMs.usual);
    return performance.now() >= last.endedAt + (this.#pauseMs ?? usualMs);
  }

  /** Returns at once. */
  start(task: RepairTask): void {
    if (this.#running !== null) return;
    if (this.#last === null || setUpOf(this.#last.local) !== setUpOf(task.local))
      [this.#comparer, this.#hasSeenFork, this.#hasAskedForFirst, this.#pauseMs] = [
        new ArchiveComparer(),
        false,
        false,
        null,
      ];
    const running = new AbortController();
    this.#running = running;
    void this.#run(task, running.signal)
      .catch((error: unknown) => running.signal.aborted || this.#onFailure(maskedMessageOf(error)))
      .finally(() => {
        this.#last = running.signal.aborted ? null : { local: task.local, endedAt: performance.now() };
        this.#running = null;
      });
  }

  async #run(task: RepairTask, signal: AbortSignal): Promise<void> {
    const { dataDirectory, call, local, history } = task;
    const options = { environment: await postmasterEnvironment(dataDirectory), signal };
    const repository = new Repository(call, dataDirectory, options);
    const writer = new Repository(pgBackRestCallOf(local.command, true) ?? call, dataDirectory, options);
    const request = { ...local, dataDirectory, repository, writer, history };
    const since = Date.now();
    const { backupCommand, backupCreatesStanza } = this.#options.settings();
    const found = await this.#comparer.compare(request, !this.#hasSeenFork).catch(async (error: unknown) => {
      if (error instanceof NoStanza && backupCreatesStanza && backupCommand.trim() !== '')
        await this.#fillNewRepository(since);
      throw error;
    });
    signal.throwIfAborted();
    this.#foreign = found.foreign;
    this.#options.onChange();
    if (found.lacksMarker) this.#options.onNoMarker();
    const isDone = found.missing.length === 0 || (await this.#repair(task, request, found, signal));
    if (found.gap.length === 0) this.#gapAfter = null;
    this.#hasSeenFork ||= isDone;
    if (found.base !== undefined) await this.#checkBase(request, found.base);
    else if (findPgBackRest(backupCommand, 'backup') !== null) await this.#fillNewRepository(since);
    [this.#pauseMs, this.#hasWarned] = [isDone ? null : yieldMs, false];
  }

  /** The schedule goes by pgkeeper.backups, which does not know that the repository or the stanza is another one now. */
  async #fillNewRepository(since: number): Promise<void> {
    if (this.#hasAskedForFirst) return;
    await this.#options.requestFullBackup(since);
    this.#hasAskedForFirst = true;
  }

  async #checkBase(request: GapRequest, base: StoredBackup): Promise<void> {
    if (this.#carriedTo !== base.archive)
      await carryRetentionOver(request.repository, request.dataDirectory, base);
    this.#carriedTo = base.archive;
    const label = await findEmptiedBase(request.repository, base);
    if (label === null || label === this.#lostLabel) return;
    // A lost mount looks like an empty folder, and a backup that has just ended expires an older one.
    if ((await usableBackups(request)).at(-1)?.label !== base.label) return;
    this.#lostLabel = label;
    this.#options.note({ code: 'backup-lost', details: { label } });
    await this.#options.requestFullBackup();
  }

  /** Returns false if a former master is at work. */
  async #repair(
    { local, history, reportedAt }: RepairTask,
    request: GapRequest,
    { base, missing }: Comparison,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (base === undefined) return true;
    const { note } = this.#options;
    const pushed: string[] = [];
    const outcome = await fillGap(request, base, missing, (name) => pushed.unshift(name)).catch(
      (error: unknown) => new Error(`this master could not push them: ${maskedMessageOf(error)}`),
    );
    const segmentsOf = (names: readonly string[]): string => formatRanges(names, local.segmentBytes);
    if (pushed.length > 0)
      note({ code: 'wal-archived', details: { count: pushed.length, segments: segmentsOf(pushed) } });
    if (outcome === false) return false;
    // No backup succeeds while archiving fails, and the repository with the newest backup may be the one that is away.
    const isKnown =
      local.failsOn !== null || this.#gapAfter === base.label || (reportedAt ?? 0) > base.endedAt;
    const again = isKnown ? null : await this.#comparer.compare(request, false);
    // A lost mount looks like an empty folder, and a backup that has just ended expires WAL.
    if (again?.gap.length && (await usableBackups(request)).at(-1)?.label === again.base?.label) {
      signal.throwIfAborted();
      const cause = again.gap.some((name) => timelineOfFile(name) === history.timeline)
        ? 'they were dropped, deleted or never archived'
        : 'a former master has not archived them, or they were deleted';
      const why =
        outcome === true ? `${cause}, and this master does not have them any more` : outcome.message;
      note({ code: 'archive-gap', details: { segments: segmentsOf(again.gap), why } });
      this.#gapAfter = again.base?.label ?? null;
    }
    if (outcome !== true) throw outcome;
    return true;
  }

  /** An unreadable repository is no gap. */
  #onFailure(why: string): void {
    this.#pauseMs = Math.min(everyMs.usual, this.#pauseMs === null ? firstRetryMs : 2 * this.#pauseMs);
    if (!this.#hasWarned) this.#options.logger.warn(`could not compare the archive with the WAL: ${why}`);
    this.#hasWarned = true;
  }
}
