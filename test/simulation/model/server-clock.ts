/** The clock of a server's machine as its SQL shows it: all ages are told by clock_timestamp(), which may jump. */
import type { World } from './world.js';

export class ServerClock {
  readonly #world: World;
  readonly #jumps: { readonly at: number; readonly ms: number }[] = [];
  /** Its speed against true time. */
  rate = 1;

  constructor(world: World) {
    this.#world = world;
  }

  jump(ms: number): void {
    this.#jumps.push({ at: this.#world.now, ms });
  }

  /** clock_timestamp() less the time that it showed at true time `since`, ms. */
  ageMs(since: number): number {
    let ms = (this.#world.now - since) * this.rate;
    for (const jump of this.#jumps) if (jump.at > since) ms += jump.ms;
    return ms;
  }
}
