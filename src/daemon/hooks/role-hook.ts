/**
 * Runs role_command whenever this node becomes or stops being master. One run follows the other. A role that
 * passes during a run is skipped, and the newest one is tried until it succeeds.
 */
import type { Note } from '../../core/model/reasons.js';
import { fencedStates } from '../../core/model/types.js';
import type { NodeView } from '../../core/node-view.js';
import type { HookOutcome, HookRun } from '../../process/hook.js';
import { parseState } from '../../text/worker-state.js';

type Role = 'master' | 'standby' | 'fenced';

export interface RoleHookOptions {
  readonly command: () => string;
  readonly view: () => NodeView;
  readonly leaseTtlMs: () => number;
  readonly run: (command: string, run: HookRun) => Promise<HookOutcome>;
  /** Records a failure as an event. */
  readonly note: (note: Note) => void;
}

/** One role to announce with one command. */
interface Announcement {
  readonly command: string;
  readonly role: Role;
  failures: number;
  isDue: boolean;
}

/** Time alone can end a master's role, so it is checked this often even if the worker takes no turn. */
const recheckMs = 250;
const firstRetryMs = 1000;
const longestRetryMs = 30_000;

export class RoleHook {
  readonly #options: RoleHookOptions;
  #newest: Announcement | null = null;
  /** Set at the first check, and fires after lease_ttl. */
  #startTimer: NodeJS.Timeout | undefined;
  #mayStillBeMaster = true;
  #recheck: NodeJS.Timeout | undefined;
  #retry: NodeJS.Timeout | undefined;
  #running: Promise<void> | null = null;
  #stopped = false;

  constructor(options: RoleHookOptions) {
    this.#options = options;
  }

  /** Call this after each turn of the worker. It returns at once. */
  check(): void {
    if (this.#stopped) return;
    this.#startTimer ??= setTimeout(() => {
      this.#mayStillBeMaster = false;
      this.check();
    }, this.#options.leaseTtlMs()).unref();
    const command = this.#options.command();
    if (command.trim() === '') {
      this.#newest = null;
      return;
    }
    const view = this.#options.view();
    clearTimeout(this.#recheck);
    if (view.isPrimary)
      this.#recheck = setTimeout(() => this.check(), Math.min(recheckMs, view.leaseLeftMs)).unref();
    const role = this.#roleIn(view);
    if (role === null || (role === this.#newest?.role && command === this.#newest.command)) return;
    clearTimeout(this.#retry);
    this.#newest = { command, role, failures: 0, isDue: true };
    this.#running ??= this.#runDue();
  }

  /**
   * Announces nothing new, because the server keeps its role while its worker restarts. Resolves when the runs
   * that are already due have ended.
   */
  stop(): Promise<void> {
    this.#stopped = true;
    for (const timer of [this.#startTimer, this.#recheck, this.#retry]) clearTimeout(timer);
    return this.#running ?? Promise.resolve();
  }

  /** Null while a worker that has just started does not know the role. */
  #roleIn({ isPrimary, server, state }: NodeView): Role | null {
    if (isPrimary) return 'master';
    const before = this.#newest?.role ?? null;
    // A standby stays one while its server restarts, and during its promotion.
    if (before === 'standby' || (server?.inRecovery === true && !server.fenced)) return 'standby';
    // The previous worker's lease may still run, and this worker is about to claim it.
    const { name } = parseState(state);
    const isKnownDown = server?.fenced === true || name === 'unreachable' || fencedStates.includes(name);
    return before === null && this.#mayStillBeMaster && !isKnownDown ? null : 'fenced';
  }

  async #runDue(): Promise<void> {
    // Starting a process takes milliseconds, so let the worker finish its turn first.
    await Promise.resolve();
    for (let next = this.#newest; next?.isDue === true; next = this.#newest) {
      next.isDue = false;
      const { master, epoch } = this.#options.view();
      const run = { hook: 'role', event: next.role, oldMaster: null, newMaster: master, epoch } as const;
      const { ok, detail } = await this.#options.run(next.command, run);
      if (!ok) this.#failed(next, detail);
    }
    this.#running = null;
  }

  #failed(failed: Announcement, detail: string): void {
    failed.failures += 1;
    if (failed.failures === 1)
      this.#options.note({ code: 'command-failed', details: { hook: 'role', event: failed.role, detail } });
    if (failed !== this.#newest || this.#stopped) return;
    const pauseMs = Math.min(longestRetryMs, firstRetryMs * 2 ** (failed.failures - 1));
    this.#retry = setTimeout(() => {
      failed.isDue = true;
      this.#running ??= this.#runDue();
    }, pauseMs).unref();
  }
}
