/**
 * Sends PAUSE and RESUME to the PgBouncer admin consoles, and reports each outcome as one event. A console
 * accepts only its own commands, one at a time. PAUSE outlives the session that sent it. So a PgBouncer whose
 * state is uncertain counts as paused, and is resumed.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { Emit, Pools } from '../../ports.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { queryWithTimeout } from '../client/connect.js';
import { classifyFailure } from '../client/failure.js';
import { sendBetweenLogins } from './between-logins.js';
import { closureCause } from './pool-closure.js';
import {
  commandTimeoutMs,
  consoleText,
  examineConsole,
  isStopped,
  oldTransactions,
  openConsole,
  pausedAlready,
  withConsole,
} from './pool-console.js';
import { isOwnPool, withPoolPassword } from './pool-login.js';
import { ReadyConsoles } from './ready-consoles.js';

/** A supervisor kills a node that takes long to stop. */
const stoppingPauseMs = 5000;
/** The sessions of a closed pool may hang behind a frozen HAProxy. The clients of the other pools wait meanwhile. */
const closedPauseMs = 500;
const retryMs = 250;
/** How long a PgBouncer is retried that the settings do not list. */
const givenUpAfterMs = 600_000;

/**
 * A PgBouncer that does not answer is reported after `toldAfterMs`, and then retried at least every `askedEveryMs`.
 */
export interface PoolTimeouts {
  readonly toldAfterMs: number;
  readonly askedEveryMs: number;
}

export interface PoolsOptions {
  readonly nodeName: string;
  readonly consoles: () => readonly string[];
  /** Reads the password of the pools of `proxy-config`. */
  readonly password?: () => Promise<string | null>;
  /** A node that stops hands over with whichever pools can be paused. */
  readonly isStopping?: () => boolean;
  readonly ownConninfo?: () => string;
  readonly warn?: (message: string) => void;
  readonly timeouts?: PoolTimeouts;
}

/** `absent`: nothing listens at its address, or its name does not exist. So it is stopped, or is being replaced. */
type ResumeOutcome =
  | { readonly kind: 'resumed' | 'not-paused' | 'absent' }
  | { readonly kind: 'failed'; readonly problem: string };

export class PgBouncerPools implements Pools {
  readonly #options: PoolsOptions;
  readonly #emit: Emit;
  readonly #timeouts: PoolTimeouts;
  /** The consoles that this worker paused. They are resumed even if the settings no longer list them. */
  #paused: readonly string[] = [];
  /** A later PAUSE or RESUME ends the attempts of an earlier one. */
  #turn = 0;
  #last: Promise<void> = Promise.resolve();
  /** The last one that was read. The local server may be down when it is needed. */
  #password: string | null = null;
  readonly #ready = new ReadyConsoles();
  #expectedRequest: number | null = null;

  constructor(options: PoolsOptions, emit: Emit) {
    this.#options = options;
    this.#emit = emit;
    this.#timeouts = options.timeouts ?? { toldAfterMs: 10_000, askedEveryMs: 5000 };
  }

  /** The consoles that have not answered RESUME since this worker paused them or tried to resume them. */
  get unresumed(): readonly string[] {
    return this.#paused;
  }

  pause(timeoutMs: number): void {
    this.#turn += 1;
    const turn = this.#turn;
    this.#last = this.#last.then(async () => {
      await this.#readPassword();
      return this.#options.isStopping?.() ? this.#pauseSome(timeoutMs) : this.#pause(timeoutMs, turn);
    });
  }

  /** Only for the pools of `proxy-config`. Any other PgBouncer waits for after_command, which may restart it. */
  expectResume(request: number | null): void {
    if (request === this.#expectedRequest) return;
    this.#expectedRequest = request;
    if (request === null) return this.#ready.close();
    const hasPassword = this.#readPassword();
    this.#ready.open(this.#options.consoles().filter(isOwnPool), async (conninfo) => {
      await hasPassword;
      return openConsole(withPoolPassword(conninfo, this.#password), this.#name);
    });
  }

  resume(): void {
    this.#turn += 1;
    const turn = this.#turn;
    this.#last = this.#last.then(async () => {
      if (this.#ready.isEmpty) await this.#readPassword();
      return this.#resume(turn);
    });
  }

  async #readPassword(): Promise<void> {
    if (!this.#options.consoles().some(isOwnPool)) return;
    this.#password = (await this.#options.password?.().catch(() => null)) ?? this.#password;
  }

  #examine(conninfo: string): Promise<string | null> {
    return examineConsole(withPoolPassword(conninfo, this.#password), this.#name);
  }

  /**
   * Never fails. A PAUSE that has timed out stays in force, so only the clients with an open transaction get an
   * error.
   */
  async #pauseSome(timeoutMs: number): Promise<void> {
    const consoles = this.#options.consoles();
    const found = await Promise.all(consoles.map((conninfo) => this.#examine(conninfo)));
    const working = consoles.filter((_, place) => found[place] === null);
    const outcomes = await Promise.all(
      working.map((conninfo) => this.#pauseOne(conninfo, Math.min(timeoutMs, stoppingPauseMs))),
    );
    this.#paused = [...new Set([...this.#paused, ...working])];
    const problems = [...found, ...outcomes.map(({ problem }) => problem)].filter((one) => one !== null);
    if (problems.length > 0)
      this.#options.warn?.(
        `this node stops, so it hands over although some clients will get an error: ${problems.join('; ')}`,
      );
    this.#emit({ kind: 'pools-paused', ok: true, detail: problems.join('; ') });
  }

  /**
   * Pauses all running PgBouncers or none. It first resumes any that this worker left paused, so a pause that is
   * found afterwards is somebody else's.
   */
  async #pause(timeoutMs: number, turn: number): Promise<void> {
    const named = this.#options.consoles();
    const stopped = await Promise.all(named.map((one) => isStopped(withPoolPassword(one, this.#password))));
    const consoles = named.filter((_, place) => !stopped[place]);
    const left = await this.#resumeAll(this.#paused, 0, turn);
    let problems = consoles.flatMap((conninfo) => problemsOf(left.get(conninfo)));
    if (problems.length === 0)
      problems = (await Promise.all(consoles.map((conninfo) => this.#examine(conninfo)))).filter(
        (problem) => problem !== null,
      );
    if (problems.length === 0) {
      const outcomes = await Promise.all(consoles.map((conninfo) => this.#pauseOne(conninfo, timeoutMs)));
      problems = outcomes.flatMap(({ problem }) => problem ?? []);
      const ours = consoles.filter((_, place) => outcomes[place]?.mayBePaused === true);
      this.#paused = [...this.#paused, ...ours];
      if (problems.length > 0) {
        await this.#resumeAll(ours, this.#timeouts.toldAfterMs / 2, turn);
        problems.push(...(await this.#oldTransactions(ours, timeoutMs)));
      }
    }
    this.#emit({ kind: 'pools-paused', ok: problems.length === 0, detail: problems.join('; ') });
  }

  async #oldTransactions(consoles: readonly string[], minAgeMs: number): Promise<readonly string[]> {
    const master = this.#options.ownConninfo?.();
    if (master === undefined) return [];
    const found = await Promise.all(
      consoles.map((one) => oldTransactions(withPoolPassword(one, this.#password), master, minAgeMs)),
    );
    return found.filter(Boolean).map((text) => `still open: ${text}`);
  }

  async #pauseOne(
    conninfo: string,
    timeoutMs: number,
  ): Promise<{ readonly problem: string | null; readonly mayBePaused: boolean }> {
    const login = withPoolPassword(conninfo, this.#password);
    const isClosed = isOwnPool(conninfo) && (await closureCause(login)) !== null;
    try {
      if (isOwnPool(conninfo) && !isClosed)
        await sendBetweenLogins(login, 'PAUSE', { applicationName: this.#name, timeoutMs });
      else await this.#command(conninfo, 'PAUSE', isClosed ? Math.min(timeoutMs, closedPauseMs) : timeoutMs);
      return { problem: null, mayBePaused: true };
    } catch (error) {
      const isLate = classifyFailure(error).kind === 'timeout';
      if (isLate && isClosed) return { problem: null, mayBePaused: true };
      const text = maskedMessageOf(error);
      const foreign = /already/i.test(text);
      const why = foreign
        ? pausedAlready
        : isLate
          ? `PAUSE was not done after ${timeoutMs} ms: a client has a transaction open, or pool_mode is session, or the pool's HAProxy hangs; ${text}`
          : text;
      return { problem: `PgBouncer ${formatHostPort(conninfo)}: ${why}`, mayBePaused: !foreign };
    }
  }

  async #resume(turn: number): Promise<void> {
    const consoles = [...new Set([...this.#options.consoles(), ...this.#paused])];
    const found = await this.#resumeAll(consoles, this.#timeouts.toldAfterMs, turn);
    const outcomes = [...found.values()];
    const problems = outcomes.flatMap(problemsOf);
    this.#emit({
      kind: 'pools-resumed',
      ok: problems.length === 0,
      detail: problems.join('; '),
      resumed: outcomes.filter(({ kind }) => kind === 'resumed').length,
      named: consoles.length,
    });
  }

  /**
   * A PgBouncer that does not answer still counts as paused, and is retried in the background. So is an absent one,
   * because a firewall or a name server may hide a PgBouncer that runs.
   */
  async #resumeAll(
    consoles: readonly string[],
    timeoutMs: number,
    turn: number,
  ): Promise<ReadonlyMap<string, ResumeOutcome>> {
    const found = new Map(
      await Promise.all(
        consoles.map(async (conninfo) => [conninfo, await this.#resumeWithin(conninfo, timeoutMs)] as const),
      ),
    );
    const silent = consoles.filter((conninfo) => !hasAnswered(found.get(conninfo)));
    this.#paused = [...this.#paused.filter((conninfo) => !found.has(conninfo)), ...silent];
    for (const conninfo of silent) void this.#askOn(conninfo, turn);
    return found;
  }

  async #askOn(conninfo: string, turn: number): Promise<void> {
    const until = performance.now() + givenUpAfterMs;
    const isWanted = (): boolean => performance.now() < until || this.#options.consoles().includes(conninfo);
    for (let waitMs = retryMs; isWanted(); waitMs = Math.min(2 * waitMs, this.#timeouts.askedEveryMs)) {
      await delay(waitMs, undefined, { ref: false });
      await this.#readPassword();
      if (this.#turn !== turn) return;
      const outcome = await this.#resumeWithin(conninfo, 0);
      if (!hasAnswered(outcome)) continue;
      this.#paused = this.#paused.filter((other) => other !== conninfo);
      const resumed = Number(outcome.kind === 'resumed');
      this.#emit({ kind: 'pools-resumed', ok: true, detail: '', resumed, named: 1 });
      return;
    }
  }

  /** Tries at least once. */
  async #resumeWithin(conninfo: string, timeoutMs: number): Promise<ResumeOutcome> {
    const until = performance.now() + timeoutMs;
    if (await this.#ready.resume(conninfo)) return { kind: 'resumed' };
    for (;;) {
      try {
        // after_command may have pointed PgBouncer at the new master. A pool of proxy-config always points at HAProxy.
        if (!isOwnPool(conninfo))
          await this.#command(conninfo, 'RELOAD', commandTimeoutMs).catch(() => undefined);
        await this.#command(conninfo, 'RESUME', commandTimeoutMs);
        return { kind: 'resumed' };
      } catch (error) {
        const text = consoleText(error);
        if (/not paused/i.test(text)) return { kind: 'not-paused' };
        // A PgBouncer that does not run holds no clients back, and a stopping node waits for this answer.
        if (classifyFailure(error).kind === 'refused' || /\bENOTFOUND\b/.test(text))
          return { kind: 'absent' };
        if (performance.now() >= until)
          return { kind: 'failed', problem: `PgBouncer ${formatHostPort(conninfo)}: ${text}` };
      }
      await delay(retryMs);
      await this.#readPassword();
    }
  }

  async #command(conninfo: string, command: string, timeoutMs: number): Promise<void> {
    await withConsole(withPoolPassword(conninfo, this.#password), this.#name, (client) =>
      queryWithTimeout(client, command, [], timeoutMs),
    );
  }

  get #name(): string {
    return `pgkeeper ${this.#options.nodeName}`;
  }
}

function hasAnswered(outcome: ResumeOutcome | undefined): boolean {
  return outcome?.kind === 'resumed' || outcome?.kind === 'not-paused';
}

function problemsOf(outcome: ResumeOutcome | undefined): readonly string[] {
  return outcome?.kind === 'failed' ? [outcome.problem] : [];
}
