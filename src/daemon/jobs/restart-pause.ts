/**
 * Pauses the pools while the master restarts in place, so that their clients only wait. A PAUSE outlives its sender.
 * So an event announces it, and every new master that finds that event unanswered resumes the pools.
 */
import type pg from 'pg';
import type { KeeperEvent } from '../../core/model/events.js';
import { failoverTimeMs } from '../../core/model/types.js';
import type { Logger } from '../../logging.js';
import { pollUntil } from '../../poll-until.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { fetchPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { PgBouncerPools } from '../../postgres/upkeep/pools.js';
import { coreSettingsOf, type Settings } from '../../settings/settings.js';
import type { Worker } from '../../worker/worker.js';

export interface RestartPauseOptions {
  readonly settings: () => Settings;
  readonly consoles: () => readonly string[];
  readonly worker: Pick<Worker, 'note' | 'view'>;
  readonly logger: Pick<Logger, 'warn'>;
}

const answerMs = 5000;
const pollMs = 20;

const unansweredSql = `select from (select code from pgkeeper.events where code in ('pools-pausing', 'pools-resumed')
  order by id desc limit 1) last where code = 'pools-pausing'`;

async function isUnanswered(client: pg.Client): Promise<boolean> {
  return (await queryWithTimeout(client, unansweredSql, [], answerMs)).rows.length > 0;
}

export class RestartPause {
  readonly #options: RestartPauseOptions;
  readonly #pools: PgBouncerPools;
  #onPaused: () => void = () => undefined;

  constructor(options: RestartPauseOptions) {
    this.#options = options;
    const { settings, consoles } = options;
    const { nodeName, ownConninfo } = settings();
    const password = (): Promise<string | null> => fetchPoolPassword(ownConninfo);
    // As in a handover, a pool that cannot be paused does not prevent the stop.
    this.#pools = new PgBouncerPools({ nodeName, consoles, password, isStopping: () => true }, (event) =>
      this.#take(event),
    );
  }

  #take(event: KeeperEvent): void {
    const { worker, logger } = this.#options;
    if (event.kind === 'pools-paused') {
      if (event.detail !== '')
        logger.warn(`some clients will get an error during the restart: ${event.detail}`);
      this.#onPaused();
    } else if (event.kind === 'pools-resumed') {
      const { ok, detail, resumed, named } = event;
      worker.note(
        ok
          ? { code: 'pools-resumed', details: { resumed, named } }
          : { code: 'pools-resume-failed', details: { detail } },
      );
    }
  }

  async during(restart: () => Promise<void>): Promise<void> {
    const { settings, consoles, worker } = this.#options;
    if (consoles().length === 0 || !(await this.#announce())) return restart();
    await new Promise<void>((resolve) => {
      this.#onPaused = resolve;
      this.#pools.pause(settings().pgbouncerTimeoutMs);
    });
    // After this time, errors are better than clients that hang.
    const timeoutMs = settings().shutdownTimeoutMs + 3 * failoverTimeMs(coreSettingsOf(settings()));
    const lastResort = setTimeout(() => this.#pools.resume(), timeoutMs);
    const { server: before, epoch } = worker.view();
    try {
      await restart();
      await pollUntil({ everyMs: pollMs, timeoutMs }, () => {
        const view = worker.view();
        return view.isPrimary
          ? view.server?.startedAt !== before?.startedAt
          : view.epoch > epoch && view.master !== view.name;
      });
    } finally {
      clearTimeout(lastResort);
      this.#pools.resume();
    }
  }

  /** False if the event cannot be stored. */
  async #announce(): Promise<boolean> {
    const { settings, worker, logger } = this.#options;
    worker.note({ code: 'pools-pausing', details: {} });
    const session = { applicationName: 'pgkeeper', connectTimeoutMs: answerMs };
    const isStored = await withClient(settings().ownConninfo, session, (client) =>
      pollUntil({ everyMs: pollMs, timeoutMs: answerMs }, () => isUnanswered(client)),
    ).catch(() => null);
    if (isStored === null)
      logger.warn('the pools are not paused for the restart, because no event can be stored');
    return isStored !== null;
  }

  /** For a worker that has become master. */
  async resumeLeftover(client: pg.Client): Promise<void> {
    if (this.#options.consoles().length > 0 && (await isUnanswered(client))) this.#pools.resume();
  }
}
