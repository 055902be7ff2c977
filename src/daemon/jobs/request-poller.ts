/** Decides when the worker asks its server for requests of `pgkeeper restart`: seldom, unless one was seen. */
import type pg from 'pg';
import { untilTickMs } from '../../process/tick.js';

const idleMs = 3000;
/** The command probes every worker first. The interval is short for `busyForMs` after that. */
const busyMs = 500;
const busyForMs = 60_000;

export interface RequestPollerOptions {
  /** False during an election, and while the server is down. */
  readonly mayRun: () => boolean;
  /** Waits until the session is free. Never rejects. */
  readonly withSession: (work: (client: pg.Client) => Promise<void>) => Promise<void>;
  /** Resolves with true if there is a request. */
  readonly poll: (client: pg.Client) => Promise<boolean>;
}

export class RequestPoller {
  readonly #options: RequestPollerOptions;
  #timer: NodeJS.Timeout | null = null;
  #busyUntil = 0;

  constructor(options: RequestPollerOptions) {
    this.#options = options;
  }

  start(): void {
    this.#schedule(busyMs);
  }

  stop(): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
  }

  #schedule(everyMs: number): void {
    this.#timer = setTimeout(() => void this.#tick(), untilTickMs(everyMs));
  }

  async #tick(): Promise<void> {
    const { mayRun, withSession } = this.#options;
    const running = mayRun() ? withSession((client) => this.#poll(client)) : null;
    await running;
    if (this.#timer === null) return;
    this.#schedule(running === null || performance.now() < this.#busyUntil ? busyMs : idleMs);
  }

  async #poll(client: pg.Client): Promise<void> {
    if (await this.#options.poll(client)) this.#busyUntil = performance.now() + busyForMs;
  }
}
