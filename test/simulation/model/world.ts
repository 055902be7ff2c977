/**
 * Virtual time: a queue of events, in ms of true time. Every host has its own clock on top (host-clock.ts).
 */
import type { Random } from './random.js';

/**
 * The number of children of a heap node. A flat heap takes fewer steps, and siblings are adjacent in memory.
 */
const arity = 4;
/**
 * The limit that detects a busy loop. Seven nodes in failing elections cause some ten thousand events a
 * second.
 */
const maxEventsPerSecond = 200_000;

export class World {
  now = 0;
  readonly random: Random;
  /** The lines of the transcript, or null if the run is not recorded. */
  readonly transcript: string[] | null;
  /** The number of events processed so far. */
  count = 0;
  /** The time and the event count at the start of the current second. */
  #second = { at: 0, count: 0 };
  /** Stops the run, because a violation was found and the rest is not needed. */
  halted = false;
  #times = new Float64Array(1024);
  #orders = new Float64Array(1024);
  readonly #actions: (() => void)[] = [];
  #order = 0;

  constructor(random: Random, recording: boolean) {
    this.random = random;
    this.transcript = recording ? [] : null;
  }

  /** Schedules an action. Nothing is ever cancelled: each action checks whether it still applies. */
  at(at: number, action: () => void): void {
    let i = this.#actions.length;
    if (i === this.#times.length) this.#grow();
    this.#actions.push(action);
    const times = this.#times;
    const when = Math.max(at, this.now);
    // Sift up past later events only, so that events with the same time stay in order.
    while (i > 0) {
      const parent = ((i - 1) / arity) | 0;
      if ((times[parent] as number) <= when) break;
      this.#move(parent, i);
      i = parent;
    }
    times[i] = when;
    this.#orders[i] = this.#order++;
    this.#actions[i] = action;
  }

  #move(from: number, to: number): void {
    this.#times[to] = this.#times[from] as number;
    this.#orders[to] = this.#orders[from] as number;
    this.#actions[to] = this.#actions[from] as () => void;
  }

  #grow(): void {
    const times = new Float64Array(2 * this.#times.length);
    const orders = new Float64Array(2 * this.#times.length);
    times.set(this.#times);
    orders.set(this.#orders);
    this.#times = times;
    this.#orders = orders;
  }

  after(ms: number, action: () => void): void {
    this.at(this.now + ms, action);
  }

  /** Removes the earliest event from the heap, and sifts the last one down from the top. */
  #take(): () => void {
    const actions = this.#actions;
    const times = this.#times;
    const orders = this.#orders;
    const top = actions[0] as () => void;
    const last = actions.pop() as () => void;
    const { length } = actions;
    if (length === 0) return top;
    const when = times[length] as number;
    const order = orders[length] as number;
    let i = 0;
    for (;;) {
      const first = arity * i + 1;
      if (first >= length) break;
      let min = first;
      let minAt = times[first] as number;
      const end = Math.min(first + arity, length);
      for (let child = first + 1; child < end; child++) {
        const at = times[child] as number;
        if (at < minAt || (at === minAt && (orders[child] as number) < (orders[min] as number))) {
          min = child;
          minAt = at;
        }
      }
      if (when < minAt || (when === minAt && order < (orders[min] as number))) break;
      this.#move(min, i);
      i = min;
    }
    times[i] = when;
    orders[i] = order;
    actions[i] = last;
    return top;
  }

  runUntil(until: number): void {
    for (;;) {
      if (this.#actions.length === 0 || this.halted) break;
      const at = this.#times[0] as number;
      if (at > until) break;
      this.now = at;
      this.count += 1;
      if (at > this.#second.at + 1000) this.#second = { at, count: this.count };
      else if (this.count > this.#second.count + maxEventsPerSecond)
        throw new Error(`more than ${maxEventsPerSecond} events in a second: a busy loop`);
      this.#take()();
    }
    this.now = until;
  }

  say(who: string, what: string): void {
    this.transcript?.push(`${(this.now / 1000).toFixed(3).padStart(10)}  ${who.padEnd(8)} ${what}`);
  }
}
