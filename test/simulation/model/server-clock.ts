/** A server's clock as SQL sees it. All ages come from clock_timestamp(), which can jump. */
import type { World } from './world.js';

export class ServerClock {
  readonly #world: World;
  readonly #jumps: { readonly at: number; readonly ms: number }[] = [];
  /** The clock's rate relative to true time. */
  rate = 1;

  constructor(world: World) {
    this.#world = world;
  }

  jump(ms: number): void {
    this.#jumps.push({ at: this.#world.now, ms });
  }

  /** How far clock_timestamp() has advanced since the true time `since`, in ms. */
  ageMs(since: number): number {
    let ms = (this.#world.now - since) * this.rate;
    for (const jump of this.#jumps) if (jump.at > since) ms += jump.ms;
    return ms;
  }
}
