/**
 * Finds and kills the processes of one PostgreSQL server. They are identified by their working directory,
 * which is the data directory even after the postmaster has died. Zombies count as dead, and stopped
 * processes as alive.
 */
import { execFileSync } from 'node:child_process';
import {
  type BigIntStats,
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  readSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { textOf } from './text-of.js';

export interface ServerProcess {
  readonly pid: number;
  readonly parent: number;
  /**
   * The title as in `ps`, such as "postgres: walreceiver streaming 0/3000060". Empty if the process is gone.
   * It is read on demand, because the read can block in the kernel.
   */
  readonly title: string;
}

/** All living processes of the server in that directory. Unreadable entries belong to other users. */
export function serverProcesses(dataDirectory: string): readonly ServerProcess[] {
  return process.platform === 'linux' ? fromProc(dataDirectory) : fromPs(dataDirectory);
}

/**
 * Compares directories by inode, so a directory renamed under a running server still matches. Only the
 * working directories of PostgreSQL processes are examined: another process's hung mount would block the
 * scan, and must not prevent a kill.
 */
function fromProc(dataDirectory: string): readonly ServerProcess[] {
  const found: ServerProcess[] = [];
  const identity = identityOf(dataDirectory);
  for (const entry of readdirSync('/proc')) {
    if (!/^\d+$/.test(entry)) continue;
    try {
      const stat = statLineOf(entry);
      const [, name = '', state = '', parent = '0'] = /^\d+ \((.*)\) (\S) (\d+)/s.exec(stat) ?? [];
      // Some packages start the server through a wrapper, whose name only contains the usual one.
      if (!/postgres|postmaster/.test(name) || state === 'Z' || state === 'X') continue;
      if (!isIn(entry, Number(parent), identity, dataDirectory)) continue;
      found.push({
        pid: Number(entry),
        parent: Number(parent),
        get title() {
          return textOf(`/proc/${entry}/cmdline`).replaceAll('\0', ' ').trim();
        },
      });
    } catch {
      // The process has exited, or belongs to another user.
    }
  }
  return found;
}

/** The data directories of all servers on this host that this user may see. Empty except on Linux. */
export function runningDataDirectories(): readonly string[] {
  const found = new Set<string>();
  for (const pid of process.platform === 'linux' ? readdirSync('/proc').filter(Number) : []) {
    try {
      if (/postgres|postmaster/.test(statLineOf(pid))) found.add(readlinkSync(`/proc/${pid}/cwd`));
    } catch {
      // The process has exited, or belongs to another user.
    }
  }
  return [...found];
}

/** Has room for the pid, the name, the state and the parent. */
const statBuffer = Buffer.alloc(128);

/** A failover waits for scans of all processes, and readFileSync would take three times as long. */
function statLineOf(pid: string): string {
  const file = openSync(`/proc/${pid}/stat`, 'r');
  try {
    return statBuffer.toString('latin1', 0, readSync(file, statBuffer, 0, statBuffer.length, null));
  } finally {
    closeSync(file);
  }
}

interface Identity {
  /** Null if the disk is lost and the directory was never seen before. */
  readonly directory: BigIntStats | null;
  readonly isGone: boolean;
  /** The path as the kernel reports it, without symlinks. On a lost disk nothing else can be compared. */
  readonly place: string;
}

const identities = new Map<string, Identity & { readonly directory: BigIntStats }>();

/**
 * The errors of a lost file system: one that shut itself down (XFS after a log error), a network file system
 * that is gone, or a FUSE file system whose daemon died. Processes on it live on, and a server keeps
 * acknowledging commits.
 */
const lostDisk: ReadonlySet<unknown> = new Set(['EIO', 'ESTALE', 'ENOTCONN']);

const codeOf = (error: unknown) => (error as NodeJS.ErrnoException).code;

/** The current target of a descriptor's path in /proc, even after a rename. Null for an ordinary path. */
const placeHeld = (path: string) => (path.startsWith('/proc/') ? readlinkSync(path) : null);

/**
 * For a removed directory or a lost disk, returns the last known identity: the server may still be running.
 */
function identityOf(path: string): Identity {
  const known = identities.get(path);
  try {
    const directory = statSync(path, { bigint: true });
    const isKnown = known?.directory.ino === directory.ino && known.directory.dev === directory.dev;
    const place = isKnown ? known.place : (placeHeld(path) ?? realpathSync(path));
    const found = { directory, isGone: false, place };
    identities.set(path, found);
    return found;
  } catch (error) {
    if (lostDisk.has(codeOf(error))) {
      const place = placeHeld(path) ?? known?.place ?? resolve(path);
      return { directory: known?.directory ?? null, isGone: true, place };
    }
    if (known === undefined || known.directory.birthtimeNs === 0n) throw error;
    return { ...known, isGone: true };
  }
}

/** A new directory may reuse the inode of a removed one. Then only the birth time tells them apart. */
function isSame({ directory, isGone }: Identity, other: BigIntStats): boolean {
  if (other.ino !== directory?.ino || other.dev !== directory.dev) return false;
  return !isGone || other.birthtimeNs === directory.birthtimeNs;
}

/**
 * A server with extra capabilities (systemd's AmbientCapabilities) hides its working directory even from the
 * same user. Then the process in postmaster.pid and its children count as the server.
 */
function isIn(entry: string, parent: number, identity: Identity, path: string): boolean {
  try {
    return isSame(identity, statSync(`/proc/${entry}/cwd`, { bigint: true }));
  } catch (error) {
    if (lostDisk.has(codeOf(error))) return readlinkSync(`/proc/${entry}/cwd`) === identity.place;
    if (codeOf(error) !== 'EACCES') throw error;
    const postmaster = namedPostmaster(path);
    const isNamed = Number(entry) === postmaster || parent === postmaster;
    return isNamed && userOf(entry) === identity.directory?.uid;
  }
}

/** Reads the uid from the status file, because root owns the /proc directory of such a hidden process. */
function userOf(entry: string): bigint | null {
  const [, user] = /^Uid:\s+(\d+)/m.exec(readFileSync(`/proc/${entry}/status`, 'utf8')) ?? [];
  return user === undefined ? null : BigInt(user);
}

function namedPostmaster(dataDirectory: string): number | null {
  try {
    return Number(readFileSync(`${dataDirectory}/postmaster.pid`, 'utf8').split('\n')[0]);
  } catch {
    return null;
  }
}

/** On systems other than Linux: the postmaster named in postmaster.pid, and its children. */
function fromPs(directory: string): readonly ServerProcess[] {
  const postmaster = namedPostmaster(directory);
  if (postmaster === null) return [];
  const lines = execFileSync('ps', ['-axo', 'pid=,ppid=,state=,command='], { encoding: 'utf8' }).split('\n');
  return lines.flatMap((line) => {
    const [, pid, parent, state = '', title = ''] = /^\s*(\d+)\s+(\d+)\s+(\S+)\s+(.*)$/.exec(line) ?? [];
    const isOurs = Number(pid) === postmaster || Number(parent) === postmaster;
    if (pid === undefined || !isOurs || state.startsWith('Z') || !title.includes('postgres')) return [];
    return [{ pid: Number(pid), parent: Number(parent), title }];
  });
}

export function signalProcess(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/** Sends SIGKILL to the server's processes until none is left. False if some remain after `boundMs`. */
export async function endAllProcesses(dataDirectory: string, boundMs: number): Promise<boolean> {
  const until = performance.now() + boundMs;
  for (;;) {
    const left = serverProcesses(dataDirectory);
    if (left.length === 0) return true;
    if (performance.now() > until) return false;
    // Stop all processes first, so that none reacts to the death of another. It would log that, and with the
    // log on a hung disk it would block there and keep its connection open.
    for (const { pid } of left) signalProcess(pid, 'SIGSTOP');
    for (const { pid } of left) signalProcess(pid, 'SIGKILL');
    await delay(2);
  }
}

/** A process that waits for a healthy disk is gone sooner than this after SIGKILL. */
const stuckAfterMs = 100;
const sigkillBit = 1n << 8n;

const statusOf = ({ pid }: ServerProcess) => textOf(`/proc/${pid}/status`);

/** SIGKILL is pending. */
export function isKilled(one: ServerProcess): boolean {
  const pending = [...statusOf(one).matchAll(/^(?:SigPnd|ShdPnd):\s+([0-9a-f]+)$/gm)];
  return pending.some(([, mask]) => (BigInt(`0x${mask}`) & sigkillBit) !== 0n);
}

/**
 * Killed and in uninterruptible sleep, as on a frozen file system. Such a process never runs its own code
 * again, so it acknowledges nothing. It may still finish the write that it is waiting for.
 */
export function countsAsEnded(one: ServerProcess): boolean {
  return isKilled(one) && /^State:\s+D/m.test(statusOf(one));
}

/**
 * Like endAllProcesses, but killed processes that wait for a disk count as ended. That is enough for fencing.
 * It is not enough for changing or starting the data directory.
 */
export async function killServer(dataDirectory: string, boundMs: number): Promise<boolean> {
  const until = performance.now() + boundMs;
  do {
    if (await endAllProcesses(dataDirectory, stuckAfterMs)) return true;
    if (serverProcesses(dataDirectory).every(countsAsEnded)) return true;
  } while (performance.now() < until);
  return false;
}

/** Terminates the WAL receiver, so that the startup process reconnects with the current primary_conninfo. */
export function endWalReceiver(dataDirectory: string): void {
  endThose(dataDirectory, /^postgres: .*\bwalreceiver\b/);
}

const walSenderTitle = /^postgres: .*\bwalsender\b/;

export function endWalSenders(dataDirectory: string): void {
  endThose(dataDirectory, walSenderTitle);
}

/** A signal needs no grant, also if the standby streams as a superuser. */
export function endWalSender(dataDirectory: string, pid: number): void {
  const sender = serverProcesses(dataDirectory).find((one) => one.pid === pid);
  if (sender !== undefined && walSenderTitle.test(sender.title)) signalProcess(pid, 'SIGTERM');
}

/** Terminates a child of the postmaster and the commands that it runs. Each such child leads a process group. */
export function endWithChildren(dataDirectory: string, pid: number): void {
  if (serverProcesses(dataDirectory).some((one) => one.pid === pid)) signalProcess(-pid, 'SIGTERM');
}

/** Terminates the slot sync worker. The postmaster starts another, with the current primary_conninfo. */
export function endSlotSyncWorker(dataDirectory: string): void {
  endThose(dataDirectory, /^postgres: .*\bslotsync worker\s*$/);
}

/**
 * `known` has the pids that held a logical slot a moment ago. From PostgreSQL 16 on, the title also shows one
 * that has connected since: it has a database between the user and the client address.
 */
export function endLogicalWalSenders(dataDirectory: string, known: readonly number[]): void {
  for (const { pid, title } of serverProcesses(dataDirectory))
    if (known.includes(pid) || /^postgres: .*\bwalsender \S+ \S.* \S+ START_REPLICATION\b/.test(title))
      signalProcess(pid, 'SIGTERM');
}

function endThose(dataDirectory: string, titles: RegExp): void {
  for (const { pid, title } of serverProcesses(dataDirectory))
    if (titles.test(title)) signalProcess(pid, 'SIGTERM');
}
