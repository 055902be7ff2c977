/** With keep_warm, a standby that may become master reads regularly what the master has in its buffers. */
import { priorityOf } from '../../core/model/plan.js';
import type { Registry } from '../../core/model/types.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Situation } from '../../jobs/situation.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { warmCache } from '../../postgres/upkeep/warm-cache.js';
import type { Settings } from '../../settings/settings.js';
import { formatBytes } from '../../text/bytes.js';
import { maskedMessageOf } from '../../text/error-text.js';

const roundTimeoutMs = 300_000;
const shortestRestMs = 30_000;
/** The rest lasts this many times as long as the round, which bounds the load on both servers. */
const restFactor = 10;
const subject = 'keep_warm';

export interface KeepWarmOptions {
  readonly settings: () => Pick<Settings, 'keepWarm' | 'nodeName' | 'ownConninfo' | 'priority'>;
  readonly situation: () => Situation;
  readonly registry: () => Registry | null;
  readonly masterConninfo: () => string | null;
  readonly warnings: Warnings;
  readonly logger: Pick<Logger, 'info'>;
}

export class KeepWarm {
  readonly #options: KeepWarmOptions;
  #round: AbortController | null = null;
  /** The master of the last complete round. Only the first round for each master is logged. */
  #warmFor: string | null = null;

  constructor(options: KeepWarmOptions) {
    this.#options = options;
  }

  /** A standby in maintenance and a replica have other states. */
  isWanted(): boolean {
    const { settings, situation, registry } = this.#options;
    const { keepWarm, nodeName, priority } = settings();
    const { state, isCalm } = situation();
    return (
      keepWarm &&
      isCalm &&
      state.name === 'standby:connected' &&
      priorityOf(registry(), nodeName, priority) > 0
    );
  }

  async run(): Promise<Next> {
    const { settings, registry, masterConninfo, warnings, logger } = this.#options;
    const master = masterConninfo();
    const name = registry()?.master ?? null;
    if (master === null) return 'idle';
    const started = performance.now();
    const round = new AbortController();
    this.#round = round;
    const timer = setTimeout(() => round.abort(), roundTimeoutMs);
    try {
      const bytes = await warmCache({
        master,
        standby: settings().ownConninfo,
        readers: 1,
        timeoutMs: roundTimeoutMs,
        signal: round.signal,
        mustWait: () => false,
      });
      if (warnings.clear(subject) || this.#warmFor !== name)
        logger.info(`keep_warm: this standby has read ${formatBytes(bytes)} that ${name} has in memory`);
      this.#warmFor = name;
    } catch (error) {
      if (!round.signal.aborted)
        warnings.warn(subject, `keep_warm: this standby may be cold: ${maskedMessageOf(error)}`);
    } finally {
      clearTimeout(timer);
    }
    return Math.max(shortestRestMs, restFactor * (performance.now() - started));
  }

  /** Ends a round that is no longer wanted, above all before an election. */
  review(): void {
    if (!this.isWanted()) this.stop();
  }

  stop(): void {
    this.#round?.abort();
  }
}
