/**
 * First-start scripts append to, edit and replace the configuration files in $PGDATA. Their changes hold, and what a
 * node needs is put back afterwards.
 */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { editFile, fileText, findBlock, withBlock, withoutBlock } from '../host/machine/marked-block.js';
import type { SettingValues } from '../host/machine/options.js';
import {
  refuseBadSettings,
  removeFromAutoConf,
  settingsInBlock,
  writeSettings,
} from '../host/machine/server-settings.js';
import { planGate } from '../host/node/gate-setting.js';
import { settingLine } from '../process/configuration-change.js';
import { parseLine, readConfigurationFile } from '../process/configuration-file.js';
import { listTablespaces } from '../process/copy/outside-paths.js';
import { removeEntry, replaceFile } from '../process/files/durable.js';
import { preloadSetting } from '../process/gate-library.js';
import { runSettingsName } from '../process/platform.js';
import { configuredSettings } from '../process/start-configuration.js';
import { testLoad } from '../settings/hba/test-load.js';
import { refuseHarmfulValues } from '../setup/init/validate.js';
import { wrongUsage } from '../terminal/exit-codes.js';
import { messageOf } from '../text/error-text.js';
import { type Programs, withInclude } from './node-files.js';

/** The node is found by these, so a script cannot change them. */
const ofNode = /^(port|listen_addresses|unix_socket_directories|pg_keeper\.(node_name|conninfo))$/;
/** `run` has defaults for these, which override postgresql.conf. */
const defaultsOfRun =
  /^(logging_collector|max_slot_wal_keep_size|archive_timeout|pg_keeper\.(log_format|http_listen))$/;
const usualFiles = ['postgresql.conf', 'postgresql.auto.conf', 'pg_hba.conf', 'pg_ident.conf'];
const temporaryName = 'pgkeeper.first-start.conf';

export class ScriptChanges {
  /** What `init` has chosen. */
  readonly settings: SettingValues;
  readonly #folder: string;
  readonly #configFile: string;
  readonly #hbaFile: string;
  readonly #workerRules: readonly string[];
  /** Files that a script creates if it has a data directory's path in its text. */
  readonly #misplaced: readonly string[];

  /** `folder` holds the new server, and is a subfolder of its data directory. */
  constructor(folder: string) {
    this.#folder = folder;
    this.#configFile = join(folder, 'postgresql.conf');
    this.#hbaFile = join(folder, 'pg_hba.conf');
    this.settings = settingsInBlock(this.#configFile) ?? {};
    this.#workerRules = findBlock(fileText(this.#hbaFile)) ?? [];
    this.#misplaced = [dirname(folder), '/var/lib/postgresql/data']
      .flatMap((place) => usualFiles.map((name) => join(place, name)))
      .filter((path) => !existsSync(path));
  }

  /** `temporary` stays in force until `adopt`, also for a server that a script starts with its own options. */
  prepare(temporary: SettingValues): void {
    // This line would override the list of a base image such as TimescaleDB's.
    const { [preloadSetting]: _, ...others } = this.settings;
    writeSettings(this.#configFile, this.#folder, others);
    const lines = Object.entries(temporary).map(([name, value]) => `${settingLine(name, value)}\n`);
    replaceFile(join(this.#folder, temporaryName), lines.join(''));
    editFile(this.#configFile, (text) => `${text}${settingLine('include_if_exists', temporaryName)}\n`);
  }

  /** Also removes those files, because the next start must find what this one found. */
  refuseMisplacedFiles(): void {
    const written = this.#misplaced.filter((path) => existsSync(path));
    for (const path of written) removeEntry(path);
    if (written[0] !== undefined)
      throw wrongUsage(`a first-start script wrote ${written.join(', ')}, which the server does not read`, [
        `Write to "$PGDATA/${basename(written[0])}" instead.`,
      ]);
  }

  /** Checks the changes, and writes the node's settings and rules again. */
  async adopt(programs: Programs): Promise<void> {
    const [folder, { binDirectory }] = [this.#folder, programs];
    this.#checkTablespaces();
    removeEntry(join(folder, temporaryName));
    const inBlock = { ...this.settings, ...settingsInBlock(this.#configFile) };
    editFile(this.#configFile, (text) =>
      withoutBlock(text, () => false)
        .split('\n')
        .filter((line) => ![temporaryName, runSettingsName].includes(parseLine(line)?.value ?? ''))
        .join('\n'),
    );
    // Values of ALTER SYSTEM would override --set for good.
    const altered = readConfigurationFile(join(folder, 'postgresql.auto.conf')).entries;
    editFile(this.#configFile, (text) =>
      [text, ...altered.map(({ name, value }) => settingLine(name, value)), ''].join('\n'),
    );
    removeFromAutoConf(folder, (name) => name !== '' && !defaultsOfRun.test(name));
    const entries = readConfigurationFile(this.#configFile).entries.filter(({ name }) => !ofNode.test(name));
    const chosen = Object.fromEntries(entries.map(({ name, value }) => [name, value]));
    const kept = Object.entries(inBlock)
      .filter(([name]) => !(name in chosen))
      .map(([name, value]) => [name, ofNode.test(name) ? (this.settings[name] ?? value) : value]);
    const gate = planGate({ dataDirectory: folder, binDirectory }, entries, {}).settings;
    writeSettings(this.#configFile, folder, { ...Object.fromEntries(kept), ...gate });
    editFile(this.#configFile, withInclude);
    editFile(this.#hbaFile, (text) =>
      withBlock(
        withoutBlock(text, () => false),
        this.#workerRules,
        'top',
      ),
    );
    await this.#refuseUnfit(chosen, programs).catch((error: unknown) => {
      throw wrongUsage(`the configuration of the new server is not usable: ${messageOf(error)}`, [
        'Correct the first-start scripts, or POSTGRES_INITDB_ARGS.',
      ]);
    });
  }

  /** The server is about to be moved, and a script may have written the value of $PGDATA into a setting. */
  correctPaths(): void {
    const folder = this.#folder;
    for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' }))
      if (name.endsWith('.conf') && statSync(join(folder, name)).isFile())
        editFile(join(folder, name), (text) => text.replaceAll(folder, () => dirname(folder)));
  }

  async #refuseUnfit(given: SettingValues, { owner, binDirectory }: Programs): Promise<void> {
    const all = { ...this.settings, ...given };
    await refuseHarmfulValues(
      { owner, binDirectory, given, next: new Map(Object.entries(all)), conninfo: '' },
      { facts: null, commandLine: new Map(), addresses: [], starts: true },
    );
    await refuseBadSettings(all, owner, binDirectory);
    const oauthValidators = configuredSettings(this.#folder)('oauth_validator_libraries') ?? '';
    const postgres = join(binDirectory, 'postgres');
    const errors = await testLoad(fileText(this.#hbaFile), postgres, this.#folder, {
      hasTls: true,
      oauthValidators,
    });
    // The trial runs in another folder, where it finds no included file.
    const mistakes = errors.filter((error) => !error.includes('could not open'));
    if (mistakes.length > 0) throw new Error(`pg_hba.conf: ${mistakes.join('; ')}`);
  }

  #checkTablespaces(): void {
    for (const place of listTablespaces(this.#folder).map((path) => realpathSync(path))) {
      const subject = `a first-start script made a tablespace in ${place}`;
      if (place.startsWith(`${realpathSync(dirname(this.#folder))}/`))
        throw wrongUsage(`${subject}, within the data directory`, [
          'Use a directory beside the data directory.',
        ]);
      if (statSync(place).dev !== statSync(this.#folder).dev || place.startsWith('/var/lib/postgresql/'))
        process.stdout.write(`WARNING: ${subject}; every node needs a lasting volume there\n`);
    }
  }
}
