/**
 * Reads the report of the module's watcher (extension/src/watcher.c). The report is the watcher's name in the kernel.
 * Unlike a process title, no client can set that name, and no setting changes or truncates it.
 */
import { readdirSync } from 'node:fs';
import type { WatcherSample } from '../core/model/permit.js';
import type { Watcher } from '../ports.js';
import { CpuWait } from './cpu-wait.js';
import { hasProgressed } from './postmaster-progress.js';
import { type ProcessStat, readAgain, readStat } from './process-stat.js';
import { hasServerProcess, scanServerProcesses } from './processes.js';

/** Validity, the time of the report, and hundredths of T without a confirmation. Both numbers have base 36. */
const namePattern = /^postgres([+=])([0-9a-z]{4})([0-9a-z]{2})$/;
const tickMs = 20;
const ticksInPeriod = 36 ** 4;
const progressEveryMs = 200;
/** A search reads every process of the host. A watcher restarts after a second. */
const searchEveryMs = 500;
/** A watcher reports every T/10, and at least once a second. */
const freshMs = 2500;

function reportOf(stat: ProcessStat | null): WatcherSample['report'] {
  const [, flag, time = '', unconfirmed = ''] = namePattern.exec(stat?.name ?? '') ?? [];
  if (flag === undefined || stat?.state === 'Z') return null;
  const nowMs = Number(process.hrtime.bigint() / 1_000_000n);
  const periodMs = ticksInPeriod * tickMs;
  return {
    isValid: flag === '+',
    ageMs: (nowMs + periodMs - parseInt(time, 36) * tickMs) % periodMs,
    unconfirmed: parseInt(unconfirmed, 36) / 100,
  };
}

export class WatcherReader implements Watcher {
  readonly #cpuWait = new CpuWait();
  #givenPid = 0;
  #watcher: ProcessStat | null = null;
  #postmaster: ProcessStat | null = null;
  #works = true;
  #comparedAt = 0;
  #searchAt = 0;

  sample(pid: number): WatcherSample {
    if (pid !== this.#givenPid) this.#adopt(pid);
    const now = performance.now();
    this.#watcher &&= readAgain(this.#watcher);
    if (this.#watcher === null || now - this.#comparedAt >= progressEveryMs) this.#readPostmaster(now);
    if (this.#postmaster === null) return { postmaster: 'gone', report: null };
    if (this.#watcher !== null) this.#searchAt = now + searchEveryMs;
    else if (now >= this.#searchAt) {
      this.#watcher = findWatcher(this.#postmaster.pid);
      this.#searchAt = performance.now() + searchEveryMs;
    }
    const pids = [this.#postmaster, this.#watcher].flatMap((one) => one?.pid ?? []);
    return {
      postmaster: this.#works ? 'works' : 'stuck',
      isStarved: this.#cpuWait.isStarved(pids, now),
      report: reportOf(this.#watcher),
    };
  }

  signal(pid: number): void {
    if (this.sample(pid).report === null || this.#watcher === null) return;
    try {
      process.kill(this.#watcher.pid, 'SIGUSR2');
    } catch {
      // It has just ended, and its successor gets a signal of its own.
    }
  }

  #adopt(pid: number): void {
    const stat = readStat(pid);
    if (stat === null || reportOf(stat) === null) return;
    this.#givenPid = pid;
    this.#watcher = stat;
    this.#postmaster = readStat(stat.parent);
  }

  #readPostmaster(now: number): void {
    const before = this.#postmaster;
    this.#postmaster = before && readAgain(before);
    this.#works =
      before !== null && this.#postmaster !== null && hasProgressed(before, this.#postmaster) !== false;
    this.#comparedAt = now;
  }
}

function findWatcher(postmaster: number): ProcessStat | null {
  for (const entry of readdirSync('/proc').filter(Number).reverse()) {
    const stat = readStat(Number(entry));
    if (stat?.parent === postmaster && reportOf(stat) !== null) return stat;
  }
  return null;
}

/** The pid of that server's watcher, or 0. It reads every process of the host, and never throws. */
export function watcherOf(dataDirectory: string): number {
  try {
    for (const { pid } of scanServerProcesses(dataDirectory))
      if (reportOf(readStat(pid)) !== null) return pid;
  } catch {
    // The data directory is gone.
  }
  return 0;
}

/** True if that server has a valid permit, and its standbys have confirmed WAL within T/2. */
export function isConfirmedMaster(dataDirectory: string): boolean {
  return hasServerProcess(dataDirectory, ({ pid }) => {
    const report = reportOf(readStat(pid));
    return report?.isValid === true && report.ageMs < freshMs && report.unconfirmed <= 0.5;
  });
}
