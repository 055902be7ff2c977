/** On the master, reports what keeps the backups from restoring: a gap, damaged pages, and failed or missing tests. */
import { isDeepStrictEqual } from 'node:util';
import type { BackupService, History } from '../../backup/jobs/backup-service.js';
import { type BackupWatch, overdueIntervals } from '../../backup/jobs/backup-watch.js';
import type { BackupHistory } from '../../backup/sql/backups.js';
import type { RestoreTest } from '../../backup/sql/restore-tests.js';
import type { Note } from '../../core/model/reasons.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Situation } from '../../jobs/situation.js';
import { backupTimeText } from '../../postgres/reports/backup-report.js';
import {
  alertSubject,
  type RestoreAlert,
  type RestoreReport,
} from '../../postgres/reports/restore-report.js';
import type { Settings } from '../../settings/settings.js';
import { formatDuration } from '../../text/duration.js';
import type { Worker } from '../../worker/worker.js';
import { lastResult } from './test-schedule.js';

/** A backup of the chart is recorded in the table and in the file, at nearly the same time. */
const sameBackupMs = 60_000;

export interface RestoreWatchOptions {
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly worker: Pick<Worker, 'isDrill'>;
  readonly service: Pick<BackupService, 'history'>;
  readonly watch: Pick<BackupWatch, 'report'>;
  readonly note: (note: Note) => void;
  readonly onChange: () => void;
}

export class RestoreWatch {
  readonly #options: RestoreWatchOptions;
  #report: RestoreReport | undefined;
  readonly #startedAt = Date.now();
  /** When this worker last saw the tests turned off. */
  #offAt: number | null = null;
  #everyMs: number;

  constructor(options: RestoreWatchOptions) {
    this.#options = options;
    this.#everyMs = options.settings().restoreTestEveryMs;
  }

  get report(): RestoreReport | undefined {
    return this.#report;
  }

  run(): Next {
    const { settings, situation, worker, service, watch, note, onChange } = this.#options;
    const { restoreTestEveryMs: everyMs, backupCommand, backupStatusFile } = settings();
    if (this.#everyMs === 0) this.#offAt = Date.now();
    this.#everyMs = everyMs;
    const history = situation().isMaster && !worker.isDrill() ? service.history : null;
    const report = history === null ? undefined : this.#reportOf(history, watch.report?.endedAt);
    const isKnown = (alert: RestoreAlert): boolean =>
      this.#report?.alerts.some(
        (one) => one.code === alert.code && alertSubject(one) === alertSubject(alert),
      ) === true;
    // A gap has had its event already.
    for (const { code, text: detail } of report?.alerts.filter((one) => !isKnown(one)) ?? [])
      if (code !== 'archive-gap') note({ code, details: { detail } });
    if (!isDeepStrictEqual(report, this.#report)) {
      this.#report = report;
      onChange();
    }
    const isOff = everyMs === 0 && backupCommand.trim() === '' && backupStatusFile === '';
    return isOff && report === undefined ? 'asleep' : 'idle';
  }

  /** `endedAt` is that of the newest backup, and undefined if backups are not watched. */
  #reportOf(history: History, endedAt: number | undefined): RestoreReport {
    const test = lastResult(history.tests ?? []);
    return {
      alerts: [
        ...(endedAt === undefined ? [] : backupAlerts(history, endedAt)),
        ...(this.#everyMs === 0 ? [] : this.#testAlerts(history.tests)),
      ],
      test:
        test === undefined
          ? null
          : {
              node: test.node,
              hasPassed: test.state === 'passed',
              endedAt: test.changedAt,
              durationMs: test.changedAt - test.startedAt,
            },
    };
  }

  #testAlerts(tests: readonly RestoreTest[] | undefined): readonly RestoreAlert[] {
    if (tests === undefined)
      return [
        {
          code: 'restore-test-overdue',
          text: 'none can run, because the workers cannot use pgkeeper.restore_tests; run pgkeeper migrate',
        },
      ];
    const [newest, result] = [tests.at(-1), lastResult(tests)];
    if (result?.state === 'failed')
      return [{ code: 'restore-test-failed', text: `on ${result.node}: ${result.detail}` }];
    const since = Math.max(result?.changedAt ?? tests[0]?.startedAt ?? this.#startedAt, this.#offAt ?? 0);
    if (Date.now() - since <= overdueIntervals * this.#everyMs) return [];
    const last =
      result === undefined ? 'none has passed' : `the last one passed at ${backupTimeText(result.changedAt)}`;
    const why =
      newest?.state === 'interrupted' ? `. The one on ${newest.node} was interrupted: ${newest.detail}` : '';
    return [
      {
        code: 'restore-test-overdue',
        text: `${last}, and one is due every ${formatDuration(this.#everyMs)}${why}`,
      },
    ];
  }
}

/** Another scheduler's backups are not in the table, and only their end is known. */
function backupAlerts(
  { gap, damage, lastStartedAt, lastEndedAt }: BackupHistory,
  endedAt: number,
): readonly RestoreAlert[] {
  const isInTable = lastEndedAt !== null && endedAt <= lastEndedAt + sameBackupMs;
  const alerts: RestoreAlert[] = [];
  if (gap !== null && gap.at > (isInTable ? (lastStartedAt ?? 0) : endedAt))
    alerts.push({ code: 'archive-gap', text: gap.segments });
  if (damage !== null && isInTable) alerts.push({ code: 'backup-damaged', text: damage });
  return alerts;
}
