/**
 * The clock of one machine. It drifts, its wall time can jump, and a suspension can stop its monotonic time.
 */
import type { Clock } from '../../../src/ports.js';
import type { World } from './world.js';

export class HostClock implements Clock {
  readonly #world: World;
  /** Runs a due callback in the worker's event loop. */
  readonly #run: (action: () => void) => void;
  /** monotonic = base + rate * true time; wall = monotonic + offset. */
  rate = 1;
  #base: number;
  #wallOffset = 1.7e12;
  #wake: { readonly at: number; readonly callback: () => void } | null = null;
  #scheduledAt = Number.POSITIVE_INFINITY;
  readonly #due = () => this.#check();
  readonly #cancel = () => {
    this.#wake = null;
  };

  constructor(world: World, run: (action: () => void) => void) {
    this.#world = world;
    this.#run = run;
    this.#base = world.random.between(0, 1e6);
  }

  monotonicMs(): number {
    return this.#base + this.#world.now * this.rate;
  }

  wallMs(): number {
    return this.#wallOffset + this.monotonicMs();
  }

  /** The true time at which this clock will show `monotonicMs`, unless the machine is suspended before. */
  trueTimeOf(monotonicMs: number): number {
    return (monotonicMs - this.#base) / this.rate;
  }

  jumpWall(ms: number): void {
    this.#wallOffset += ms;
  }

  /** Accounts for a suspension, during which monotonic time stood still and wall time advanced. */
  loseMonotonic(ms: number): void {
    this.#base -= ms * this.rate;
    this.#wallOffset += ms * this.rate;
  }

  wakeAt(atMs: number, callback: () => void): () => void {
    const jittered = (atMs - this.#base) / this.rate + this.#world.random.unit();
    // Nearly every event resets the timer. A check that is due within the next millisecond is reused.
    const isNear = this.#scheduledAt > jittered && this.#scheduledAt < jittered + 1;
    const at = isNear ? this.#scheduledAt : jittered;
    this.#wake = { at, callback };
    this.#schedule(at);
    // A worker has only one timer, so it always cancels the last one that it set.
    return this.#cancel;
  }

  /** Drops the timer of a process that has ended. */
  forget(): void {
    this.#wake = null;
    this.#scheduledAt = Number.POSITIVE_INFINITY;
  }

  /** The process resumes after SIGSTOP. A timer that became due in the meantime fires soon. */
  resume(): void {
    if (this.#wake === null) return;
    this.#scheduledAt = Number.POSITIVE_INFINITY;
    this.#schedule(this.#world.now + (this.#world.random.chance(0.5) ? 0 : 0.02));
  }

  /** Keeps one check pending at a time, because nearly every event resets the timer. */
  #schedule(at: number): void {
    if (this.#scheduledAt <= at) return;
    this.#scheduledAt = at;
    this.#world.at(at, this.#due);
  }

  /** Fires the timer if it is due. A check that an earlier one has superseded does nothing. */
  #check(): void {
    const { now } = this.#world;
    if (this.#scheduledAt > now) return;
    this.#scheduledAt = Number.POSITIVE_INFINITY;
    const wake = this.#wake;
    if (wake === null) return;
    if (wake.at > now) return this.#schedule(wake.at);
    if (this.monotonicMs() < (wake.at - 1) * this.rate + this.#base) return this.#schedule(wake.at);
    this.#wake = null;
    this.#run(wake.callback);
  }
}
