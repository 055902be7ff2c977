/**
 * The worker's part of `pgkeeper hba`. It checks the rules of the table on this host, writes them into
 * pg_hba.conf, reloads the server, and reports. It touches the disk only when the table has changed or the
 * server has reloaded. SettingsUpkeep runs it.
 */

import { join } from 'node:path';
import type pg from 'pg';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import {
  reloadIfLoadedSince,
  reloadServer,
  type StoredSettings,
} from '../../postgres/registry/cluster-settings.js';
import { canReadHba, readHbaServer, readStoredRules, type StoredRules } from '../../postgres/registry/hba.js';
import type { DataDirectory } from '../../process/data-directory.js';
import type { Disk } from '../../process/disk/disk.js';
import { textOfBytes } from '../../process/raw-text.js';
import { withLending } from '../../proxy/files/new-lending.js';
import { parseReport } from '../../settings/cluster/report.js';
import { readFileIfExists } from '../../settings/cluster/set-file.js';
import { findPostgresProgram } from '../../settings/cluster/validate.js';
import { overridingLocation, readHbaFile, replaceHbaFile } from '../../settings/hba/hba-file.js';
import { type HbaReport, hbaReportFileName } from '../../settings/hba/report.js';
import { blockTextOf, withSharedBlock } from '../../settings/hba/shared-block.js';
import { type HbaNode, refusedVerdict, validateRules } from '../../settings/hba/validate.js';
import type { Settings } from '../../settings/settings.js';
import { messageOf } from '../../text/error-text.js';

/** How soon rules that failed are tried again, and how soon a missing table is looked for again. */
const retryMs = 10_000;

export interface HbaUpkeepOptions {
  readonly settings: () => Settings;
  readonly directory: () => DataDirectory;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly warnings: Warnings;
  /** Called when the table has changed. */
  readonly onChange: () => void;
  readonly onReload: () => void;
}

type Progress = Pick<HbaReport, 'applied' | 'overriddenBy' | 'problems'>;
const unapplied = (problems: readonly string[]): Progress => ({
  applied: null,
  overriddenBy: null,
  problems,
});

export class HbaUpkeep {
  readonly #options: HbaUpkeepOptions;
  #hasTable = false;
  #lookForTableAt = 0;
  #rows: string | null = null;
  /** What the last run acted on. */
  #handled = '';
  #retryAt = Number.POSITIVE_INFINITY;
  #trial: HbaReport['trial'] = null;
  #isRecheckDue = false;
  /** While a run only writes again what the server has in force: the time of the server's last reload. */
  #inForceSince: string | null = null;

  constructor(options: HbaUpkeepOptions) {
    this.#options = options;
  }

  /** False while the table is missing. */
  async canRead(client: pg.Client): Promise<boolean> {
    if (this.#hasTable || performance.now() < this.#lookForTableAt) return this.#hasTable;
    this.#hasTable = await canReadHba(client);
    if (!this.#hasTable) this.#lookForTableAt = performance.now() + retryMs;
    return this.#hasTable;
  }

  get retryAt(): number {
    return this.#retryAt;
  }

  recheck(): void {
    this.#isRecheckDue = true;
  }

  /** After a failed read, the table may be gone. */
  forgetTable(): void {
    this.#hasTable = false;
  }

  async follow(
    client: pg.Client,
    { hbaVersion: rows = null, loadedAt, replayedUntil }: StoredSettings,
  ): Promise<void> {
    if (rows === null) return;
    if (rows !== this.#rows) this.#options.onChange();
    this.#rows = rows;
    const isHandled = this.#handled === rows + loadedAt && performance.now() < this.#retryAt;
    if (isHandled && !this.#isRecheckDue) return;
    this.#isRecheckDue = false;
    this.#inForceSince = isHandled && this.#retryAt === Number.POSITIVE_INFINITY ? loadedAt : null;
    this.#handled = rows + loadedAt;
    this.#retryAt = performance.now() + retryMs;
    const [current, trial] = [
      await readStoredRules(client, 'current'),
      await readStoredRules(client, 'trial'),
    ];
    const progress =
      current === null
        ? unapplied([])
        : await this.#apply(client, current, replayedUntil).catch((error: unknown) =>
            unapplied([messageOf(error)]),
          );
    const warning = `the rules of pgkeeper hba are not applied on this node: ${progress.problems.join('; ')}`;
    this.#options.warnings.warn('hba', progress.problems.length > 0 ? warning : '');
    if (trial !== null && trial.setAt !== this.#trial?.setAt) {
      const [text, consoles] = [textOfBytes(trial.rules), this.#options.settings().pgbouncer];
      const verdict = await this.#node(client)
        .then(async (node) => withLending(await validateRules(text, node, consoles), text, node, consoles))
        .catch((error: unknown) =>
          refusedVerdict([`the worker could not check the rules: ${messageOf(error)}`]),
        );
      this.#trial = { setAt: trial.setAt, ...verdict };
    }
    await this.#report(progress);
    if (current === null || progress.applied === current.setAt) this.#retryAt = Number.POSITIVE_INFINITY;
  }

  async #node(client: pg.Client): Promise<HbaNode> {
    const [settings, directory] = [this.#options.settings(), this.#options.directory()];
    const server = await readHbaServer(client);
    return {
      name: settings.nodeName,
      client,
      server,
      file: await readHbaFile(client, server.hbaFile),
      postgres: await findPostgresProgram({ settings, directory }),
      dataDirectory: directory.path,
    };
  }

  async #apply(
    client: pg.Client,
    { rules, setAt }: StoredRules,
    replayedUntil: string | null,
  ): Promise<Progress> {
    const node = await this.#node(client);
    const { file } = node;
    const { block } = file;
    const text = textOfBytes(rules);
    // After a restore the file can be newer than the table. Older rules could admit a client that was revoked.
    if (block !== null && block.setAt > setAt && replayedUntil !== null && replayedUntil < block.setAt)
      return unapplied([]);
    const isWritten =
      block === null ? text === '' : block.setAt === setAt && block.text === blockTextOf(text);
    const report = parseReport<HbaReport>(await readFileIfExists(this.#reportFile()), node.name);
    if (isWritten && report?.applied === setAt)
      return { applied: setAt, overriddenBy: overridingLocation(file), problems: [] };
    // A node that was away has not checked these rules yet.
    const { problems, lockouts } = await validateRules(text, node);
    if (problems.length + lockouts.length > 0) return unapplied([...problems, ...lockouts]);
    // The report comes first. After a crash between the write and the reload, the rules are then still due.
    await this.#report(unapplied([]));
    await this.#options.disk.write('data').done;
    const next = withSharedBlock(file.text, { text, setAt });
    if (next !== file.text) await replaceHbaFile(client, file, next);
    await (this.#inForceSince === null
      ? reloadServer(client)
      : reloadIfLoadedSince(client, this.#inForceSince));
    this.#options.logger.info(`applied the rules of pgkeeper hba from ${setAt} to ${file.path}`);
    this.#options.onReload();
    return { applied: setAt, overriddenBy: null, problems: [] };
  }

  #reportFile(): string {
    return join(this.#options.directory().path, hbaReportFileName);
  }

  async #report(progress: Progress): Promise<void> {
    const report: HbaReport = { node: this.#options.settings().nodeName, trial: this.#trial, ...progress };
    await this.#options.disk.updateFile(this.#reportFile(), JSON.stringify(report));
  }
}
