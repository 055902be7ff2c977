/**
 * Starts the server in its systemd unit, and knows whether root has stopped that unit.
 *
 * The server's user has no right to call systemctl. It connects to a socket, for which systemd starts that one
 * unit. The socket is PartOf= the unit, so every stop job removes it, even if the server is down at that time.
 * A crash does not remove it, and neither does a stop by the worker.
 */

import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { pollUntil } from '../../poll-until.js';
import { messageOf } from '../../text/error-text.js';
import { findDataDirectory } from '../data-directory.js';
import { hasFinishedStartup } from '../pid-file.js';
import { runningPostmaster, stoppingPostmaster } from '../postmaster.js';
import { hasPostmaster } from '../processes.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { runProgram } from '../run-command.js';
import { lastBinDirectory } from '../start-configuration.js';
import { isBeingReplaced } from './dpkg.js';
import {
  debianUnit,
  type InstalledUnit,
  installedUnit,
  systemdRuns,
  unitInCgroup,
} from './installed-units.js';

const readyPollMs = 20;
const stoppedPollMs = 200;
/** A unit of Type=simple counts as started before its process has become the postmaster. */
const appearTimeoutMs = 2000;
/** A start by root brings the socket back first. The postmaster follows within this time. */
const rootStartTimeoutMs = 5000;
/** Debian's start job probes the server for 2 s, or for 6 s if it rejects the probe. */
const startJobTimeoutMs = 10_000;

export interface ServerUnitOptions {
  readonly dataDirectory: () => string;
  /** False for an operator's command, which starts the server whoever has stopped it. */
  readonly obeysStop: boolean;
  /** With a stop_command, pgkeeper's own stops may be stop jobs too. */
  readonly hasStopCommand: () => boolean;
  readonly find?: (dataDirectory: string) => InstalledUnit | null;
}

export class ServerUnit {
  readonly #options: ServerUnitOptions;
  #installed: InstalledUnit | null = null;
  /** Somebody has started the server without systemd since the unit was stopped. */
  #isBypassed = false;
  /** systemd has announced a stop job that pgkeeper did not cause. */
  #sawStopJob = false;
  #startJob: { readonly endedAt: number } = { endedAt: 0 };

  constructor(options: ServerUnitOptions) {
    this.#options = options;
  }

  get #unit(): InstalledUnit | null {
    const find = this.#options.find ?? ((data: string) => (systemdRuns() ? installedUnit(data) : null));
    this.#installed ??= find(this.#options.dataDirectory());
    return this.#installed;
  }

  get isInstalled(): boolean {
    return this.#unit !== null;
  }

  /** Whether a stop job for the unit has come since its last start. */
  hasStopJob(): boolean {
    const unit = this.#unit;
    return unit !== null && !existsSync(unit.startSocket);
  }

  /** Whether systemd stops the worker for good, and has announced no stop of the server. */
  stopsOnlyWorker(): boolean {
    const unit = this.#unit;
    return unit !== null && existsSync(unit.workerStopMark) && !(this.hasStopJob() && this.#sawStopJob);
  }

  /** The name of the unit while root or the package manager keeps it stopped, or else null. */
  async keptStopped(): Promise<string | null> {
    const unit = this.#options.obeysStop ? this.#unit : null;
    if (unit === null) return null;
    const isReplacing = await isBeingReplaced(lastBinDirectory(this.#options.dataDirectory()));
    return this.stoppedByRoot() ?? (isReplacing ? unit.name : null);
  }

  /** The name of the unit if it has had a stop job that pgkeeper did not cause, or else null. */
  stoppedByRoot(): string | null {
    const { obeysStop, hasStopCommand } = this.#options;
    if (!obeysStop || !this.hasStopJob()) {
      this.#isBypassed = false;
      this.#sawStopJob = false;
      return null;
    }
    const isRoots = this.#sawStopJob || !(this.#isBypassed || hasStopCommand());
    return isRoots ? (this.#unit?.name ?? null) : null;
  }

  noteStopJob(): void {
    this.#sawStopJob = true;
  }

  /** Whether the unit seems to have a stop job that `pgkeeper before-stop` has not announced yet. */
  expectsAnnouncement(): boolean {
    return this.hasStopJob() && !this.#sawStopJob && !this.#isBypassed;
  }

  /** Whether the postmaster runs outside the unit that the server has. */
  isOutside(postmaster: number): boolean {
    const name = this.#unit?.name ?? this.#debianUnit();
    return name !== null && unitInCgroup(readFileOrEmpty(`/proc/${postmaster}/cgroup`)) !== name;
  }

  /** A server that was started by hand is no longer stopped, so the worker may restart it again. */
  noteStartOutside(): void {
    this.#sawStopJob = false;
    this.#isBypassed = this.hasStopJob();
  }

  #debianUnit(): string | null {
    if (!systemdRuns()) return null;
    const directory = findDataDirectory(this.#options.dataDirectory());
    return directory === null ? null : debianUnit(directory.configFile);
  }

  /** Waits while root keeps the unit stopped. Returns true if the server runs by then. */
  async untilStartedByRoot(): Promise<boolean> {
    while ((await this.keptStopped()) !== null && !(await this.#runs())) await delay(stoppedPollMs);
    const until = performance.now() + rootStartTimeoutMs;
    while (!(await this.#runs())) {
      if ((await this.keptStopped()) !== null) return this.untilStartedByRoot();
      if (performance.now() > until) return false;
      await delay(stoppedPollMs);
    }
    return true;
  }

  async #runs(): Promise<boolean> {
    return (await runningPostmaster(this.#options.dataDirectory())) !== null;
  }

  /** systemd reports a start as failed if the server stops before the start job has ended. */
  async #untilStartJobEnds({ startedMark }: InstalledUnit): Promise<void> {
    const running = await runningPostmaster(this.#options.dataDirectory());
    if (running === null || this.isOutside(running.pid)) return;
    const leftMs = Math.min(
      startJobTimeoutMs,
      Number(running.startedAt) * 1000 + startJobTimeoutMs - Date.now(),
    );
    await pollUntil(
      { everyMs: readyPollMs, timeoutMs: leftMs },
      // The mark outlasts a crash, so it does not show the end of this process's own job.
      () => (existsSync(startedMark) && Number.isFinite(this.#startJob.endedAt)) || this.hasStopJob(),
    );
  }

  /** Keeps systemd from starting the server while `work` stops it and changes its data. */
  async withoutStarts<T>(work: () => Promise<T>): Promise<T> {
    const unit = this.#unit;
    if (unit === null) return work();
    await this.#untilStartJobEnds(unit);
    const mark = unit.rejoinMark;
    try {
      writeFileSync(mark, '', { flag: 'wx' });
    } catch {
      // The folder exists only while the worker's unit runs. The marker of unfinished data blocks starts too.
    }
    try {
      return await work();
    } finally {
      rmSync(mark, { force: true });
    }
  }

  canStart(): boolean {
    return this.#unit !== null && (process.getuid?.() === 0 || !this.hasStopJob());
  }

  /**
   * Returns null once the server accepts connections, or if it still replays WAL after `timeoutMs`. Otherwise
   * returns the reason. It does not wait for the end of the start job, which takes 2 s longer on Debian.
   */
  async start(timeoutMs: number): Promise<string | null> {
    const unit = this.#unit;
    if (unit === null) return 'the server has no unit';
    const data = this.#options.dataDirectory();
    const job = { output: '', endedAt: Number.POSITIVE_INFINITY };
    const isStopping = async (): Promise<boolean> => (await stoppingPostmaster(data)) !== null;
    await pollUntil({ everyMs: readyPollMs, timeoutMs }, async () => !(await isStopping()));
    if (await isStopping()) return `starting ${unit.name}: the server is still shutting down`;
    // Root's own start job may have been faster. A unit of an earlier release would then restart the server.
    const isStarted = await this.#runs();
    if (!isStarted) {
      this.#startJob = job;
      void (this.hasStopJob() ? startAsRoot(unit, timeoutMs) : startBySocket(unit)).then((output) => {
        Object.assign(job, { output, endedAt: performance.now() });
      });
    }
    const until = performance.now() + timeoutMs;
    for (let hasRun = isStarted; ; await delay(readyPollMs)) {
      const runs = await this.#runs();
      if (runs && hasFinishedStartup(data)) return null;
      hasRun ||= runs;
      const now = performance.now();
      if (now < until && (runs || (!hasRun && now < job.endedAt + appearTimeoutMs))) continue;
      if (hasPostmaster(data)) return null;
      const detail = job.output.trim().split('\n').join(' | ');
      return `starting ${unit.name}: ${detail || `the server does not run; see journalctl -u ${unit.name}`}`;
    }
  }
}

/** Resolves with the output of systemctl when the start job has ended. */
function startBySocket({ startSocket }: InstalledUnit): Promise<string> {
  return new Promise((resolve) => {
    let output = '';
    connect(startSocket)
      .unref()
      .setEncoding('utf8')
      .on('data', (text: string) => {
        output += text;
      })
      .on('error', (error) => resolve(messageOf(error)))
      .on('close', () => resolve(output));
  });
}

async function startAsRoot({ name }: InstalledUnit, timeoutMs: number): Promise<string> {
  const options = { timeoutMs, readsAll: true, keepsRoot: true };
  // A restart would interrupt a start that is under way. An active unit ignores a start, also without a server.
  const state = await runProgram('systemctl', ['is-active', name], options);
  const args = [
    state.output.trim() === 'active' ? 'restart' : 'start',
    '--no-block',
    '--job-mode=fail',
    name,
  ];
  return (await runProgram('systemctl', args, options)).output;
}
