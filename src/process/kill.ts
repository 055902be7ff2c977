/** Kills all processes of one PostgreSQL server. No timeout here prevents a signal: it only limits the wait for their exit. */
import { existsSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import {
  findServerProcess,
  hasExited,
  hasServerProcess,
  type ServerProcess,
  scanServerProcesses,
} from './processes.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

/** A killed process is gone sooner than this, unless it waits for a hung disk or behind hundreds of others. */
const stuckAfterMs = 100;
/** While killed processes exit, a scan for new ones follows after this time, and a millisecond for each. */
const rescanAfterMs = 10;
const killedPollMs = 100;
const sigkillBit = 1n << 8n;

/** Signals each process as soon as the scan finds it. Returns them. */
function signalEach(processes: Iterable<ServerProcess>, signal: NodeJS.Signals): readonly ServerProcess[] {
  const found: ServerProcess[] = [];
  for (const one of processes) {
    found.push(one);
    try {
      process.kill(one.pid, signal);
    } catch {
      // The others must still get their signal. If this one lives, the next scan finds it again.
    }
  }
  return found;
}

/** The postmaster is stopped before the host's processes are listed, so that the list has every session. */
function stopAll(dataDirectory: string): readonly ServerProcess[] {
  const [first] = scanServerProcesses(dataDirectory);
  if (first === undefined) return [];
  signalEach(scanServerProcesses(dataDirectory, [first.parent, first.pid]), 'SIGSTOP');
  return signalEach(scanServerProcesses(dataDirectory), 'SIGSTOP');
}

/**
 * The first step of a fence: sends SIGSTOP to the server's processes, which then acknowledge nothing. It needs no
 * write, and no supervisor reacts to it. `killServer` must follow.
 */
export function suspendServer(dataDirectory: string): void {
  try {
    stopAll(dataDirectory);
  } catch {
    // `killServer` reports a directory that cannot be examined.
  }
}

/**
 * Returns the pids that it found. All are stopped first, so that none reacts to the death of another. It would
 * log that, and with the log on a hung disk it would block there and keep its connection open. Exiting processes
 * would also take the CPU from this one, while others still commit.
 */
function killOnce(dataDirectory: string): number[] {
  const stopped = stopAll(dataDirectory);
  // The postmaster goes last. A process that hides its working directory is recognised only by its parent.
  const parents = new Set(stopped.map(({ parent }) => parent));
  const pids = stopped.map(({ pid }) => pid).sort((a, b) => Number(parents.has(a)) - Number(parents.has(b)));
  // Each is examined again. Worker and guard may both be killing, so even a stopped process can lose its pid.
  signalEach(scanServerProcesses(dataDirectory, pids), 'SIGKILL');
  return pids;
}

/**
 * Kills until no process is left that `isAwaited`. False if one remains `timeoutMs` after all have got their first
 * signal. Between two scans it watches one process at a time, because a scan takes CPU time from those that exit.
 */
async function killUntilEnded(
  dataDirectory: string,
  timeoutMs: number,
  isAwaited: (one: ServerProcess, waitedMs: number) => boolean,
): Promise<boolean> {
  let pids = killOnce(dataDirectory);
  const since = performance.now();
  const remains = (pid: number): boolean => {
    const one = findServerProcess(dataDirectory, pid);
    return one !== null && isAwaited(one, performance.now() - since);
  };
  while (pids.length > 0) {
    const rescanAt = Math.min(since + timeoutMs, performance.now() + rescanAfterMs + pids.length);
    for (const pid of pids) while (performance.now() < rescanAt && remains(pid)) await delay(2);
    const killed = new Set(pids);
    pids = killOnce(dataDirectory);
    // A new process may have started another one during that scan.
    if (pids.every((pid) => killed.has(pid) && !remains(pid))) break;
    if (performance.now() > since + timeoutMs) return false;
  }
  return true;
}

/** Sends SIGKILL until no process is left. False if some remain after `timeoutMs`. */
export function endAllProcesses(dataDirectory: string, timeoutMs: number): Promise<boolean> {
  return killUntilEnded(dataDirectory, timeoutMs, () => true);
}

/** How long the processes of a server that has shut down may take to exit by themselves. */
const leftoverMs = 1000;

/**
 * Ends the processes `pids` of a server whose postmaster is gone, because they would pass for a running server. They
 * have nothing left to write but log lines. A server that somebody starts meanwhile is not touched.
 */
export async function endLeftovers(
  dataDirectory: string,
  pids: readonly number[],
  timeoutMs: number,
): Promise<void> {
  const since = performance.now();
  const left = (): readonly ServerProcess[] => [...scanServerProcesses(dataDirectory, pids)];
  for (; left().length > 0 && performance.now() < since + leftoverMs + timeoutMs; await delay(10))
    if (performance.now() > since + leftoverMs)
      signalEach(scanServerProcesses(dataDirectory, pids), 'SIGKILL');
}

const readStatus = ({ pid }: ServerProcess): string => readFileOrEmpty(`/proc/${pid}/status`);

/** SIGKILL is pending. */
function isKilled(one: ServerProcess): boolean {
  const pending = [...readStatus(one).matchAll(/^(?:SigPnd|ShdPnd):\s+([0-9a-f]+)$/gm)];
  return pending.some(([, mask]) => (BigInt(`0x${mask}`) & sigkillBit) !== 0n);
}

/**
 * Killed or exiting. Such a process never runs its own code again, so it acknowledges nothing. It may still finish
 * the write that it has begun.
 */
export function countsAsEnded(one: ServerProcess): boolean {
  return isKilled(one) || hasExited(one.pid);
}

/** Whether a process of the server can still run its code. */
export function canServerRun(dataDirectory: string): boolean {
  return hasServerProcess(dataDirectory, (one) => !countsAsEnded(one));
}

/**
 * Like endAllProcesses, but killed processes that wait for a disk or the CPU count as ended. That is enough for
 * fencing. It is not enough for changing or starting the data directory.
 */
export function killServer(dataDirectory: string, timeoutMs: number): Promise<boolean> {
  return killUntilEnded(
    dataDirectory,
    timeoutMs,
    (one, waitedMs) => waitedMs < stuckAfterMs || !countsAsEnded(one),
  );
}

/** Waits for the processes that `killServer` has left. They hold the shared memory, and may still finish a write. */
export async function untilKilledHaveExited(dataDirectory: string): Promise<void> {
  while (existsSync(dataDirectory) && hasServerProcess(dataDirectory, countsAsEnded))
    await delay(killedPollMs);
}
