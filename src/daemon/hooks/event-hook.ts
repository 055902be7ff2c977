/**
 * Runs event_command for each warning. A node reports its own events. An event that every node sees is left
 * to one reporter, whom each node picks from its own view, so that no master and no agreement is needed.
 */
import { maskConninfo } from '../../core/formats/conninfo.js';
import { isWarning, type ReasonCode, type ReasonRecord, sentence } from '../../core/model/reasons.js';
import type { NodeView } from '../../core/node-view.js';
import type { HookOutcome, HookRun } from '../../process/hook.js';

export interface EventHookOptions {
  readonly command: () => string;
  readonly view: () => NodeView;
  readonly run: (command: string, run: HookRun) => Promise<HookOutcome>;
  readonly warn: (message: string) => void;
}

/** Events about another voter or the whole cluster. */
const seenByAll: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'node-lost',
  'cannot-connect',
  'foreign-server',
  'witness-changed',
  'master-suspected',
  'master-crashed',
  'master-without-lease',
  'two-nodes',
  'cluster-paused',
]);

/** After one of these, a warning is a new event and not a repeat. */
const recoveries: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'node-back',
  'master-back',
  'master-lease-back',
  'server-back',
  'standby-connected',
  'replica-follows',
  'rejoined',
  'back-to-sync',
  'cluster-resumed',
  'lease-kept',
]);

/** A warning is a repeat until it has not occurred for this long. */
const repeatMs = 5 * 60_000;
export const maxQueuedEvents = 100;

export class EventHook {
  readonly #options: EventHookOptions;
  /** When each warning last occurred, by the worker's monotonic clock. */
  readonly #occurredAt = new Map<string, number>();
  readonly #queue: HookRun[] = [];
  #running: Promise<void> | null = null;

  constructor(options: EventHookOptions) {
    this.#options = options;
  }

  /** Call this for each decision. It returns at once. */
  take(record: ReasonRecord): void {
    if (recoveries.has(record.code)) this.#occurredAt.clear();
    if (!isWarning(record.code) || this.#options.command().trim() === '' || this.#isRepeat(record)) return;
    const view = this.#options.view();
    const isReporter = view.isNonVoting !== true && reporterOf(view, subjectOf(record)) === view.name;
    if (seenByAll.has(record.code) && !isReporter) return;
    this.#queue.push({
      hook: 'event',
      event: record.code,
      oldMaster: null,
      newMaster: view.master,
      epoch: record.epoch,
      environment: {
        PGKEEPER_SENTENCE: maskConninfo(sentence(record)),
        PGKEEPER_SUBJECT: subjectOf(record) ?? view.name,
      },
    });
    if (this.#queue.length > maxQueuedEvents)
      this.#options.warn(
        `event_command is too slow: ${maxQueuedEvents} events are waiting; skipping ${this.#queue.shift()?.event}`,
      );
    this.#running ??= this.#runQueue();
  }

  /** Resolves when the queue is empty. */
  idle(): Promise<void> {
    return this.#running ?? Promise.resolve();
  }

  #isRepeat(record: ReasonRecord): boolean {
    const { code, epoch, at, again, details } = record;
    for (const [key, lastAt] of this.#occurredAt) if (at - lastAt >= repeatMs) this.#occurredAt.delete(key);
    const key = JSON.stringify([
      code,
      epoch,
      subjectOf(record),
      details['request'],
      details['hook'],
      details['stays'],
    ]);
    const isRepeat = again || this.#occurredAt.has(key);
    this.#occurredAt.set(key, at);
    return isRepeat;
  }

  async #runQueue(): Promise<void> {
    // Starting a process takes milliseconds, so let the worker finish its turn first.
    await Promise.resolve();
    for (let run = this.#queue.shift(); run !== undefined; run = this.#queue.shift()) {
      const command = this.#options.command();
      if (command.trim() !== '') await this.#options.run(command, run);
    }
    this.#running = null;
  }
}

/** The other voter that the event is about. */
function subjectOf({ details }: ReasonRecord): string | null {
  const subject = details['voter'] ?? details['master'];
  return typeof subject === 'string' ? subject : null;
}

/** The master, or else the first working node by name. A node cannot report its own loss. */
function reporterOf({ name, master, workingPeers }: NodeView, subject: string | null): string {
  const candidates = [name, ...workingPeers.filter((peer) => peer !== subject)].sort();
  return master !== null && candidates.includes(master) ? master : (candidates[0] ?? name);
}
