/** One PgBouncer that all workers share. It runs outside every host, and stays paused until it is resumed. */
import type { Emit, Pools } from '../../../src/ports.js';
import type { Host } from './host.js';

export interface Pool {
  paused: boolean;
}

/** Commands run one at a time. A command that was sent takes effect even if the worker dies. */
export class PoolsModel implements Pools {
  readonly #host: Host;
  readonly #emit: Emit;
  #busyUntil = 0;

  constructor(host: Host, emit: Emit) {
    this.#host = host;
    this.#emit = emit;
  }

  /** No transaction starts once PAUSE has arrived. PAUSE returns when the open transactions have ended. */
  pause(timeoutMs: number): void {
    const { random } = this.#host.world;
    // Sometimes a transaction stays open. PAUSE then times out, and the pool is resumed.
    const tooLong = random.chance(0.1);
    let wasAlreadyPaused = false;
    this.#enqueue(random.tail(2, 200), (pool) => {
      wasAlreadyPaused = pool.paused;
      pool.paused = true;
    });
    this.#enqueue(tooLong ? timeoutMs : random.tail(2, timeoutMs), (pool) => {
      const ok = !tooLong && !wasAlreadyPaused;
      if (!wasAlreadyPaused && tooLong) pool.paused = false;
      this.#emit({ kind: 'pools-paused', ok, detail: ok ? '' : 'PAUSE did not complete' });
    });
  }

  /** Sometimes PgBouncer is unreachable for a while. */
  resume(): void {
    const { random } = this.#host.world;
    const late = random.chance(0.05);
    this.#enqueue(late ? random.between(1000, 9000) : random.tail(2, 200), (pool) => {
      const resumed = Number(pool.paused);
      pool.paused = false;
      this.#emit({ kind: 'pools-resumed', ok: true, detail: '', resumed, named: 1 });
    });
  }

  #enqueue(ms: number, action: (pool: Pool) => void): void {
    const { server, world } = this.#host;
    this.#busyUntil = Math.max(world.now, this.#busyUntil) + ms;
    world.at(this.#busyUntil, () => action(server.around.pool));
  }
}
