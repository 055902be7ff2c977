/**
 * Reports this node's newest backup, from pgkeeper.backups and backup_status_file. The master also announces an overdue
 * one. It is a job of its own, so that a file that hangs stops no backup.
 */
import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Note } from '../../core/model/reasons.js';
import type { BackupStatus } from '../../http/metrics/backup-metrics.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Situation } from '../../jobs/situation.js';
import { type BackupReport, newestBackup, overdueText } from '../../postgres/reports/backup-report.js';
import { fetchWorkerReport } from '../../postgres/reports/worker-report.js';
import type { Settings } from '../../settings/settings.js';
import type { Worker } from '../../worker/worker.js';
import type { BackupService } from './backup-service.js';
import { readBackupStatus } from './status-file.js';

/** As in the Prometheus alert. */
export const overdueIntervals = 1.5;
/** After a start of all nodes, the other workers need time to report their files. */
const maxReportWaitMs = 60_000;

export interface BackupWatchOptions {
  readonly dataDirectory: string;
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly worker: Pick<Worker, 'isDrill' | 'otherNodes'>;
  readonly service: Pick<BackupService, 'isOn' | 'history' | 'error'>;
  readonly note: (note: Note) => void;
  readonly onChange: () => void;
}

export class BackupWatch {
  readonly #options: BackupWatchOptions;
  #report: BackupReport | null | undefined;
  #watchedSince: number | null = null;
  #watchedFile = '';
  /** The newest backup in another node's file. */
  #endedElsewhereAt = 0;
  #askedAt = -Infinity;
  #isAnnounced = false;
  #hadBackup = false;

  constructor(options: BackupWatchOptions) {
    this.#options = options;
  }

  /** As in `WorkerReport`. */
  get report(): BackupReport | null | undefined {
    return this.#report;
  }

  /** Null if neither source is set, or if the table is the only one and has not been read. */
  async status(): Promise<BackupStatus | null> {
    const { settings, dataDirectory, service } = this.#options;
    const { backupStatusFile, backupEveryMs } = settings();
    const file =
      backupStatusFile === '' ? null : await readBackupStatus(resolve(dataDirectory, backupStatusFile));
    if (!service.isOn || this.#awaitsTable()) return file;
    const endedAt = Math.max(file?.endedAt ?? 0, Math.floor((service.history?.lastEndedAt ?? 0) / 1000));
    return { endedAt, intervalSeconds: backupEveryMs / 1000 };
  }

  async run(): Promise<Next> {
    const { settings, situation, worker, note } = this.#options;
    if (settings().backupCommand.trim() === '' && settings().backupStatusFile === '') {
      [this.#watchedSince, this.#isAnnounced, this.#endedElsewhereAt] = [null, false, 0];
      this.#show(null);
      return 'asleep';
    }
    if (settings().backupStatusFile !== this.#watchedFile)
      [this.#watchedFile, this.#watchedSince, this.#endedElsewhereAt] = [
        settings().backupStatusFile,
        null,
        0,
      ];
    this.#watchedSince ??= Date.now();
    const status = worker.isDrill() ? null : await this.status();
    if (status === null || this.#awaitsTable()) {
      this.#show(undefined);
      return 'idle';
    }
    // An emptied table, as after a major upgrade, starts a new interval.
    if (status.endedAt === 0 && this.#hadBackup) this.#watchedSince = Date.now();
    this.#hadBackup = status.endedAt > 0 && this.#options.service.isOn;
    const isMaster = situation().isMaster && situation().isCalm;
    let report = this.#reportOf(status, this.#watchedSince);
    const waitMs = settings().backupStatusFile === '' ? 0 : Math.min(maxReportWaitMs, report.intervalMs);
    const mayAnnounce = isMaster && Date.now() - this.#watchedSince >= waitMs;
    if (mayAnnounce && report.isOverdue && settings().backupStatusFile !== '') {
      if (!this.#isAnnounced || performance.now() - this.#askedAt >= report.intervalMs)
        await this.#askOthers();
      report = this.#reportOf(status, this.#watchedSince);
    }
    this.#show(report);
    if (mayAnnounce && report.isOverdue && !this.#isAnnounced)
      note({ code: 'backup-overdue', details: { detail: overdueText(report) } });
    this.#isAnnounced = report.isOverdue && (mayAnnounce || this.#isAnnounced);
    return 'idle';
  }

  #awaitsTable(): boolean {
    const { isOn, history, error } = this.#options.service;
    return isOn && history === null && error === null;
  }

  #reportOf(status: BackupStatus, watchedSince: number): BackupReport {
    const { isOn, error } = this.#options.service;
    const history = isOn ? this.#options.service.history : null;
    const intervalMs = (status.intervalSeconds ?? 0) * 1000 || this.#options.settings().backupEveryMs;
    const endedAt = Math.max(status.endedAt * 1000, this.#endedElsewhereAt);
    const since = endedAt || (history?.firstAttemptAt ?? watchedSince);
    const last = history?.lastFailure;
    return {
      endedAt,
      intervalMs,
      isScheduled: isOn,
      isOverdue: Date.now() - since > overdueIntervals * intervalMs,
      runningSince: history?.runningSince ?? null,
      failure: error ?? (last?.state === 'failed' ? last.detail : null),
    };
  }

  /** A former master's file may be newer than this node's. A node that is down is reported elsewhere. */
  async #askOthers(): Promise<void> {
    this.#askedAt = performance.now();
    const reports = await Promise.all(
      this.#options.worker.otherNodes().map(({ conninfo }) => fetchWorkerReport(conninfo).catch(() => null)),
    );
    const newest = newestBackup(reports.flatMap((one) => one?.backup ?? []));
    // A time in the future must not outlast the correction of its file.
    this.#endedElsewhereAt = Math.max(this.#endedElsewhereAt, Math.min(Date.now(), newest?.endedAt ?? 0));
  }

  #show(report: BackupReport | null | undefined): void {
    if (isDeepStrictEqual(report, this.#report)) return;
    this.#report = report;
    this.#options.onChange();
  }
}
