/** The commit gate in a modelled server. This is the model of extension/src. */
import type { GateState } from '../../../src/core/model/types.js';
import { namesOf } from './configuration.js';
import type { Random } from './random.js';
import type { Server } from './server.js';
import { releaseUnheld } from './sync-replication.js';

export class GateModel {
  readonly #server: Server;
  /** The delays of orders have a stream of their own, so a run without the module draws the same numbers. */
  readonly random: Random;
  /** Changes whenever the server starts. */
  run = '';
  /** Fault: no order reaches the gate. */
  losesOrders = false;
  /** Counts the commits that got an error, or lost their connection, because the gate stayed closed. */
  failedCommits = 0;
  /** The longest wait of a commit; 0 = not armed. It is durable, as the mark in the data directory is. */
  #waitMs = 0;
  #until = Number.NEGATIVE_INFINITY;
  readonly #waiting = new Set<(isOpen: boolean) => void>();

  constructor(server: Server, random: Random) {
    this.#server = server;
    this.random = random;
  }

  /** The gate's clock. It drifts with the machine's other clocks, but it also runs during a suspension. */
  get nowMs(): number {
    return this.#server.world.now * this.#server.clock.rate;
  }

  get state(): GateState {
    if (this.#waitMs === 0) return 'unarmed';
    return this.nowMs < this.#until ? 'open' : 'closed';
  }

  /** The gate makes commits wait by the postmaster's synchronous_standby_names, however late the checkpointer is. */
  get needsStandbys(): boolean {
    return this.#waitMs > 0 && namesOf(this.#server.postmasterConfiguration) !== '';
  }

  /** An armed server starts closed. */
  start(): void {
    this.run = String(this.#server.incarnation);
    this.#until = Number.NEGATIVE_INFINITY;
    this.#waiting.clear();
  }

  /** A copy or a rewind brings the mark of another server, which does not count. */
  loseMark(): void {
    this.#waitMs = 0;
  }

  /** `until` is a time of the gate's clock. */
  takeOrder(run: string, waitMs: number, until: number): void {
    if (run !== this.run) return;
    const before = this.state;
    this.#waitMs = waitMs;
    this.#until = until;
    if (waitMs === 0) releaseUnheld(this.#server);
    if (this.state !== before) this.#server.say(`the gate is ${this.state}`);
    if (this.state !== 'closed') for (const end of [...this.#waiting]) end(true);
  }

  /** Waits until the gate is open, or for as long as the last order allows. */
  wait(then: (isOpen: boolean) => void): void {
    if (this.state !== 'closed') return then(true);
    const end = (isOpen: boolean) => {
      if (!this.#waiting.delete(end)) return;
      if (!isOpen) {
        this.failedCommits += 1;
        this.#server.say('a commit fails, because the gate is closed');
      }
      then(isOpen);
    };
    this.#waiting.add(end);
    this.#server.after(this.#waitMs / this.#server.clock.rate, () => end(false));
  }
}

/** One check of the gate. A server without the module passes at once. */
export function passGate({ gate }: Server, then: (isOpen: boolean) => void): void {
  if (gate === null) then(true);
  else gate.wait(then);
}
