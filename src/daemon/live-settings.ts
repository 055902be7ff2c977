/** The settings of a running worker, and their reload. */
import type { CoreSettings } from '../core/model/types.js';
import type { Warnings } from '../jobs/warnings.js';
import type { Logger } from '../logging.js';
import { type Heard, type LoadedSettings, type LoadRequest, loadSettings } from '../settings/load.js';
import { coreSettingsOf, type SettingName, type Settings } from '../settings/settings.js';
import { describeSource } from '../settings/sources.js';
import { KeptSettings } from './kept-settings.js';
import { shownSettings } from './shown-settings.js';

/** These keep their values from the start. */
const fixed = ['nodeName', 'ownConninfo', 'dataDirectory'] as const;

export interface LiveSettingsOptions {
  readonly request: LoadRequest;
  readonly logger: Logger;
  readonly warnings: Warnings;
  /** The server has answered, and did not at the last load. */
  readonly onServerFound: () => void;
  /** Called after each reload whose settings are accepted. */
  readonly onReload: (hasChanged: boolean) => void;
}

export class LiveSettings {
  readonly kept: KeptSettings;
  readonly #options: LiveSettingsOptions;
  #settings: Settings;
  #core: CoreSettings;
  /** The settings from the server's last answer. */
  #heard: Heard | null = null;
  #serverAsked = false;

  constructor(loaded: LoadedSettings, settings: Settings, options: LiveSettingsOptions) {
    this.#options = options;
    this.#settings = settings;
    this.#core = coreSettingsOf(settings);
    this.kept = new KeptSettings([...loaded.values.values()], settings.dataDirectory);
    this.#hear(loaded);
  }

  get settings(): Settings {
    return this.#settings;
  }

  get core(): CoreSettings {
    return this.#core;
  }

  /**
   * Settings take effect when the server reloads, as usual in PostgreSQL. A worker that started before its server
   * reads them at the first answer.
   */
  onAnswer(reloaded: boolean): void {
    if (reloaded || !this.#serverAsked) this.reload();
  }

  reload(whenDone: () => void = () => undefined): void {
    const complete: LoadRequest['complete'] = (entries) => this.kept.complete(entries);
    loadSettings({ ...this.#options.request, heard: this.#heard, complete }).then(
      (loaded) => {
        this.#take(loaded);
        whenDone();
      },
      (error: unknown) => {
        this.#options.logger.error({ error: String(error) }, 'could not reload the settings');
        whenDone();
      },
    );
  }

  #hear({ server, notes }: LoadedSettings): void {
    this.#serverAsked = server.kind === 'asked';
    if (server.kind === 'asked') this.#heard = server.heard;
    this.#options.warnings.warn('notes on the settings', ...notes);
  }

  #take(loaded: LoadedSettings): void {
    const { logger, onServerFound, onReload } = this.#options;
    const isFirst = !this.#serverAsked;
    this.#hear(loaded);
    if (isFirst && this.#serverAsked) onServerFound();
    if (loaded.settings === null) {
      const text = `settings are refused, the old ones stay: ${loaded.problems.join('; ')}`;
      logger.error({ problems: loaded.problems }, text);
      return;
    }
    const next = { ...loaded.settings, ...pick(this.#settings, fixed) };
    const needRestart = fixed.filter((key) => loaded.settings?.[key] !== this.#settings[key]);
    if (needRestart.length > 0)
      logger.warn({ needRestart }, `takes effect after a restart of the worker: ${needRestart.join(', ')}`);
    const hasChanged = JSON.stringify(next) !== JSON.stringify(this.#settings);
    this.#settings = next;
    if (hasChanged) {
      this.#core = coreSettingsOf(next, this.#core.seed);
      logger.level = next.logLevel;
      logger.info(shownSettings(next), 'settings changed');
    }
    onReload(hasChanged);
  }
}

/** Names the source of a setting that the server's files cannot override. Null if it has none. */
export function outerSourceOf({ values }: LoadedSettings, name: SettingName): string | null {
  const entry = values.get(name);
  return entry?.text && ['flag', 'environment', 'file'].includes(entry.source.kind)
    ? describeSource(entry.source)
    : null;
}

function pick<T, K extends keyof T>(from: T, keys: readonly K[]): Pick<T, K> {
  return Object.fromEntries(keys.map((key) => [key, from[key]])) as Pick<T, K>;
}
