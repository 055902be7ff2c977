/**
 * What the new master does after a major upgrade, while clients already write: the archive and the statistics. The
 * registry lists these steps, so the next master continues after a failover.
 */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import type pg from 'pg';
import { since } from '../../core/formats/postgres-versions.js';
import { withClient } from '../../postgres/client/connect.js';
import { queryRows, reloadServer } from '../../postgres/registry/cluster-settings.js';
import {
  commitLocally,
  completeStep,
  forgetUpgrade,
  recordEvent,
  recordNotice,
  storeProblem,
  type UpgradeRow,
} from '../../postgres/registry/upgrade.js';
import { parseWarnings } from '../../process/program-warnings.js';
import { type CommandResult, describeFailure, runShell } from '../../process/run-command.js';
import { serverEnvironment } from '../../process/start-configuration.js';
import type { Upgrade } from '../../process/upgrade-journal.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { runAt } from '../host/private-server.js';
import { loginsOfSuperusers } from '../host/superuser-login.js';
import { upgradeSession } from './outcome.js';

const prepareTimeoutMs = 600_000;
const retryMs = 60_000;
const maxCaptured = 2 ** 20;
/** The workers apply a changed setting within this time. */
const applyMs = 8000;

export interface FinishOptions {
  readonly upgrade: Upgrade;
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly warn: (message: string) => void;
  /** Ends the programs of a step when the worker stops. */
  readonly signal: AbortSignal;
}

export class Finish {
  readonly #options: FinishOptions;
  #analyzes = false;
  #hasTidiedWitnesses = false;
  #retryAt = 0;
  /** Of the programs that have run, and not stored yet. */
  readonly #warnings = new Set<string>();
  /** The failures of the archiver that an earlier attempt has reported. */
  #failuresSeen = 0;

  constructor(options: FinishOptions) {
    this.#options = options;
  }

  /** Call it regularly on the master. */
  async run(client: pg.Client, { id, plan, pending, problem }: UpgradeRow): Promise<void> {
    if (pending === null) return;
    await commitLocally(client);
    if (!this.#hasTidiedWitnesses) await this.#tidyWitnesses(client);
    await this.#storeWarnings(client);
    if (pending.length === 0) return forgetUpgrade(client, id);
    if (pending.includes('statistics') && !this.#analyzes) void this.#analyze();
    if (pending.includes('prepare-archive')) {
      if (problem !== null && performance.now() < this.#retryAt) return;
      const failure = await this.#prepareArchive(plan.keepArchive ?? '');
      this.#retryAt = failure === null ? 0 : performance.now() + retryMs;
      await (failure === null ? completeStep(client, id, 'prepare-archive') : this.#fail(client, failure));
    } else if (pending.includes('verify-archive')) await this.#verifyArchive(client, problem);
  }

  async #storeWarnings(client: pg.Client): Promise<void> {
    const { upgrade, nodeName, warn } = this.#options;
    for (const text of this.#warnings) {
      await recordNotice(client, upgrade.id, nodeName, 'upgrade-warning', text);
      warn(`upgrade: ${text}`);
      this.#warnings.delete(text);
    }
  }

  /** Keeps the warnings of a program that has succeeded. A failure has its own message. */
  #keepWarnings(name: string, { ok, captured }: CommandResult): void {
    if (ok) for (const text of parseWarnings(captured)) this.#warnings.add(`${name}: ${text}`);
  }

  #fail(client: pg.Client, problem: string): Promise<void> {
    this.#options.warn(`the upgrade is not finished: ${problem}`);
    return storeProblem(client, this.#options.upgrade.id, problem);
  }

  async #prepareArchive(command: string): Promise<string | null> {
    const { dataDirectory, signal } = this.#options;
    const environment = { ...serverEnvironment(dataDirectory), PGKEEPER_DATA_DIRECTORY: dataDirectory };
    const options = { timeoutMs: prepareTimeoutMs, asOwnerOf: dataDirectory, environment, signal };
    const result = await runShell(command, { ...options, maxCaptured });
    this.#keepWarnings('the command of --keep-archive', result);
    return result.ok
      ? null
      : `nothing is archived until the command of --keep-archive succeeds: ${describeFailure('it failed', result, prepareTimeoutMs)}`;
  }

  async #verifyArchive(client: pg.Client, problem: string | null): Promise<void> {
    const sql = `select archived_count > 0 or current_setting('archive_mode') = 'off'
        or current_setting('archive_command') || current_setting('archive_library') = '' as "isDone",
      failed_count::int as failures, last_failed_wal as segment from pg_stat_archiver`;
    const [archiver] = (await queryRows(client, sql)) as [
      { isDone: boolean; failures: number; segment: string },
    ];
    if (archiver.isDone) return completeStep(client, this.#options.upgrade.id, 'verify-archive');
    if (problem !== null) {
      // The next failure is reported only if the operator's change has had time to apply.
      [this.#failuresSeen, this.#retryAt] = [archiver.failures, performance.now() + applyMs];
      return;
    }
    if (performance.now() < this.#retryAt && this.#failuresSeen > 0) this.#failuresSeen = archiver.failures;
    // The archiver waits a minute after a failure, unless a reload wakes it.
    if (archiver.failures === this.#failuresSeen)
      return archiver.failures > 0 ? reloadServer(client) : undefined;
    this.#failuresSeen = archiver.failures;
    await this.#fail(
      client,
      `the master could not archive ${archiver.segment}; its server log has the reason`,
    );
  }

  async #analyze(): Promise<void> {
    const { upgrade, nodeName, ownConninfo, signal, warn } = this.#options;
    this.#analyzes = true;
    try {
      const failure = await this.#runAnalyze();
      if (signal.aborted) return;
      await withClient(ownConninfo, upgradeSession, async (client) => {
        await commitLocally(client);
        if (failure !== null) {
          const sentence = `the statistics were not rebuilt; run vacuumdb --all --analyze-in-stages as a superuser (${failure})`;
          warn(sentence);
          await recordEvent(client, upgrade.id, nodeName, {
            code: 'upgrade-statistics-failed',
            sentence,
            details: {},
          });
        }
        await completeStep(client, upgrade.id, 'statistics');
      });
    } catch (error) {
      warn(`could not rebuild the statistics: ${maskedMessageOf(error)}`);
      this.#analyzes = false;
    }
  }

  /** Returns null on success. Autovacuum leaves out partitioned tables, and so does an older vacuumdb. */
  async #runAnalyze(): Promise<string | null> {
    const { upgrade, ownConninfo, dataDirectory, signal } = this.#options;
    const { logins, databases } = await withClient(ownConninfo, upgradeSession, async (client) => ({
      logins: await loginsOfSuperusers(client, ownConninfo, dataDirectory),
      databases: await queryRows<{ name: string }>(
        client,
        'select datname as name from pg_database where datallowconn',
      ),
    }));
    const jobs = `--jobs=${Math.max(1, Math.min(4, availableParallelism() >> 1))}`;
    // From version 18 on, pg_upgrade keeps most statistics, and the first stages would replace them by worse ones.
    const stages = upgrade.toMajor >= since.upgradeKeepsStatistics ? '--analyze-only' : '--analyze-in-stages';
    const runs = [
      { program: 'vacuumdb', args: ['--all', stages, jobs], name: upgrade.database },
      ...(upgrade.toMajor >= since.vacuumdbAnalyzesPartitioned ? [] : databases).map(({ name }) => ({
        program: 'psql',
        args: ['-X', '-c', partitionedSql],
        name,
      })),
    ];
    const failures: string[] = [];
    for (const login of logins) {
      let failure: string | null = null;
      for (const { program, args, name } of runs) {
        const environment = { ...login, PGDATABASE: name, PGOPTIONS: analyzeOptions };
        const workspace = { dataDirectory, folder: '/', environment };
        const options = { signal, readsAll: true, maxCaptured };
        const result = await runAt(workspace, join(upgrade.plan.newBin, program), ['-w', ...args], options);
        this.#keepWarnings(program, result);
        failure = result.ok ? null : describeFailure(program, result, null);
        if (failure !== null) break;
      }
      if (failure === null) return null;
      failures.push(failure);
    }
    return failures.join('; ') || 'no superuser can log in';
  }

  /** A witness keeps one row for each system identifier, and that row has the conninfos. */
  async #tidyWitnesses(client: pg.Client): Promise<void> {
    const { oldIdentifier } = this.#options.upgrade;
    this.#hasTidiedWitnesses = true;
    const sql = 'delete from pgkeeper_witness.kept where system_identifier = $1 and token = $2';
    const witnesses = await queryRows<{ conninfo: string; token: string }>(
      client,
      'select conninfo, token from pgkeeper.witness_info',
    );
    for (const { conninfo, token } of witnesses)
      await withClient(conninfo, upgradeSession, (witness) =>
        queryRows(witness, sql, [oldIdentifier, token]),
      ).catch(() => undefined);
  }
}

const analyzeOptions =
  '-c synchronous_commit=local -c statement_timeout=0 -c default_transaction_read_only=off';

const partitionedSql = `set search_path = pg_catalog, pg_temp; do $$ declare t regclass; begin
  for t in select oid from pg_class where relkind = 'p' and not relispartition loop execute format('analyze %s', t); end loop;
end $$`;
