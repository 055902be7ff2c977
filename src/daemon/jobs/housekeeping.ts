/**
 * Detects configuration reloads, checks the installed objects, deletes old events, repairs sequences, and locates
 * the server log. It also shows the worker's settings in the name of the shared session.
 */

import type pg from 'pg';
import type { Next } from '../../jobs/scheduler.js';
import type { Situation } from '../../jobs/situation.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { expireRebuilds } from '../../postgres/registry/rebuilds.js';
import {
  checkSchemaVersion,
  compareMinor,
  type InstalledSchema,
} from '../../postgres/registry/schema-version.js';
import { eventBatch, runUpkeep } from '../../postgres/upkeep/housekeeping.js';
import { advanceSequences } from '../../postgres/upkeep/sequences.js';
import { formatShownSettings } from '../../postgres/voting/worker-settings.js';
import type { Disk } from '../../process/disk/disk.js';
import { learnLogFile } from '../../process/log-file.js';
import { coreSettingsOf, type Settings } from '../../settings/settings.js';
import { programVersion } from '../../terminal/version.js';
import { messageOf } from '../../text/error-text.js';

/** The pause after a deletion of old events that found less than a full batch. */
const retentionPauseMs = 600_000;
const timeoutMs = 3000;

export interface HousekeepingOptions {
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly warnings: Warnings;
  /** Called when the server has answered. `reloaded`: it has reloaded its files since the last call. */
  readonly onAnswer: (reloaded: boolean) => void;
  /** Asks for a call of `noteLogFile`. That is a job of its own, because the disk may hang. */
  readonly onLogFileDue: () => void;
}

export class Housekeeping {
  readonly #options: HousekeepingOptions;
  readonly #programVersion = programVersion();
  /** Every start of the server changes it too. */
  #confLoadedAt: string | null = null;
  /** The value of #confLoadedAt for which the log file was noted. */
  #logFileNotedFor: string | null = null;
  #retentionAt = 0;
  #schema: InstalledSchema | null = null;

  constructor(options: HousekeepingOptions) {
    this.#options = options;
  }

  /**
   * A spare session keeps its name, and the job is then busy. `pgkeeper set` plans from the shown settings, which
   * would return to older values when the spare ends.
   */
  async run(client: pg.Client, isSpare: boolean): Promise<Next> {
    const { situation, onAnswer, onLogFileDue } = this.#options;
    const settings = this.#options.settings();
    const { eventRetentionMs } = settings;
    const tidies = situation().isMaster && eventRetentionMs > 0 && performance.now() >= this.#retentionAt;
    const found = await runUpkeep(
      client,
      tidies ? eventRetentionMs : null,
      isSpare ? null : formatShownSettings(coreSettingsOf(settings)),
      timeoutMs,
    );
    if (tidies) this.#takeDeleted(found.deletedEvents);
    this.#schema = found.schema ?? this.#schema;
    this.#judge(found.schema);
    const reloaded = this.#confLoadedAt !== null && this.#confLoadedAt !== found.confLoadedAt;
    this.#confLoadedAt = found.confLoadedAt;
    onAnswer(reloaded);
    if (this.#confLoadedAt !== this.#logFileNotedFor) onLogFileDue();
    if (situation().isMaster && situation().isCalm) {
      await this.#advanceSequences(client);
      await expireRebuilds(client).catch(() => undefined);
    }
    return isSpare ? 'busy' : 'idle';
  }

  /** Whether the local server had the SQL objects of that release, or newer ones, at the last run. */
  hasObjectsOf(version: string): boolean {
    const schema = this.#schema;
    return schema !== null && 'version' in schema && compareMinor(schema.version, version) >= 0;
  }

  async noteLogFile(): Promise<Next> {
    const { settings, disk, logger } = this.#options;
    const [{ dataDirectory }, loadedAt] = [settings(), this.#confLoadedAt];
    try {
      if (dataDirectory !== null) await learnLogFile(dataDirectory, disk);
      this.#logFileNotedFor = loadedAt;
    } catch (error) {
      logger.debug(`could not note the log file: ${messageOf(error)}`);
    }
    return 'asleep';
  }

  async #advanceSequences(client: pg.Client): Promise<void> {
    if (!this.hasObjectsOf('0.3.0')) return;
    const moved = await advanceSequences(client, timeoutMs).catch(() => []);
    if (moved.length > 0)
      this.#options.logger.warn(
        `these sequences had gone back, as after the restore of a dump, and were moved forward: ${moved.join(', ')}`,
      );
  }

  #takeDeleted(deletedEvents: number): void {
    this.#retentionAt = performance.now() + (deletedEvents < eventBatch ? retentionPauseMs : 0);
    if (deletedEvents > 0)
      this.#options.logger.debug({ deletedEvents }, `${deletedEvents} old events deleted`);
  }

  /** A missing schema is reported elsewhere, and may be intended. */
  #judge(schema: InstalledSchema | null): void {
    if (schema === null || schema.kind === 'missing') return;
    const { logger, warnings } = this.#options;
    const verdict = checkSchemaVersion(schema, this.#programVersion);
    if (verdict.kind !== 'usable') {
      const effect = verdict.kind === 'differs' ? '; the worker continues to use them' : '';
      warnings.warn('schema', `${verdict.reason}; ${verdict.fix}${effect}`);
    } else if (warnings.clear('schema'))
      logger.info(`the installed objects have version ${verdict.version} now`);
  }
}
