/**
 * Ends what holds up the promotion of the local server. PostgreSQL 19 can stay in recovery until each of its
 * processes has answered a signal (P48). A process does not answer while it waits for a client or for
 * archive_command, and that peer may have been lost with the master.
 */
import type pg from 'pg';
import type { Logger } from '../../logging.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { endWithChildren } from '../../process/terminate.js';
import type { Settings } from '../../settings/settings.js';

const timeoutMs = 3000;
/** A session is ended at the second look, because a short wait for a client is normal. */
const sessionTimeoutMs = 500;

/** A session that is `starting` and reads from its client is in authentication. */
const activitySql = `select pid, backend_type, wait_event from pg_stat_get_activity(null)
  where pg_is_in_recovery() and ((backend_type = 'startup' and wait_event = 'ProcSignalBarrier')
    or wait_event in ('ClientWrite', 'ArchiveCommand') or (state = 'starting' and wait_event = 'ClientRead'))`;

interface Activity {
  readonly pid: number;
  readonly backend_type: string;
  readonly wait_event: string;
}

export interface PromotionWatchOptions {
  readonly dataDirectory: string;
  readonly settings: () => Pick<Settings, 'keepaliveTimeMs' | 'keepaliveCount'>;
  readonly logger: Pick<Logger, 'warn'>;
}

export class PromotionWatch {
  readonly #options: PromotionWatchOptions;
  /** When each process was first seen in its present wait. */
  #waitsSince = new Map<number, number>();
  #hasWarned = false;

  constructor(options: PromotionWatchOptions) {
    this.#options = options;
  }

  reset(): void {
    this.#waitsSince.clear();
    this.#hasWarned = false;
  }

  async run(client: pg.Client): Promise<void> {
    const { dataDirectory, settings, logger } = this.#options;
    const waiting = (await queryWithTimeout(client, activitySql, [], timeoutMs)).rows as Activity[];
    if (!waiting.some(({ backend_type }) => backend_type === 'startup')) return this.reset();
    const now = performance.now();
    this.#waitsSince = new Map(waiting.map(({ pid }) => [pid, this.#waitsSince.get(pid) ?? now]));
    for (const { pid, backend_type, wait_event } of waiting) {
      // An interrupted archive_command may leave a partial file, so a slow one gets T to finish.
      const isSession = wait_event.startsWith('Client');
      const maxWaitMs = isSession ? sessionTimeoutMs : settings().keepaliveTimeMs * settings().keepaliveCount;
      if (now - (this.#waitsSince.get(pid) ?? now) < maxWaitMs) continue;
      if (backend_type === 'startup') {
        this.#warnOnce();
        continue;
      }
      const peer = isSession ? 'its client' : 'archive_command';
      logger.warn(
        `ending process ${pid} (${backend_type}): it waits for ${peer}, and holds up the end of recovery`,
      );
      endWithChildren(dataDirectory, pid);
    }
  }

  #warnOnce(): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#options.logger.warn(
      'recovery waits for a process of the local server that does not answer. The server\'s log names it: look for "to accept ProcSignalBarrier"',
    );
  }
}
