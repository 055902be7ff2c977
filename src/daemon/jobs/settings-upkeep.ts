/**
 * The worker's part of `pgkeeper set`. It reads the two tables on the local server, checks each change on this
 * host, writes it into the server's files, and reports. It touches the disk only when the tables have changed
 * or the server has reloaded. No decision of the worker waits for it. Each run also gives HbaUpkeep its turn.
 */

import { join } from 'node:path';
import type pg from 'pg';
import { withGuard } from '../../core/formats/restore-command.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import {
  type Changes,
  canReadSettings,
  readParameters,
  readServerUse,
  readStoredSettings,
  reloadIfLoadedSince,
  reloadServer,
  type StoredSettings,
} from '../../postgres/registry/cluster-settings.js';
import { foreignRowsText, readForeignRows } from '../../postgres/registry/foreign-rows.js';
import { readArchiveSetting } from '../../process/archive/archive-access.js';
import { type DataDirectory, readDataDirectory } from '../../process/data-directory.js';
import type { Disk } from '../../process/disk/disk.js';
import { standbyNames } from '../../settings/cluster/names.js';
import { rowsForReplica, rowsWithoutSlotSync } from '../../settings/cluster/replica-values.js';
import { reportFileName, type SetReport, type Verdict } from '../../settings/cluster/report.js';
import {
  hideSetFile,
  includeSetFile,
  parseSetFile,
  readFileIfExists,
  removeOverrides,
  type SetLine,
  setFileOf,
  unappliedRows,
  writeSetFile,
} from '../../settings/cluster/set-file.js';
import { validateChanges, type WorkerSources } from '../../settings/cluster/validate.js';
import { validatePools } from '../../settings/cluster/validate-pools.js';
import type { Settings } from '../../settings/settings.js';
import { messageOf } from '../../text/error-text.js';
import { parseBoolean } from '../../text/setting-values.js';
import { type CertificateOptions, certificateEveryMs, keepCertificate } from './certificate-upkeep.js';
import { addDefaultKeepalives, KeepalivesNotWritten } from './default-keepalives.js';
import { HbaUpkeep } from './hba-upkeep.js';

/** How soon a change that failed is tried again, and how soon missing tables are looked for again. */
const retryMs = 10_000;
const failingEveryMs = 1000;

export interface SettingsUpkeepOptions extends CertificateOptions {
  readonly settings: () => Settings;
  readonly sources: WorkerSources;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly warnings: Warnings;
  readonly isReplica: () => boolean;
  readonly readsArchiveByDefault: () => boolean;
  readonly onReload: () => void;
  /** Gets the values that this node has accepted, before they are in the server's files. */
  readonly onAccepted: (lines: readonly SetLine[]) => void;
}

export class SettingsUpkeep {
  readonly #options: SettingsUpkeepOptions;
  readonly #hba: HbaUpkeep;
  #hasTables = false;
  #lookForTablesAt = 0;
  /** What the last run acted on. */
  #handled = '';
  #tables = '';
  /** The state of the tables at the last search for foreign rows. */
  #searched = '';
  /** This run has found a table changed. */
  #hasChanged = false;
  #retryAt = Number.POSITIVE_INFINITY;
  #trial: SetReport['trial'] = null;
  #isRecheckDue = false;
  /** The time of the reload after which the keepalives were last looked at. */
  #keepalivesAt = '';
  #certificateDueAt = 0;
  /** While a run only writes again what the server has in force: the time of the server's last reload. */
  #inForceSince: string | null = null;

  constructor(options: SettingsUpkeepOptions) {
    this.#options = options;
    const onChange = (): void => {
      this.#hasChanged = true;
    };
    this.#hba = new HbaUpkeep({ ...options, directory: () => this.#directory(), onChange });
  }

  /** False for a while after the tables were found missing. */
  isDue(): boolean {
    return performance.now() >= this.#lookForTablesAt;
  }

  /** A file has changed without a reload, and may lack the settings or the rules at the next start. */
  recheck(): void {
    this.#isRecheckDue = true;
    this.#hba.recheck();
  }

  /** The settings and the rules take turns, so that neither reloads a file that the other is still checking. */
  async run(client: pg.Client): Promise<Next> {
    const failed = (table: string) => (error: unknown) => {
      this.#hasTables = false;
      this.#hba.forgetTable();
      this.#options.logger.debug(`could not follow pgkeeper.${table}: ${messageOf(error)}`);
      return null;
    };
    const stored = await this.#read(client).catch(failed('settings'));
    if (stored === null) return 'idle';
    this.#hasChanged = false;
    await this.#reportForeignRows(client, stored);
    await this.#followSettings(client, stored).catch(failed('settings'));
    await this.#hba.follow(client, stored).catch(failed('hba'));
    await this.#addKeepalives(client, stored.loadedAt);
    await this.#renewCertificate(client, stored.rows);
    if (this.#hasChanged) return 'busy';
    // The cause of a failure may pass without any change on a server.
    return Math.min(this.#retryAt, this.#hba.retryAt) < Number.POSITIVE_INFINITY ? failingEveryMs : 'idle';
  }

  /** Its reload, too, must not come between the steps of a change. */
  async #renewCertificate(client: pg.Client, rows: readonly SetLine[]): Promise<void> {
    if (this.#hasChanged || performance.now() < this.#certificateDueAt) return;
    this.#certificateDueAt = performance.now() + certificateEveryMs;
    const { logger, warnings, onReload } = this.#options;
    try {
      if (await keepCertificate(client, changesOf(rows), this.#options)) {
        logger.info("this node has a new certificate from the cluster's CA");
        await reloadServer(client);
        onReload();
      }
      warnings.clear('certificate');
    } catch (error) {
      warnings.warn('certificate', `could not renew this node's certificate: ${messageOf(error)}`);
    }
  }

  async #addKeepalives(client: pg.Client, loadedAt: string): Promise<void> {
    // A reload must not come between the steps of `pgkeeper set` or `pgkeeper hba`.
    if (loadedAt === this.#keepalivesAt || this.#hasChanged) return;
    const { logger, warnings, onReload } = this.#options;
    try {
      const names = await addDefaultKeepalives(client, () => this.#directory());
      if (names.length > 0) {
        logger.info(`set ${names.join(', ')} in postgresql.conf, so that a lost host keeps no locks`);
        await reloadServer(client);
        onReload();
      }
      this.#keepalivesAt = loadedAt;
      warnings.clear('keepalives');
    } catch (error) {
      // Only the next reload can remove an obstacle in the files. A failed query is repeated in the next run.
      if (error instanceof KeepalivesNotWritten) {
        this.#keepalivesAt = loadedAt;
        warnings.warn('keepalives', error.message);
      } else logger.debug(`could not read the server's keepalives: ${messageOf(error)}`);
    }
  }

  /** Null if the tables are missing. No release has pgkeeper.hba without them. */
  async #read(client: pg.Client): Promise<StoredSettings | null> {
    this.#hasTables ||= await canReadSettings(client);
    if (this.#hasTables) return readStoredSettings(client, await this.#hba.canRead(client));
    this.#lookForTablesAt = performance.now() + retryMs;
    return null;
  }

  async #reportForeignRows(client: pg.Client, { foreignNames, hbaVersion }: StoredSettings): Promise<void> {
    const state = foreignNames.join() + (hbaVersion ?? '');
    if (state === this.#searched) return;
    this.#searched = state;
    const found = await readForeignRows(client);
    this.#options.warnings.warn(
      'foreign rows',
      found === null ? '' : `${foreignRowsText(found)}; see pgkeeper check`,
    );
  }

  async #followSettings(client: pg.Client, stored: StoredSettings): Promise<void> {
    if (stored.rows.length === 0 && stored.trial === null) return this.#options.onAccepted([]);
    const { isReplica, settings } = this.#options;
    // A delayed replica keeps its delay when it is removed, so its feedback must stay off.
    const isRemoved = stored.isDelayed && !stored.nodes.includes(settings().nodeName);
    const guarded = stored.gateGuards ? stored.rows : this.#withArchiveGuard(stored.rows);
    const safe = stored.maySyncSlots ? guarded : rowsWithoutSlotSync(guarded);
    const rows = isReplica() || isRemoved ? rowsForReplica(safe, stored.isDelayed) : safe;
    const tables = JSON.stringify([rows, stored.trial]);
    if (tables !== this.#tables) this.#hasChanged = true;
    this.#tables = tables;
    const isHandled = this.#handled === tables + stored.loadedAt && performance.now() < this.#retryAt;
    if (isHandled && !this.#isRecheckDue) return;
    this.#isRecheckDue = false;
    this.#inForceSince = isHandled && this.#retryAt === Number.POSITIVE_INFINITY ? stored.loadedAt : null;
    this.#handled = tables + stored.loadedAt;
    this.#retryAt = performance.now() + retryMs;
    if (await this.#follow(client, rows, stored)) this.#retryAt = Number.POSITIVE_INFINITY;
  }

  /** A stored read_archive counts at once, because it may come in one change with the command. */
  #withArchiveGuard(rows: readonly SetLine[]): readonly SetLine[] {
    const { settings, readsArchiveByDefault } = this.#options;
    const stored = parseBoolean(rows.find(({ name }) => name === readArchiveSetting)?.value ?? '');
    return rows.map((row) => {
      if (row.name !== 'restore_command' || row.value === null) return row;
      const mayRead = stored ?? settings().readArchive ?? readsArchiveByDefault();
      return mayRead ? row : { ...row, value: withGuard(row.value) };
    });
  }

  #directory(): DataDirectory {
    return readDataDirectory(this.#options.settings().dataDirectory ?? '');
  }

  /** Returns true if the server's files have every row. */
  async #follow(
    client: pg.Client,
    rows: readonly SetLine[],
    { trial, replayedUntil }: StoredSettings,
  ): Promise<boolean> {
    const { path, configFile } = this.#directory();
    const readLines = async () => parseSetFile(await readFileIfExists(setFileOf(configFile)));
    await this.#hide(path, configFile);
    const before = await readLines();
    const due = unappliedRows(rows, before, replayedUntil);
    const problems = await this.#apply(client, before, due).catch((error: unknown) => [messageOf(error)]);
    const warning = `the settings of pgkeeper set are not applied on this node: ${problems.join('; ')}`;
    this.#options.warnings.warn('settings', problems.length > 0 ? warning : '');
    if (trial !== null && trial.id !== this.#trial?.id) {
      const changes = { ...(problems.length > 0 ? changesOf(due) : {}), ...trial.changes };
      this.#trial = {
        id: trial.id,
        ...(await this.#try(client, changes)),
        ...(await validatePools(client, trial.changes)),
      };
    }
    const lines = problems.length > 0 ? before : await readLines();
    const report: SetReport = {
      node: this.#options.settings().nodeName,
      trial: this.#trial,
      applied: Object.fromEntries(lines.map(({ name, setAt }) => [name, setAt])),
      overridden: overridesOf(this.#directory(), lines),
      problems,
      knowsHba: true,
      keepsToken: true,
    };
    await this.#options.disk.updateFile(join(path, reportFileName), JSON.stringify(report));
    return problems.length === 0 && rows.every(({ name, setAt }) => report.applied[name] === setAt);
  }

  async #hide(path: string, configFile: string): Promise<void> {
    const [{ logger }, file] = [this.#options, setFileOf(configFile)];
    try {
      if (await hideSetFile(path, configFile))
        logger.info(`${file} now has mode 0600, because it may hold secrets`);
    } catch (error) {
      logger.warn(`other users can read ${file}; give it mode 0600: ${messageOf(error)}`);
    }
  }

  async #try(client: pg.Client, changes: Changes): Promise<Verdict> {
    const { settings, sources } = this.#options;
    const [parameters, use] = [await readParameters(client), await readServerUse(client)];
    try {
      const directory = this.#directory();
      // So no node gets the setting before it has the file.
      await keepCertificate(client, changes, this.#options);
      return await validateChanges(changes, {
        client,
        directory,
        parameters,
        use,
        settings: settings(),
        sources,
      });
    } catch (error) {
      return { problems: [`the worker could not check the change: ${messageOf(error)}`], timing: null };
    }
  }

  /** Applies all of `due` or nothing, and returns the problems. A node that was away has not checked it yet. */
  async #apply(
    client: pg.Client,
    lines: readonly SetLine[],
    due: readonly SetLine[],
  ): Promise<readonly string[]> {
    const { path, configFile } = this.#directory();
    if (due.length === 0) {
      this.#options.onAccepted(lines);
      // A tool that manages postgresql.conf may have removed the include line.
      if (lines.some(({ value }) => value !== null) && (await includeSetFile(configFile, false)))
        await this.#reload(client, `added the line that includes ${setFileOf(configFile)} again`);
      return [];
    }
    const { problems } = await this.#try(client, changesOf(due));
    if (problems.length > 0) return problems;
    const names = due.map(({ name }) => name);
    const next = [...lines.filter(({ name }) => !names.includes(name)), ...due];
    await this.#options.disk.write('data').done;
    this.#options.onAccepted(next);
    await includeSetFile(configFile, true);
    // The synchronous_standby_names in postgresql.auto.conf is the one in force, and belongs to the core.
    const overridable = names.filter((name) => name !== standbyNames);
    const autoFile = join(path, 'postgresql.auto.conf');
    const write = (all: readonly SetLine[]) => writeSetFile(path, configFile, all);
    // The new values are written without their times first. After a crash between these steps the change is
    // still due, and the server starts with the old or the new value, never with its default.
    await write(next.map((line) => (names.includes(line.name) ? { ...line, setAt: '' } : line)));
    const removed = await removeOverrides(autoFile, overridable);
    await write(next);
    const replaced = removed.length === 0 ? '' : `; removed from postgresql.auto.conf: ${removed.join(', ')}`;
    await this.#reload(client, `applied from pgkeeper set: ${names.join(', ')}${replaced}`);
    return [];
  }

  async #reload(client: pg.Client, message: string): Promise<void> {
    this.#options.logger.info(message);
    await (this.#inForceSince === null
      ? reloadServer(client)
      : reloadIfLoadedSince(client, this.#inForceSince));
    this.#options.onReload();
  }
}

function changesOf(lines: readonly SetLine[]): Changes {
  return Object.fromEntries(lines.map(({ name, value }) => [name, value]));
}

function overridesOf({ contents }: DataDirectory, lines: readonly SetLine[]): SetReport['overridden'] {
  return Object.fromEntries(
    lines.flatMap(({ name, value }) => {
      const last = contents.entries.findLast(
        (entry) =>
          entry.name === name && !(name === standbyNames && entry.path.endsWith('/postgresql.auto.conf')),
      );
      if (value === null || last === undefined || last.value === value) return [];
      return [[name, `${last.path} line ${last.line}`]];
    }),
  );
}
