/**
 * Runs the worker's periodic jobs on one timer. Runs of one job never overlap, so a hung disk occupies one thread
 * for each job at most. No job waits for another, except briefly for the shared session.
 */
import type pg from 'pg';
import type { Logger } from '../logging.js';
import { earlyMs, untilTickMs } from '../process/tick.js';
import { maskedMessageOf } from '../text/error-text.js';
import { SharedSession } from './shared-session.js';
import { Warnings } from './warnings.js';

const connectMs = 3000;
/** The time between two jobs of a starved worker. */
const starvedPauseMs = 5000;

/**
 * When a job runs next: at the next tick of `everyMs` or of `busyMs`, after that many milliseconds, or when it is
 * resumed.
 */
export type Next = 'idle' | 'busy' | number | 'asleep';

/**
 * Runs `work` in the shared session on the local server. Resolves with undefined if that fails, or if `mayRun` is
 * false after the wait for the session or after connecting, because an election may have begun meanwhile. The
 * default is the job's `when`.
 */
export type WithSession = <T>(
  work: (client: pg.Client, isSpare: boolean) => Promise<T>,
  mayRun?: () => boolean,
) => Promise<T | undefined>;

export interface Job<Name extends string = string> {
  readonly name: Name;
  /** Ticks are multiples of a period on the monotonic clock, so jobs share their wake-ups. */
  readonly everyMs: number | (() => number);
  /**
   * Replaces `everyMs` while no server has changed since the last run began (core/links/rest.ts). So a job that only reads
   * the servers' tables, their settings or pgkeeper's sessions misses nothing.
   */
  readonly stillMs?: number;
  readonly busyMs?: number;
  /** How long `busyMs` applies after a run has returned 'busy'. Default: for one run. */
  readonly busyForMs?: number;
  /** The first run. Default: 'idle'. */
  readonly first?: Next;
  /** Tests cannot shorten the period, and a starved worker keeps it. */
  readonly isFixed?: true;
  /** A command waits for it, so a starved worker runs it in every turn. */
  readonly servesCommands?: true;
  /** While this is false, each run is left out. */
  readonly when?: () => boolean;
  /** No result means 'idle'. */
  readonly run: (withSession: WithSession) => Promise<Next | undefined> | Promise<void> | Next;
  /** Ends the job's sessions. It is called again after a run that outlasts the stop, which may have opened one. */
  readonly stop?: () => void;
}

export interface SchedulerOptions {
  readonly ownConninfo: string;
  readonly logger: Pick<Logger, 'warn' | 'debug'>;
  /** The worker needs its CPU time for the lease. Jobs without a fixed period then take turns. */
  readonly isStarved?: () => boolean;
  /** Shorter values of `everyMs` for test clusters, such as `slots=2000,requests=1000`. */
  readonly testPeriods?: string | undefined;
}

interface Entry {
  readonly job: Job;
  readonly maxMs: number;
  next: Next;
  startedAt: number;
  /** The end of the last run, from which `next` counts. */
  since: number;
  busyUntil: number;
  wakeAt: number;
  isRunning: boolean;
  /** It was resumed during this run, and must not fall asleep. */
  isResumed: boolean;
}

export class Scheduler<Name extends string = string> {
  readonly warnings: Warnings;
  readonly #options: SchedulerOptions;
  readonly #session = new SharedSession('pgkeeper upkeep');
  #entries: readonly Entry[] = [];
  #timer: NodeJS.Timeout | undefined;
  #timerAt = Infinity;
  #pausedUntil = 0;
  #hasStopped = false;
  #changedAt = Infinity;

  constructor(options: SchedulerOptions) {
    this.#options = options;
    this.warnings = new Warnings((text) => this.#hasStopped || options.logger.warn(text));
  }

  /** Jobs that are due together begin in this order. */
  start(jobs: readonly Job[]): void {
    const since = performance.now();
    this.#entries = jobs.map((job) => {
      const maxMs = job.isFixed === true ? Infinity : this.periodOf(job.name, Infinity);
      const next = job.first ?? 'idle';
      return {
        job,
        maxMs,
        next,
        startedAt: -Infinity,
        since,
        busyUntil: 0,
        wakeAt: Infinity,
        isRunning: false,
        isResumed: false,
      };
    });
    this.#setTimer();
  }

  /** `usualMs`, unless a test cluster has shortened the period of that name. */
  periodOf(name: string, usualMs: number): number {
    const shortMs = Number(new URLSearchParams(this.#options.testPeriods?.replaceAll(',', '&')).get(name));
    return shortMs > 0 ? Math.min(shortMs, usualMs) : usualMs;
  }

  /** Adds a run after `inMs`, in place of one that an earlier call has added. A job that sleeps stays asleep. */
  wake(name: Name, inMs: number): void {
    const entry = this.#entries.find(({ job }) => job.name === name);
    if (entry === undefined || entry.next === 'asleep') return;
    entry.wakeAt = performance.now() + inMs;
    this.#setTimer();
  }

  /** Runs a job that sleeps, or whose present run ends with 'asleep'. */
  resume(name: Name): void {
    const entry = this.#entries.find(({ job }) => job.name === name);
    if (entry === undefined) return;
    entry.isResumed = entry.isRunning;
    if (entry.next === 'asleep') entry.next = 0;
    this.#setTimer();
  }

  /**
   * The jobs that were put off run at once for a change. Infinity = the worker does not rest, so anything may change at any
   * time. They must not all start in a failover, and so wait for their next tick then.
   */
  setChangedAt(at: number): void {
    if (at === this.#changedAt) return;
    if (at === Infinity)
      for (const entry of this.#entries)
        if (isPutOff(entry, this.#changedAt)) entry.since = performance.now();
    this.#changedAt = at;
    this.#setTimer();
  }

  /** Ends the shared session. The next use opens another. */
  endSession(): void {
    this.#session.end();
  }

  /** Does not wait for the runs that are under way. */
  stop(): void {
    this.#hasStopped = true;
    clearTimeout(this.#timer);
    for (const { job } of this.#entries) job.stop?.();
    this.#session.end();
  }

  #dueAt(entry: Entry): number {
    return Math.max(dueAt(entry, this.#changedAt), entry.job.isFixed === true ? 0 : this.#pausedUntil);
  }

  #setTimer(at = Math.min(...this.#entries.map((entry) => this.#dueAt(entry)))): void {
    if (this.#hasStopped || at === this.#timerAt) return;
    clearTimeout(this.#timer);
    this.#timerAt = at;
    if (at < Infinity)
      this.#timer = setTimeout(() => this.#tick(), Math.max(0, Math.ceil(at - performance.now())));
  }

  #tick(): void {
    this.#timerAt = Infinity;
    const until = performance.now() + earlyMs;
    const isStarved = this.#options.isStarved?.() === true;
    if (!isStarved) this.#pausedUntil = 0;
    else this.#pausedUntil ||= until + starvedPauseMs;
    const hasTurnBegun = this.#pausedUntil <= until;
    for (const entry of isStarved ? this.#entries.toSorted((a, b) => dueAt(a) - dueAt(b)) : this.#entries) {
      const at =
        hasTurnBegun && entry.job.servesCommands ? dueAt(entry, this.#changedAt) : this.#dueAt(entry);
      if (this.#hasStopped || at > until) continue;
      if (isStarved && entry.job.isFixed !== true && entry.job.when?.() !== false)
        this.#pausedUntil = until + starvedPauseMs;
      if (entry.wakeAt <= until) entry.wakeAt = Infinity;
      void this.#run(entry);
    }
    this.#setTimer();
  }

  async #run(entry: Entry): Promise<void> {
    const { job } = entry;
    const subject = `job ${job.name}`;
    let next: Next = 'idle';
    entry.isRunning = true;
    entry.startedAt = performance.now();
    try {
      if (job.when?.() !== false)
        next = (await job.run((work, mayRun = job.when) => this.#withSession(job, work, mayRun))) ?? 'idle';
      this.warnings.clear(subject);
    } catch (error) {
      this.warnings.warn(subject, `the worker's job "${job.name}" failed: ${maskedMessageOf(error)}`);
    }
    if (this.#hasStopped) return job.stop?.();
    entry.since = performance.now();
    if (next === 'busy') entry.busyUntil = entry.since + (job.busyForMs ?? 0);
    if (next === 'idle' && entry.since < entry.busyUntil) next = 'busy';
    entry.next = next === 'asleep' && entry.isResumed ? 0 : next;
    if (entry.next === 'asleep') entry.wakeAt = Infinity;
    entry.isRunning = false;
    entry.isResumed = false;
    this.#setTimer(Math.min(this.#timerAt, this.#dueAt(entry)));
  }

  /** A server that is down is reported elsewhere, so a failure is no warning. */
  #withSession<T>(
    { name }: Job,
    work: (client: pg.Client, isSpare: boolean) => Promise<T>,
    mayRun: (() => boolean) | undefined,
  ): Promise<T | undefined> {
    const { ownConninfo, logger } = this.#options;
    const isOff = (): boolean => this.#hasStopped || mayRun?.() === false;
    return this.#session
      .use(async (session, isSpare) => {
        const guarded = async (client: pg.Client) => (isOff() ? undefined : work(client, isSpare));
        return isOff() ? undefined : session.run(ownConninfo, connectMs, guarded);
      })
      .catch((error: unknown) => void logger.debug(`the job "${name}" failed: ${maskedMessageOf(error)}`));
  }
}

function isPutOff({ job, next, startedAt }: Entry, changedAt: number): boolean {
  return job.stillMs !== undefined && next === 'idle' && startedAt > changedAt;
}

function dueAt(entry: Entry, changedAt = Infinity): number {
  const { job, maxMs, next, since, wakeAt, isRunning } = entry;
  if (isRunning || next === 'asleep') return Infinity;
  if (typeof next === 'number') return Math.min(wakeAt, since + next);
  const everyMs = Math.min(maxMs, typeof job.everyMs === 'number' ? job.everyMs : job.everyMs());
  const idleMs = (isPutOff(entry, changedAt) && job.stillMs) || everyMs;
  const periodMs = next === 'busy' ? Math.min(everyMs, job.busyMs ?? everyMs) : idleMs;
  return Math.min(wakeAt, Math.floor(since + untilTickMs(periodMs, since)));
}
