/**
 * Looks after the files that an operator or a configuration manager can remove. It writes the worker's state files again,
 * keeps the record of the lines in postgresql.conf, and brings the periodic checks forward when a file has changed.
 */

import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type pg from 'pg';
import type { Next, WithSession } from '../../jobs/scheduler.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { readConfigurationFile } from '../../process/configuration-file.js';
import type { Disk } from '../../process/disk/disk.js';
import { extendFileAsync, removeEntryAsync, replaceFileAsync } from '../../process/files/durable-async.js';
import type { LocalServer } from '../../process/own-server.js';
import { unitFolder } from '../../process/systemd/installed-units.js';
import { keeperPrefix } from '../../settings/cluster/names.js';
import { reportFileName } from '../../settings/cluster/report.js';
import { setFileOf } from '../../settings/cluster/set-file.js';
import type { WorkerSources } from '../../settings/cluster/validate.js';
import { hbaReportFileName } from '../../settings/hba/report.js';
import { lostLinesOf, readServerLines, type ServerLines } from '../../settings/lost-lines/on-server.js';
import { formatRecord, isOfNode, nextRecord, recordFileName } from '../../settings/lost-lines/record.js';
import type { Settings } from '../../settings/settings.js';
import { entriesOfEnvironment, entriesOfFile } from '../../settings/sources.js';

export const ownFilesEveryMs = 30_000;
const retryMs = 1000;

export interface OwnFilesOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly settings: () => Pick<Settings, 'keepaliveTimeMs' | 'keepaliveCount'>;
  readonly sources: WorkerSources;
  readonly server: Pick<LocalServer, 'rememberAgain'>;
  readonly disk: Disk;
  readonly logger: Pick<Logger, 'warn'>;
  readonly warnings: Warnings;
  /** `hasLostLines` has changed. */
  readonly onChange: () => void;
  /** A file that the server reads has changed or vanished, perhaps without a reload. */
  readonly onFileChange: () => void;
}

export class OwnFiles {
  readonly #options: OwnFilesOptions;
  /** The worker has these from its flags, its environment or its --config file. */
  readonly #givenNames: readonly string[];
  #hasLostLines = false;
  #hasRun = false;
  #stamps: string | null = null;
  #guardSecret: string | null = null;

  constructor(options: OwnFilesOptions) {
    this.#options = options;
    const { env, flags, configFile } = options.sources;
    const lines = configFile === null ? [] : readConfigurationFile(configFile).entries;
    const given = [...entriesOfEnvironment(env), ...flags, ...entriesOfFile(lines, 'file').entries];
    this.#givenNames = given.map(({ name }) => keeperPrefix + name);
  }

  get hasLostLines(): boolean {
    return this.#hasLostLines;
  }

  async run(withSession: WithSession): Promise<Next> {
    const found = await withSession(async (client) => ({
      lines: await readServerLines(client),
      ...(await readState(client)),
    }));
    // The first record should not wait long for a server that is starting.
    if (found === undefined) return this.#hasRun ? 'idle' : retryMs;
    this.#hasRun = true;
    // An operator may be emptying the directory for a fresh copy.
    if (await isMissing(this.#pathOf('PG_VERSION'))) return 'idle';
    for (const name of ['pgkeeper.nodes', 'pgkeeper.boot'])
      if (await isMissing(this.#pathOf(name))) this.#options.server.rememberAgain();
    await this.#restoreGuardSecret();
    if (found.isArmed) await this.#restoreGateMark(withSession);
    if (found.lines === null) return 'idle';
    await this.#record(found.lines);
    const { configFile } = found.lines.files;
    await this.#noticeChanges([configFile, setFileOf(configFile), ...found.ruleFiles]);
    return 'idle';
  }

  #pathOf(name: string): string {
    return join(this.#options.dataDirectory, name);
  }

  async #record({ running, files: shown, record: former }: ServerLines): Promise<void> {
    const { nodeName, disk, warnings, onChange } = this.#options;
    const files = {
      ...shown,
      text: shown.text ?? (await readFile(shown.configFile, 'utf8').catch(() => '')),
    };
    const record = nextRecord(former && isOfNode(former, nodeName) ? former : null, files, (name) =>
      this.#givenNames.includes(name),
    );
    await disk.updateFile(this.#pathOf(recordFileName), formatRecord(record));
    const lost = lostLinesOf({ running, files, record }, nodeName);
    const names = lost?.lines.map(({ name }) => name) ?? [];
    const text = `the server's configuration files have lost ${names.join(', ')}; pgkeeper check shows the lines to put back`;
    const ofGate =
      lost === null ? '' : "the server's next start would be without the commit gate; run pgkeeper check";
    warnings.warn('lost settings', names.length > 0 ? text : ofGate);
    if (this.#hasLostLines === (lost !== null)) return;
    this.#hasLostLines = lost !== null;
    onChange();
  }

  /** With another secret, the next worker would not find the armed guard. */
  async #restoreGuardSecret(): Promise<void> {
    const path = this.#pathOf('pgkeeper.guard');
    if (!(await isMissing(path))) this.#guardSecret = await readFile(path, 'utf8');
    else if (this.#guardSecret !== null) await this.#writeAgain(path, this.#guardSecret);
  }

  /** The module writes its mark only when it is armed. extension/src/mark.c has the format. */
  async #restoreGateMark(withSession: WithSession): Promise<void> {
    const path = this.#pathOf('pgkeeper.gate');
    if (!(await isMissing(path))) return;
    const { keepaliveTimeMs, keepaliveCount } = this.#options.settings();
    await this.#writeAgain(path, '');
    const { ino } = await stat(path, { bigint: true });
    await extendFileAsync(path, `${ino} ${Math.ceil(keepaliveTimeMs * keepaliveCount)}\n`);
    // The gate may have been disarmed meanwhile, and must not be armed at the next start then.
    if ((await withSession(readState))?.isArmed === false) await removeEntryAsync(path);
  }

  async #writeAgain(path: string, text: string): Promise<void> {
    await this.#options.disk.write('data').done;
    await replaceFileAsync(path, text);
    this.#options.logger.warn(`${path} was missing, and has been written again`);
  }

  async #noticeChanges(paths: readonly string[]): Promise<void> {
    const stampOf = (path: string) =>
      stat(path).then(
        ({ ino, size, mtimeMs }) => `${ino} ${size} ${mtimeMs}`,
        () => '',
      );
    const units = (await readdir(unitFolder).catch(() => []))
      .filter((name) => /^(pgkeeper|postgresql)/.test(name))
      .map((name) => join(unitFolder, name));
    const wanted = (await readdir(join(unitFolder, 'multi-user.target.wants')).catch(() => [])).filter(
      (name) => name.startsWith('pgkeeper'),
    );
    // The worker writes these itself, so only their loss is news.
    const written = [reportFileName, hbaReportFileName].map((name) => isMissing(this.#pathOf(name)));
    const stamps = (await Promise.all([...[...paths, ...units].map(stampOf), ...written, ...wanted])).join();
    if (stamps !== (this.#stamps ?? stamps)) this.#options.onFileChange();
    this.#stamps = stamps;
  }
}

function isMissing(path: string): Promise<boolean> {
  return stat(path).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
  );
}

interface State {
  readonly isArmed: boolean;
  readonly ruleFiles: readonly string[];
}

async function readState(client: pg.Client): Promise<State> {
  const sql = `select coalesce(current_setting('pg_keeper.gate_state', true) in ('open', 'closed'), false) as "isArmed",
    array(select setting from pg_settings where name in ('hba_file', 'ident_file')) as "ruleFiles"`;
  return (await queryRows<State>(client, sql))[0] as State;
}
