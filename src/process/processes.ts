/**
 * Finds the processes of one PostgreSQL server. They are identified by their working directory,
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
import { readPidFile } from './pid-file.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

export interface ServerProcess {
  readonly pid: number;
  readonly parent: number;
  /**
   * The title as in `ps`, such as "postgres: walreceiver streaming 0/3000060". Empty if the process is gone.
   * It is read on demand, because the read can block in the kernel.
   */
  readonly title: string;
}

/** All living processes of the server in that directory. With thousands of sessions this takes 100 ms or more. */
export function serverProcesses(dataDirectory: string): readonly ServerProcess[] {
  return [...scanServerProcesses(dataDirectory)];
}

/** Whether the server has a living process, or one that `matches`. The scan ends at the first. */
export function hasServerProcess(
  dataDirectory: string,
  matches: (one: ServerProcess) => boolean = () => true,
): boolean {
  for (const one of scanServerProcesses(dataDirectory)) if (matches(one)) return true;
  return false;
}

/**
 * False if only leftovers are there, such as a log collector that is slow to exit. A postmaster whose postmaster.pid
 * was removed is recognised by its children.
 */
export function hasPostmaster(dataDirectory: string): boolean {
  const named = readPidFile(dataDirectory).pid;
  const all = serverProcesses(dataDirectory);
  const parents = new Set(all.map(({ parent }) => parent));
  return all.some(({ pid }) => (pid === named || parents.has(pid)) && !hasExited(pid));
}

/** The process with that pid, if it lives and belongs to the server. */
export function findServerProcess(dataDirectory: string, pid: number): ServerProcess | null {
  const [found = null] = scanServerProcesses(dataDirectory, [pid]);
  return found;
}

/**
 * Yields the server's processes among `pids`, by default among all of the host. Each is examined just before it
 * is yielded. Signal it at once, because a pid from a finished scan may belong to another process by then.
 */
export function* scanServerProcesses(
  dataDirectory: string,
  pids?: readonly number[],
): Generator<ServerProcess> {
  if (process.platform !== 'linux') {
    yield* fromPs(dataDirectory).filter(({ pid }) => pids?.includes(pid) ?? true);
    return;
  }
  const identity = identityOf(dataDirectory);
  for (const entry of pids?.map(String) ?? readdirSync('/proc').filter(Number)) {
    const found = fromProc(entry, identity, dataDirectory);
    if (found !== null) yield found;
  }
}

/**
 * Compares directories by inode, so a directory renamed under a running server still matches. Only the
 * working directories of PostgreSQL processes are examined: another process's hung mount would block the
 * scan, and must not prevent a kill.
 */
function fromProc(entry: string, identity: Identity, dataDirectory: string): ServerProcess | null {
  try {
    const [, name = '', state = '', parent = '0'] = /^\d+ \((.*)\) (\S) (\d+)/s.exec(statLineOf(entry)) ?? [];
    // Some packages start the server through a wrapper, whose name only contains the usual one.
    if (!/postgres|postmaster/.test(name) || state === 'Z' || state === 'X') return null;
    if (!isIn(entry, Number(parent), identity, dataDirectory)) return null;
    return {
      pid: Number(entry),
      parent: Number(parent),
      get title() {
        return readFileOrEmpty(`/proc/${entry}/cmdline`).replaceAll('\0', ' ').trim();
      },
    };
  } catch {
    // The process has exited, or belongs to another user.
    return null;
  }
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

/** PF_EXITING. */
const exitingFlag = 4;

/**
 * True once the process has entered the kernel's exit. It becomes a zombie only later: a postmaster first wakes all
 * its backends, and then waits for the CPU behind them. It is false except on Linux.
 */
export function hasExited(pid: number): boolean {
  if (process.platform !== 'linux') return false;
  try {
    const line = statLineOf(String(pid));
    return (Number(line.slice(line.lastIndexOf(')')).split(' ')[7]) & exitingFlag) !== 0;
  } catch (error) {
    // Any other error, such as a lack of file descriptors, proves nothing.
    return codeOf(error) === 'ENOENT' || codeOf(error) === 'ESRCH';
  }
}

/** Has room for the fields from the pid to the flags. */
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
    const postmaster = readPidFile(path).pid;
    const isNamed = Number(entry) === postmaster || parent === postmaster;
    return isNamed && userOf(entry) === identity.directory?.uid;
  }
}

/** Reads the uid from the status file, because root owns the /proc directory of such a hidden process. */
function userOf(entry: string): bigint | null {
  const [, user] = /^Uid:\s+(\d+)/m.exec(readFileSync(`/proc/${entry}/status`, 'utf8')) ?? [];
  return user === undefined ? null : BigInt(user);
}

/** On systems other than Linux: the postmaster named in postmaster.pid, and its children. */
function fromPs(directory: string): readonly ServerProcess[] {
  const postmaster = readPidFile(directory).pid;
  if (postmaster === null) return [];
  const options = { encoding: 'utf8', maxBuffer: Number.POSITIVE_INFINITY } as const;
  const lines = execFileSync('ps', ['-axo', 'pid=,ppid=,state=,command='], options).split('\n');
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
