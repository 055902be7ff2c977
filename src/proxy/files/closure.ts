/** Closes one pool, keeps it closed, and opens it again. `pool-closure.ts` explains the commands. */
import { classifyFailure } from '../../postgres/client/failure.js';
import { ConsoleUndo, type ConsoleUndoOptions } from '../../postgres/upkeep/console-undo.js';
import {
  closedWaitSeconds,
  closureName,
  isClosedWait,
  pauseLookups,
  restoreCommands,
  resumeLookups,
  setCommand,
} from '../../postgres/upkeep/pool-closure.js';
import { poolAuthDatabase } from '../../postgres/upkeep/pool-login.js';
import type { PoolProbe, PoolState } from './pool-probe.js';

/** The share of the free places of max_client_conn from which waiting logins are dropped sooner. */
const crowdedShare = 0.2;

export interface ClosureOptions extends Pick<ConsoleUndoOptions, 'binDirectory' | 'onFailure'> {
  readonly cause: string;
  readonly probe: PoolProbe;
  /** The registry's database. */
  readonly database: string;
}

export class Closure {
  readonly #options: ClosureOptions;
  #reopener: ConsoleUndo | null = null;
  /** Null if another worker has closed the pool. */
  #formerWait: string | null = null;
  #hasRenewed = false;
  #hasEnded = false;

  constructor(options: ClosureOptions) {
    this.#options = options;
  }

  /** Closes the pool as far as `state` shows it open. A reload of PgBouncer resets the timeout, but not the pause. */
  async enforce({ settings, areLookupsPaused }: PoolState): Promise<void> {
    const { probe } = this.#options;
    const { clients, otherClients } = await probe.loginQueue();
    if (this.#hasEnded) return;
    const waitSeconds = settings.get('query_wait_timeout') ?? '';
    if (!isClosedWait(waitSeconds)) {
      this.#formerWait = waitSeconds;
      this.#reopener?.cancel();
    }
    if (this.#reopener?.isRunning !== true)
      this.#reopener = new ConsoleUndo({
        ...this.#options,
        login: probe.login,
        name: closureName(this.#options.cause),
        commands: [resumeLookups, ...restoreCommands(this.#formerWait)],
      });
    const isCrowded = clients > crowdedShare * (Number(settings.get('max_client_conn')) - otherClients);
    if (isCrowded || !isClosedWait(waitSeconds))
      await this.#change(
        setCommand('query_wait_timeout', closedWaitSeconds[isCrowded ? 'crowded' : 'usual']),
      );
    if (!areLookupsPaused) await this.#pause();
  }

  /** The next login of each role then waits for a new session. Its first query would otherwise get a cached error. */
  async forgetErrors(): Promise<void> {
    if (!this.#hasRenewed) await this.#change('RECONNECT');
    this.#hasRenewed = true;
  }

  /**
   * Opens the pool if its lookups work. The first lookup would get PgBouncer's cached error, and so would a client at
   * that moment. So clients are looked up in the registry's database meanwhile, where the probe has just logged in.
   */
  async openIfRepaired(): Promise<boolean> {
    const { probe, database } = this.#options;
    await probe.command(setCommand('auth_dbname', database));
    try {
      await probe.command(resumeLookups);
      if ((await probe.testLookup()).kind !== 'works') {
        await this.#pause();
        return false;
      }
    } finally {
      await probe.command(setCommand('auth_dbname', poolAuthDatabase));
    }
    await this.finish();
    return true;
  }

  async open(): Promise<void> {
    await this.#options.probe.command(resumeLookups);
    await this.finish();
  }

  /** For a pool whose lookups are not paused any more. */
  async finish(): Promise<void> {
    const { probe } = this.#options;
    const { settings } = await probe.state();
    if (isClosedWait(settings.get('query_wait_timeout')))
      for (const command of restoreCommands(this.#formerWait)) await probe.command(command);
    this.#reopener?.cancel();
  }

  /** Opens the pool without waiting for that. */
  release(): void {
    this.#hasEnded = true;
    this.#reopener?.release();
  }

  /** The pause is in force at once. Only its answer waits for the lookups under way, which hang behind a frozen HAProxy. */
  async #pause(): Promise<void> {
    await this.#change(pauseLookups).catch((error: unknown) => {
      if (classifyFailure(error).kind !== 'timeout') throw error;
    });
  }

  async #change(command: string): Promise<void> {
    if (!this.#hasEnded) await this.#options.probe.command(command);
  }
}
