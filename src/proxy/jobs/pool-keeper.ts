/** Decides when one pool is closed to new clients, and when it opens again. */
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { isEmptyingQueue } from '../../postgres/upkeep/between-logins.js';
import { isClosedWait } from '../../postgres/upkeep/pool-closure.js';
import { poolAuthDatabase } from '../../postgres/upkeep/pool-login.js';
import { Closure } from '../files/closure.js';
import { PoolProbe, type PoolState, type ProbeOptions } from '../files/pool-probe.js';

/** Only every third round makes a new login on the master, which costs far more than a lookup. */
const roundsPerLogin = 3;
/** The pools are paused and resumed at slightly different times, so one round without a working pool means little. */
const roundsUntilOpened = 2;

export interface KeeperOptions extends ProbeOptions {
  readonly logger: Pick<Logger, 'warn' | 'info'>;
  readonly warnings: Pick<Warnings, 'warn' | 'clear'>;
  readonly binDirectory: () => string | null;
  /** False while this worker's timeouts say more about itself than about the pool. */
  readonly mayClose: () => boolean;
}

/** A pool of release 0.5.0 has no database for its lookups. */
const canClose = ({ settings }: PoolState): boolean => settings.get('auth_dbname') === poolAuthDatabase;

export class PoolKeeper {
  readonly #options: KeeperOptions;
  readonly #probe: PoolProbe;
  readonly #name: string;
  #closure: Closure | null = null;
  #roundsUntilLogin = 0;
  #roundsAlone = 0;
  #wasEmptyingQueue = false;
  #hasEnded = false;

  constructor(conninfo: string, options: KeeperOptions) {
    this.#options = options;
    this.#probe = new PoolProbe(conninfo, options);
    this.#name = `the pool ${formatHostPort(conninfo)}`;
  }

  get isClosed(): boolean {
    return this.#closure !== null;
  }

  get authFile(): string | null {
    return this.#probe.authFile;
  }

  /** `others` are the consoles of the other pools. A console that does not answer is reported elsewhere. */
  async run(others: readonly string[]): Promise<void> {
    // The only pool is never closed, but it may have been closed while there were others.
    const isOnly = others.length === 0;
    if (this.#closure === null && this.#roundsUntilLogin-- > 0)
      if (isOnly || (await this.#probe.testLookup()).kind !== 'broken') return;
    this.#roundsUntilLogin = isOnly ? roundsPerLogin - 1 : 0;
    const state = await this.#probe.state().catch(() => null);
    if (state === null || state.isPaused) return;
    await this.#restoreLimits(state);
    // A worker that was killed together with its psql has left these settings.
    if (this.#closure === null && isClosedWait(state.settings.get('query_wait_timeout')))
      this.#closure = this.#closureFor('an earlier worker found it broken');
    if (this.#closure !== null) await this.#runClosed(this.#closure, state, others);
    else if (!isOnly && canClose(state) && !state.areLookupsPaused) await this.#runOpen(others);
  }

  /** Opens the pool. */
  end(): void {
    this.#hasEnded = true;
    this.#closure?.release();
    this.#probe.end();
  }

  /** A pool empties its queue for a moment only. If it still does, the process that told it so was lost with its psql. */
  async #restoreLimits({ settings }: PoolState): Promise<void> {
    const isLeft = this.#wasEmptyingQueue && isEmptyingQueue(settings);
    this.#wasEmptyingQueue = !isLeft && isEmptyingQueue(settings);
    if (!isLeft) return;
    await this.#probe.command('RELOAD');
    this.#options.logger.info(
      `reloaded ${this.#name}, because an interrupted command had left its limits lowered`,
    );
  }

  /** Each result must repeat in turn. Otherwise a failover could end between the failure here and the success there. */
  async #runOpen(others: readonly string[]): Promise<void> {
    const findCause = async (): Promise<string | null> => {
      const verdict = await this.#probe.testPath();
      if (verdict.kind === 'broken' && (await this.#worksAny(others))) return verdict.cause;
      this.#roundsUntilLogin = roundsPerLogin - 1;
      return null;
    };
    const cause = (await findCause()) && (await findCause());
    const state = cause === null ? null : await this.#probe.state().catch(() => null);
    if (cause === null || state === null || state.isPaused || state.areLookupsPaused) return;
    if (this.#hasEnded || !this.#options.mayClose()) return;
    this.#closure = this.#closureFor(cause);
    await this.#closure.enforce(state);
    this.#options.logger.warn(
      `closed ${this.#name} to new clients, because it does not reach the master and another pool does: ${cause}`,
    );
  }

  async #runClosed(closure: Closure, state: PoolState, others: readonly string[]): Promise<void> {
    if (!state.areLookupsPaused) {
      await closure.finish();
      return this.#opened('it was resumed or restarted');
    }
    await closure.enforce(state);
    const { kind } = await this.#probe.testLogin();
    if (this.#hasEnded) return;
    if (kind === 'works') await closure.forgetErrors();
    if (kind !== 'broken' && (await closure.openIfRepaired())) return this.#opened('it reaches the master');
    this.#roundsAlone = (await this.#worksAny(others)) ? 0 : this.#roundsAlone + 1;
    if (this.#roundsAlone < roundsUntilOpened) return;
    await closure.open();
    this.#opened('no other pool works');
  }

  #closureFor(cause: string): Closure {
    const { database, binDirectory, warnings } = this.#options;
    this.#roundsAlone = 0;
    return new Closure({
      probe: this.#probe,
      cause,
      database: database(),
      binDirectory: binDirectory(),
      onFailure: (why) =>
        warnings.warn(
          this.#name,
          `if this worker dies, ${this.#name} stays closed until the next one starts: ${why}`,
        ),
    });
  }

  #opened(why: string): void {
    this.#closure = null;
    this.#options.warnings.clear(this.#name);
    this.#options.logger.info(`${this.#name} takes new clients again, because ${why}`);
  }

  /** Only a pool that is open counts. So two pools that close at the same moment both open again. */
  #worksAny(others: readonly string[]): Promise<boolean> {
    const tests = others.map(async (conninfo) => {
      const probe = new PoolProbe(conninfo, this.#options);
      try {
        const { isPaused, areLookupsPaused } = await probe.state();
        if (isPaused || areLookupsPaused || (await probe.testPath()).kind !== 'works')
          throw new Error('it takes no clients');
      } finally {
        probe.end();
      }
    });
    return Promise.any(tests).then(
      () => true,
      () => false,
    );
  }
}
