/**
 * Runs event_command for the events that pages.ts chooses. A node reports its own events. An event that every node sees is left
 * to one reporter, whom each node picks from its own view, so that no master and no agreement is needed.
 */
import { maskConninfo } from '../../core/formats/conninfo.js';
import {
  isWarning,
  type Note,
  type ReasonCode,
  type ReasonRecord,
  sentence,
} from '../../core/model/reasons.js';
import type { NodeView } from '../../core/node-view.js';
import type { HookOutcome, HookRun } from '../../process/hook.js';
import type { Settings } from '../../settings/settings.js';
import { goodNews, isPage } from './pages.js';

export interface EventHookOptions {
  readonly command: () => string;
  readonly mode: () => Settings['eventMode'];
  readonly view: () => NodeView;
  readonly run: (command: string, run: HookRun) => Promise<HookOutcome>;
  readonly warn: (message: string) => void;
  /** Called when `error` has changed. */
  readonly onChange: () => void;
  /** How long the set-up of a new cluster may still take. It never rejects. */
  readonly setupLeftMs: () => Promise<number>;
  readonly hasTwoNodes: () => boolean;
  /** It never rejects. */
  readonly wasRemovedByOperator?: () => Promise<boolean>;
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

/** A node that an operator has removed sends only these. Lost commits are news even then. */
const afterRemoval: ReadonlySet<string> = new Set<ReasonCode>(['commits-left-behind', 'test-page']);

/** A warning is a repeat until it has not occurred for this long. */
const repeatMs = 5 * 60_000;
export const maxQueuedEvents = 100;
/** A pager gets a failed call again after this time. */
export const retryMs = 30_000;
/** An alert that has waited this long says when it arose. */
const lateMs = 10_000;
/** The next call on a standby may be months away, so a failed one counts only this long. */
export const errorMs = 3_600_000;
/** Each of these is noted once, by the node that is to report it. */
const ofFindings: ReadonlySet<string> = new Set<ReasonCode>([
  'finding-lasts',
  'finding-ended',
  'cluster-whole',
]);

/** A run whose sentence is put together at each call. `at` is by the wall clock. */
interface Alert extends HookRun {
  readonly lines: readonly { readonly text: string; readonly at: number }[];
}

interface Call {
  readonly run: Alert;
  /** What this hook repeats after a failure. FindingWatch repeats the findings, because another node may page them meanwhile. */
  readonly repeated: Alert | null;
  readonly onDone: (ok: boolean) => void;
}

export class EventHook {
  readonly #options: EventHookOptions;
  /** When each warning last occurred, by the worker's monotonic clock. */
  readonly #occurredAt = new Map<string, number>();
  readonly #queue: Call[] = [];
  #running: Promise<void> | null = null;
  /** The calls that a pager has not got yet. */
  #failedRuns: readonly Call[] = [];
  #retry: NodeJS.Timeout | undefined;
  #setupEnd: NodeJS.Timeout | undefined;
  #failure: { readonly command: string; readonly error: string; readonly at: number } | null = null;

  constructor(options: EventHookOptions) {
    this.#options = options;
  }

  /** How the last call of the present command has failed. Its output is left out, because that may have a webhook's token. */
  get error(): string | undefined {
    const failure = this.#failure;
    if (failure?.command !== this.#options.command() || performance.now() - failure.at > errorMs)
      return undefined;
    return failure.error.split(': ').slice(0, 2).join(': ');
  }

  /** Call this for each decision. It returns at once. A finding's event follows its page, so it causes no call. */
  take(record: ReasonRecord): void {
    const { command, mode } = this.#options;
    const { code } = record;
    if (recoveries.has(code)) this.#occurredAt.clear();
    if (command().trim() === '' || code === 'finding-lasts' || code === 'finding-ended') return;
    const view = this.#options.view();
    if (!isPage(record, mode(), view.isPaused)) return;
    if (!ofFindings.has(record.code) && this.#isRepeat(record)) return;
    if (seenByAll.has(record.code) && !isReporter(view, subjectOf(record))) return;
    if (code === 'two-nodes') void this.#addAfterSetup(record);
    else this.#add(callOf(runOf(record, record.epoch, view)));
  }

  /** A new cluster has two nodes until the third has joined. The call waits for the end of its first hour. */
  async #addAfterSetup(record: ReasonRecord): Promise<void> {
    const { setupLeftMs, hasTwoNodes, view } = this.#options;
    const add = (): void => {
      if (hasTwoNodes()) this.#add(callOf(runOf(record, record.epoch, view())));
    };
    const leftMs = await setupLeftMs();
    clearTimeout(this.#setupEnd);
    if (leftMs > 0) this.#setupEnd = setTimeout(add, leftMs).unref();
    else add();
  }

  /** Pages the beginning or end of a finding. Resolves with false if the page is still owed. `isAlone`: it joins no earlier page. */
  page(note: Note, isAlone: boolean): Promise<boolean> {
    const { command, mode } = this.#options;
    const view = this.#options.view();
    if (command().trim() === '' || !isPage(note, mode(), view.isPaused)) return Promise.resolve(true);
    return new Promise((resolve) => {
      const onDone = (ok: boolean): void => resolve(ok || mode() !== 'pager');
      this.#add({ run: runOf(note, view.epoch, view), repeated: null, onDone }, isAlone);
    });
  }

  #add(call: Call, isAlone = false): void {
    const merged = this.#options.mode() === 'pager' && !isAlone ? merge(this.#queue.at(-1), call) : null;
    if (merged !== null) this.#queue.pop();
    this.#enqueue([merged ?? call]);
  }

  /** Calls the command now, whatever the mode. Resolves with the error, or with null. */
  async test(): Promise<string | null> {
    const view = this.#options.view();
    if (this.#options.command().trim() === '') return 'its event_command is not set';
    const isDone = await this.#call(
      runOf({ code: 'test-page', details: { node: view.name } }, view.epoch, view),
    );
    return isDone ? null : (this.#failure?.error ?? 'the call has failed');
  }

  #enqueue(calls: readonly Call[]): void {
    // The failed calls come first, so that the end of a fault does not overtake its beginning.
    this.#queue.unshift(...this.#failedRuns);
    this.#queue.push(...calls);
    this.#failedRuns = [];
    for (const { run, onDone } of this.#queue.splice(0, this.#queue.length - maxQueuedEvents)) {
      this.#options.warn(
        `event_command is too slow: ${maxQueuedEvents} events are waiting; skipping ${run.event}`,
      );
      onDone(false);
    }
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
    const failed: Call[] = [];
    for (let call = this.#queue.shift(); call !== undefined; call = this.#queue.shift()) {
      const ok = await this.#call(call.run);
      call.onDone(ok);
      if (ok) await this.#catchUp(failed.splice(0), call);
      else if (this.#options.mode() === 'pager' && call.repeated !== null) failed.push(callOf(call.repeated));
    }
    this.#failedRuns = failed;
    clearTimeout(this.#retry);
    if (this.#failedRuns.length > 0) this.#retry = setTimeout(() => this.#enqueue([]), retryMs).unref();
    this.#running = null;
  }

  /**
   * `last` has overtaken the `failed` calls. It is repeated after them, or the beginning of a fault could be the last word.
   * A call that fails again is one that the receiver rejects.
   */
  async #catchUp(failed: readonly Call[], last: Call): Promise<void> {
    let isOutOfOrder = false;
    for (const { run } of failed)
      if (await this.#call(run)) isOutOfOrder = true;
      else this.#options.warn(`event_command fails for ${run.event} but not for a later event; skipping it`);
    if (isOutOfOrder) this.#queue.unshift(last);
  }

  async #call({ lines, ...run }: Alert): Promise<boolean> {
    const [command, before] = [this.#options.command(), this.error];
    if (command.trim() === '') return true;
    if (!afterRemoval.has(run.event) && (await this.#options.wasRemovedByOperator?.())) return true;
    const environment = { ...run.environment, PGKEEPER_SENTENCE: lines.map(withDelay).join('\n') };
    const { ok, detail } = await this.#options.run(command, { ...run, environment });
    this.#failure = ok ? null : { command, error: detail, at: performance.now() };
    if (this.error !== before) this.#options.onChange();
    return ok;
  }
}

function callOf(run: Alert): Call {
  return { run, repeated: run, onDone: () => undefined };
}

function runOf(note: Note, epoch: number, view: NodeView): Alert {
  const finding = String(note.details['finding'] ?? '');
  return {
    hook: 'event',
    event: note.code,
    oldMaster: note.code === 'failed-over' ? String(note.details['former']) : null,
    newMaster: view.master,
    epoch,
    lines: [{ text: `${finding && `[${finding}] `}${textOf(note, view.name)}`, at: Date.now() }],
    environment: {
      PGKEEPER_SUBJECT: subjectOf(note) ?? view.name,
      PGKEEPER_LEVEL: isWarning(note.code) ? 'warning' : 'info',
      PGKEEPER_FINDING: finding,
    },
  };
}

/** The sentences of a node's own events are written for its log, where "this node" and "local" need no name. */
function textOf(note: Note, node: string): string {
  const { code } = note;
  const text = maskConninfo(sentence(note));
  if (seenByAll.has(code) || ofFindings.has(code) || goodNews.has(code) || code === 'test-page') return text;
  return `${node}: ${text.replace('the local PostgreSQL', 'the PostgreSQL')}`;
}

function withDelay({ text, at }: Alert['lines'][number]): string {
  if (Date.now() - at < lateMs) return text;
  return `${text} (delayed alert from ${new Date(at).toISOString().slice(0, 19).replace('T', ' ')} UTC)`;
}

/** One fault often has several findings. Those that begin or end together make one page. */
function merge(first: Call | undefined, second: Call): Call | null {
  if (first === undefined || !ofFindings.has(first.run.event) || !ofFindings.has(second.run.event))
    return null;
  const [a, b] = [first.run.environment ?? {}, second.run.environment ?? {}];
  if (a['PGKEEPER_LEVEL'] !== b['PGKEEPER_LEVEL']) return null;
  const environment = {
    ...a,
    PGKEEPER_FINDING: `${a['PGKEEPER_FINDING']} ${b['PGKEEPER_FINDING']}`.trim(),
  };
  const onDone = (ok: boolean): void => {
    first.onDone(ok);
    second.onDone(ok);
  };
  const lines = [...first.run.lines, ...second.run.lines];
  return { run: { ...first.run, environment, lines }, repeated: second.repeated ?? first.repeated, onDone };
}

/** The other voter that the event is about. */
function subjectOf({ details }: Note): string | null {
  const subject = details['voter'] ?? details['master'];
  return typeof subject === 'string' ? subject : null;
}

/** The master reports, or else the first working node by name. `subject` is left out: it cannot report its own loss. */
export function isReporter(view: NodeView, subject: string | null): boolean {
  const { name, master, workingPeers, isNonVoting } = view;
  const candidates = [name, ...workingPeers.filter((peer) => peer !== subject)].sort();
  return (
    isNonVoting !== true && name === (master !== null && candidates.includes(master) ? master : candidates[0])
  );
}
