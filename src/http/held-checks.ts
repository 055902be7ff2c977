/**
 * Role checks that wait for a change. A proxy says which answer it has, and gets the next one as soon as that differs.
 * So it learns of a new master at once, and asks rarely while nothing happens.
 */
import type { NodeView } from '../core/node-view.js';

/** Further checks are answered at once. Anybody may send one, and the listener never closes a held one. */
export const maxHeldChecks = 172;
const maxWaitMs = 5000;
/** A held check hides a cut cable from HAProxy for a second. With a shorter T, that would keep sessions on a deposed master. */
const minFailoverMs = 2000;

interface HeldCheck {
  readonly hasChanged: (view: NodeView) => boolean;
  readonly waitMs: number;
  readonly release: () => void;
}

/** What a master without its lease answers depends on the clock and on its watcher, and no review follows those. */
function isMasterWithoutLease({ isPrimary, hasPermit, hasSteppedDown }: NodeView): boolean {
  return !isPrimary && (hasPermit === true || hasSteppedDown !== true);
}

export class HeldChecks {
  readonly #view: () => NodeView;
  readonly #failoverMs: () => number;
  readonly #held = new Set<HeldCheck>();
  /** Checks with the same wait share one timer. All proxies then ask together, and the worker wakes rarely. */
  readonly #timedWaits = new Set<number>();
  #leaseEnd: NodeJS.Timeout | undefined;
  #isReviewDue = false;

  constructor(view: () => NodeView, failoverMs: () => number) {
    this.#view = view;
    this.#failoverMs = failoverMs;
  }

  /** Resolves at a change, and at the latest after `ms`. Null if the check must be answered now. */
  hold(ms: number, hasChanged: HeldCheck['hasChanged']): Promise<void> | null {
    if (!(ms >= 1) || this.#held.size >= maxHeldChecks || this.#failoverMs() < minFailoverMs) return null;
    const view = this.#view();
    if (isMasterWithoutLease(view) || hasChanged(view)) return null;
    const waitMs = Math.min(Math.floor(ms), maxWaitMs);
    if (!this.#timedWaits.has(waitMs)) {
      this.#timedWaits.add(waitMs);
      setTimeout(() => {
        this.#timedWaits.delete(waitMs);
        this.#release((check) => check.waitMs === waitMs);
      }, waitMs).unref();
    }
    this.#watchLease(view);
    return new Promise((release) => this.#held.add({ hasChanged, waitMs, release }));
  }

  /** Call it whenever the view may have changed. The calls of one turn of the event loop share one review. */
  review(): void {
    if (this.#held.size === 0 || this.#isReviewDue) return;
    this.#isReviewDue = true;
    setImmediate(() => {
      this.#isReviewDue = false;
      const view = this.#view();
      this.#release((check) => isMasterWithoutLease(view) || check.hasChanged(view));
      this.#watchLease(view);
    });
  }

  /** A lease ends by the clock. */
  #watchLease({ isPrimary, leaseLeftMs }: NodeView): void {
    clearTimeout(this.#leaseEnd);
    if (isPrimary) this.#leaseEnd = setTimeout(() => this.review(), Math.min(leaseLeftMs, maxWaitMs)).unref();
  }

  #release(isDue: (check: HeldCheck) => boolean): void {
    for (const check of this.#held) if (isDue(check) && this.#held.delete(check)) check.release();
  }
}
