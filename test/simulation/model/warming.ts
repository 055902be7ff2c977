/** The warming of a switchover's target. It changes nothing in the cluster, and only takes time. */
import type { Emit, Warming } from '../../../src/ports.js';
import type { Host } from './host.js';

export class WarmingModel implements Warming {
  readonly #host: Host;
  readonly #emit: Emit;

  constructor(host: Host, emit: Emit) {
    this.#host = host;
    this.#emit = emit;
  }

  /** Sometimes the report comes long after the deadline, when the switchover has gone on or another has begun. */
  warm(request: number, _target: string, timeoutMs: number): void {
    const { world } = this.#host;
    const { random } = world;
    const ms = random.chance(0.1) ? random.between(timeoutMs, 5 * timeoutMs) : random.tail(20, timeoutMs);
    const ok = random.chance(0.8);
    world.at(world.now + ms, () => this.#emit({ kind: 'target-warmed', request, ok, detail: '' }));
  }
}
