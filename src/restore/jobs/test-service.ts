/** Runs `pgkeeper restore test` when it is this standby's turn, ends it before any change of role, and cleans up after a kill. */

import { type ChildProcess, spawn } from 'node:child_process';
import type { BackupService } from '../../backup/jobs/backup-service.js';
import type { BackupWatch } from '../../backup/jobs/backup-watch.js';
import { pauseOf } from '../../core/model/plan.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Situation } from '../../jobs/situation.js';
import type { Logger } from '../../logging.js';
import { findRestoreCopy } from '../../process/copy/restore-copy.js';
import { type ScheduledTest, scheduledTestVariable } from '../../process/copy/restore-lock.js';
import type { Disk } from '../../process/disk/disk.js';
import { ownIdentity } from '../../process/run-command.js';
import type { Settings } from '../../settings/settings.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import { oneLine } from '../../text/one-line.js';
import type { Worker } from '../../worker/worker.js';
import { stepOf, testDueAt } from './test-schedule.js';

/** The master may have a backlog of WAL to archive. */
const archiveTimeout = '5min';

export interface TestServiceOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly worker: Pick<Worker, 'isDrill' | 'registry'>;
  readonly disk: Disk;
  readonly service: Pick<BackupService, 'history' | 'refresh'>;
  readonly watch: Pick<BackupWatch, 'report'>;
  readonly logger: Pick<Logger, 'info'>;
  /** Asks for a call of `run`. */
  readonly onEnd: () => void;
}

export class TestService {
  readonly #options: TestServiceOptions;
  #child: { readonly process: ChildProcess; readonly onlyCleans: boolean } | null = null;
  /** A test may have been killed. */
  #mayHaveLeftovers = true;
  #pausedUntil = 0;

  constructor(options: TestServiceOptions) {
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#child !== null;
  }

  /** Ends a test that is in the way. */
  review(): void {
    const why = this.#child?.onlyCleans === false ? this.#whyNot() : null;
    const input = this.#child?.process.stdin;
    if (why !== null && input?.writable === true) input.end(why);
  }

  /** The test ends by itself when its pipe closes. */
  stop(): void {
    this.#child?.process.stdin?.destroy();
  }

  async run(): Promise<Next> {
    const { settings, dataDirectory, disk } = this.#options;
    this.review();
    if (this.#child !== null) return 'busy';
    if (this.#mayHaveLeftovers && dataDirectory !== '') {
      await disk.untilResponding();
      const isLeft = (await findRestoreCopy(dataDirectory))?.isTest === true;
      this.#mayHaveLeftovers = false;
      if (isLeft) return this.#start(true);
    }
    if (settings().restoreTestEveryMs === 0) return 'asleep';
    return this.#isDue() ? this.#start(false) : 'idle';
  }

  #whyNot(): string | null {
    const { settings, situation, worker } = this.#options;
    const { state, isCalm, view } = situation();
    if (settings().restoreTestEveryMs === 0 || worker.isDrill()) return 'restore_test_every was turned off';
    if (view.masterLeaves) return 'a switchover began';
    if (pauseOf(worker.registry) !== null) return 'the cluster was paused';
    return isCalm && state.name === 'standby:connected' ? null : `the state of its node became ${state.text}`;
  }

  #isDue(): boolean {
    const { nodeName: node, settings, worker, service, watch } = this.#options;
    const { history } = service;
    if (history?.tests === undefined || this.#whyNot() !== null || performance.now() < this.#pausedUntil)
      return false;
    const backupAt = Math.max(history.lastEndedAt ?? 0, watch.report?.endedAt ?? 0);
    // The first backup has yet to end. The tests cannot know that of a cluster whose backups are not watched.
    if ((backupAt === 0 && watch.report !== null) || history.awaitsArchive) return false;
    const { nodes = [], master = null } = worker.registry ?? {};
    const standbys = nodes.flatMap(({ kind, name }) => (kind === 'node' && name !== master ? name : []));
    const everyMs = settings().restoreTestEveryMs;
    return Date.now() >= testDueAt({ tests: history.tests, standbys, node, everyMs, backupAt });
  }

  #start(onlyCleans: boolean): Next {
    const { nodeName, ownConninfo: login, dataDirectory, settings, service, logger, onEnd } = this.#options;
    const newestAt = service.history?.tests?.at(-1)?.startedAt ?? 0;
    const order: ScheduledTest = { nodeName, login, newestAt, onlyCleans };
    const args = [process.argv[1] ?? '', 'restore', 'test', '-D', dataDirectory, '--timeout', archiveTimeout];
    const child = spawn(runtimePath(), args, {
      ...ownIdentity(),
      cwd: '/',
      detached: true,
      env: { ...process.env, [scheduledTestVariable]: JSON.stringify(order) },
    });
    this.#child = { process: child, onlyCleans };
    logger.info(onlyCleans ? 'removing what a killed restore test has left' : 'the restore test has started');
    let output = '';
    const onClose = (code: number | null): void => {
      if (this.#child?.process !== child) return;
      this.#child = null;
      // A test that exits with a code has cleaned up.
      this.#mayHaveLeftovers = code === null && !onlyCleans;
      this.#pausedUntil = performance.now() + stepOf(settings().restoreTestEveryMs);
      const result = /^(The restore test passed|(pgkeeper|error|refused): ).*/m.exec(output)?.[0];
      if (!onlyCleans || code !== 0)
        logger.info(oneLine(result ?? `the restore test has ended without a result: ${output.slice(-300)}`));
      service.refresh();
      onEnd();
    };
    child.stdin?.on('error', () => undefined);
    for (const stream of [child.stdout, child.stderr])
      stream?.setEncoding('utf8').on('data', (text: string) => {
        output = (output + text).slice(-8000);
      });
    child.on('error', ({ message }) => {
      output = message;
      onClose(1);
    });
    child.on('close', onClose);
    return 'busy';
  }
}
