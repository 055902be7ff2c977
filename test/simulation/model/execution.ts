/** The processes of a server: timers, messages and hangs. A restart discards everything that was pending. */
import { ServerClock } from './server-clock.js';
import type { World } from './world.js';

export abstract class Execution {
  readonly name: string;
  readonly world: World;
  readonly clock: ServerClock;
  /** Changes whenever the server starts or goes down. */
  incarnation = 0;
  frozen = false;
  /** When the server last resumed after a hang. */
  thawedAt = Number.NEGATIVE_INFINITY;
  #backlog: { readonly isTimer: boolean; readonly action: () => void }[] = [];

  constructor(name: string, world: World) {
    this.name = name;
    this.world = world;
    this.clock = new ServerClock(world);
  }

  say(what: string): void {
    this.world.say(`${this.name} pg`, what);
  }

  /** Discards all pending work, because every process is gone. */
  protected forget(): void {
    this.incarnation += 1;
    this.frozen = false;
    this.#backlog = [];
  }

  /** Schedules an action of this incarnation. A hung server runs it when it resumes. */
  at(when: number, action: () => void): void {
    const { incarnation } = this;
    const run = () => {
      if (this.incarnation !== incarnation) return;
      if (this.frozen) this.#backlog.push({ isTimer: true, action: run });
      else action();
    };
    this.world.at(when, run);
  }

  after(ms: number, action: () => void): void {
    this.at(this.world.now + ms, action);
  }

  /** Delivers a message to one of this server's processes. */
  receiveMessage(action: () => void): void {
    if (this.frozen) {
      const { incarnation } = this;
      const run = () => {
        if (this.incarnation === incarnation) action();
      };
      this.#backlog.push({ isTimer: false, action: run });
    } else action();
  }

  freeze(): void {
    if (this.frozen) return;
    this.frozen = true;
    this.say('hangs');
  }

  thaw(): void {
    if (!this.frozen) return;
    this.frozen = false;
    this.thawedAt = this.world.now;
    this.say('resumes');
    const backlog = this.#backlog;
    this.#backlog = [];
    // Messages stay in order. Whether timers or sockets are served first is random.
    const timersFirst = this.world.random.chance(0.5);
    for (const { isTimer, action } of backlog)
      this.world.after(isTimer === timersFirst ? 0.01 : 0.02, action);
  }
}
