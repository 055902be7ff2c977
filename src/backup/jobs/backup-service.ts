/** Runs backup_command while this node is master, and records each run. On other nodes it only reads those records. */

import type pg from 'pg';
import type { Note } from '../../core/model/reasons.js';
import type { Next, WithSession } from '../../jobs/scheduler.js';
import type { Situation } from '../../jobs/situation.js';
import type { Logger } from '../../logging.js';
import { findPgBackRest } from '../../process/archive/pgbackrest-call.js';
import { recordFormatSettings } from '../../process/format-settings.js';
import { prepareHook } from '../../process/hook.js';
import type { Settings } from '../../settings/settings.js';
import { ageText } from '../../text/duration.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { Worker } from '../../worker/worker.js';
import {
  type BackupHistory,
  type BackupOutcome,
  type BackupType,
  backupSessionOptions,
  checkpointForBackup,
  hasCheckpointOnTimeline,
  readBackupHistory,
  recordBackupEnd,
  recordBackupStart,
} from '../sql/backups.js';
import { type RestoreTest, readLatestTests } from '../sql/restore-tests.js';
import { BackupProcess } from './backup-process.js';
import { BackupPreparation } from './preparation.js';
import { dueBackup } from './schedule.js';

const refreshMs = 60_000;
const upgradeRefreshMs = 3000;
const rereadMs = 3000;
const checkpointPollMs = 2000;
const preparationPollMs = 500;
const afterErrorMs = 10_000;

export interface BackupServiceOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly worker: Pick<Worker, 'isDrill' | 'view' | 'conninfoOf'>;
  readonly logger: Pick<Logger, 'info'>;
  readonly note: (note: Note) => void;
}

/** `tests` is undefined if the registry or the role is older than release 0.8.0. */
export type History = BackupHistory & { readonly tests: readonly RestoreTest[] | undefined };

async function readHistory(client: pg.Client): Promise<History> {
  const history = await readBackupHistory(client);
  return { ...history, tests: history.hasTests ? await readLatestTests(client) : undefined };
}

export class BackupService {
  readonly #options: BackupServiceOptions;
  readonly #preparation: BackupPreparation;
  /** Undefined until the run of an earlier worker has been looked for. */
  #process: BackupProcess | null | undefined;
  #history: History | null = null;
  #error: string | null = null;
  #checkpointEpoch: number | null = null;
  #readAt = -Infinity;
  #rereadAt = -Infinity;
  /** A corrected command does not wait for the next retry. */
  #triedCommand: string;

  constructor(options: BackupServiceOptions) {
    this.#options = options;
    this.#preparation = new BackupPreparation(options.dataDirectory);
    this.#triedCommand = options.settings().backupCommand;
  }

  /** A drill has the settings of production, and would expire its backups. */
  get isOn(): boolean {
    return this.#options.settings().backupCommand.trim() !== '' && !this.#options.worker.isDrill();
  }

  /** Null until it has been read in the node's present role. */
  get history(): History | null {
    return this.#history;
  }

  /** Why this master cannot use the table, and so takes no backup. */
  get error(): string | null {
    return this.#error;
  }

  onSituation(before: Situation, now: Situation): void {
    if (now.isMaster !== before.isMaster)
      [this.#history, this.#error, this.#readAt] = [null, null, -Infinity];
    this.review();
  }

  /** The next run reads the tables, and so does one a little later: the change may still be on its way to this server. */
  refresh(): void {
    this.#readAt = -Infinity;
    this.#rereadAt = performance.now() + rereadMs;
  }

  /** A worker that has only lost its session, or has just started, leaves the backup running. */
  review(): void {
    if (!this.#process) return;
    if (!this.isOn) this.#process.interrupt('backup_command was turned off');
    else if (this.#options.situation().view.masterLeaves) this.#process.interrupt('a switchover began');
    else if (this.#isDemoted()) this.#process.interrupt('its node is no longer master');
  }

  async run(withSession: WithSession): Promise<Next> {
    const { dataDirectory, situation, settings, note } = this.#options;
    if (this.#process === undefined) this.#process = await BackupProcess.adopt(dataDirectory);
    const outcome = (await this.#process?.outcome()) ?? null;
    this.review();
    // The new master ends the row.
    if (outcome !== null && this.#isDemoted()) await this.#finish(outcome);
    const { backupCommand, backupStatusFile, restoreTestEveryMs } = settings();
    if (
      this.#process === null &&
      backupCommand.trim() === '' &&
      backupStatusFile === '' &&
      restoreTestEveryMs === 0
    ) {
      [this.#history, this.#error, this.#readAt, this.#triedCommand] = [null, null, -Infinity, ''];
      return 'asleep';
    }
    if (!situation().isMaster || !this.isOn) this.#triedCommand = backupCommand;
    const keepMs = Math.min(
      this.#history?.awaitsArchive ? upgradeRefreshMs : refreshMs,
      settings().backupEveryMs / 4,
      (restoreTestEveryMs || Infinity) / 4,
    );
    const isStale =
      performance.now() >=
      Math.min(this.#readAt + keepMs, this.#readAt < this.#rereadAt ? this.#rereadAt : Infinity);
    if (!isStale && outcome === null && this.#dueType() === null) return 'idle';
    const onError = (error: unknown): Next => {
      // A switchover closes the session, which is no failure.
      const detail = this.#mayWrite() && this.isOn ? maskedMessageOf(error) : null;
      if (detail !== null && detail !== this.#error) note({ code: 'backup-failed', details: { detail } });
      this.#error = detail;
      this.refresh();
      return afterErrorMs;
    };
    const isCalm = (): boolean => situation().isCalm && situation().isServing;
    return (await withSession((client) => this.#advance(client, outcome).catch(onError), isCalm)) ?? 'idle';
  }

  async #advance(client: pg.Client, outcome: BackupOutcome | null): Promise<Next> {
    if (this.#process && outcome !== null && this.#mayWrite()) {
      await recordBackupEnd(client, this.#process.startedAt, outcome);
      await this.#finish(outcome);
    }
    this.#readAt = performance.now();
    this.#history = await readHistory(client);
    if (this.#history.runningSince !== null && this.#process === null && this.#mayWrite() && this.isOn) {
      const detail = 'its node stopped being master before it recorded a result';
      await recordBackupEnd(client, null, { state: 'interrupted', endedAt: Date.now(), detail });
      this.#history = await readHistory(client);
    }
    const type = this.#dueType();
    if (type !== null && !(await hasCheckpointOnTimeline(client))) {
      this.#requestCheckpoint();
      return checkpointPollMs;
    }
    const needs = {
      chain: type === 'incr',
      stanza: type !== null && this.#options.settings().backupCreatesStanza,
    };
    const chain = await this.#preparation.poll(client, needs);
    if (chain === null) return preparationPollMs;
    if (chain.problem !== null)
      this.#options.logger.info(`the next backup is full, because of ${chain.problem}`);
    if (type !== null) {
      const history = { ...this.#history, firstAttemptAt: this.#history.firstAttemptAt ?? Date.now() };
      this.#history = history;
      this.#history = {
        ...history,
        runningSince: await this.#start(client, chain.problem === null ? type : 'full'),
      };
    }
    this.#error = null;
    return 'idle';
  }

  /** Once is enough, because the promotion's own checkpoint also ends without it. */
  #requestCheckpoint(): void {
    const { settings, worker, logger } = this.#options;
    if (this.#checkpointEpoch === worker.view().epoch) return;
    this.#checkpointEpoch = worker.view().epoch;
    checkpointForBackup(settings().ownConninfo).catch((error: unknown) =>
      logger.info(`the backup waits for the next checkpoint: ${maskedMessageOf(error)}`),
    );
  }

  #dueType(): BackupType | null {
    const { settings, situation } = this.#options;
    if (this.#history === null || this.#process !== null || !this.isOn) return null;
    if (!this.#mayWrite() || situation().isStopping()) return null;
    const lastFailure = settings().backupCommand === this.#triedCommand ? this.#history.lastFailure : null;
    return dueBackup({ ...this.#history, lastFailure }, settings(), Date.now());
  }

  /** Returns the time of the start. */
  async #start(client: pg.Client, type: BackupType): Promise<number> {
    const { nodeName, dataDirectory, settings, worker, logger } = this.#options;
    const startedAt = Date.now();
    this.#triedCommand = settings().backupCommand;
    const { line, environment } = prepareHook(
      this.#triedCommand,
      { hook: 'backup', event: type, oldMaster: null, newMaster: nodeName, epoch: worker.view().epoch },
      { nodeName, dataDirectory: () => dataDirectory, conninfoOf: (node) => worker.conninfoOf(node) },
    );
    await recordFormatSettings(dataDirectory).catch((error: unknown) =>
      logger.info(`the backup lacks the formats and locales of this node: ${maskedMessageOf(error)}`),
    );
    // A timeout of the server or of a role would end pgBackRest's session. Another tool may log in through a pool.
    const options = findPgBackRest(line, 'backup') && { PGOPTIONS: await backupSessionOptions(client) };
    await recordBackupStart(client, startedAt, nodeName, type);
    this.#process = BackupProcess.start(dataDirectory, startedAt, line, { ...environment, ...options });
    logger.info(`backup_command started (${type})`);
    // A switchover may have begun during the write.
    this.review();
    return startedAt;
  }

  async #finish({ state, endedAt, detail }: BackupOutcome): Promise<void> {
    const { logger, note } = this.#options;
    const took = ageText(endedAt - (this.#process?.startedAt ?? endedAt));
    if (state === 'failed') note({ code: 'backup-failed', details: { detail } });
    else if (state === 'done') logger.info({ detail }, `backup_command succeeded after ${took}`);
    else logger.info(`backup_command was interrupted after ${took}: ${detail}`);
    await this.#process?.forget();
    this.#process = null;
  }

  #mayWrite(): boolean {
    const { situation, worker } = this.#options;
    return situation().isMaster && situation().isCalm && worker.view().isPrimary;
  }

  #isDemoted(): boolean {
    const { situation, worker } = this.#options;
    return (
      ['fenced', 'rejoining'].includes(situation().state.name) || worker.view().server?.inRecovery === true
    );
  }
}
