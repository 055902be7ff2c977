/**
 * The processes of one PostgreSQL server, found by their working directory: PostgreSQL runs all of them in its data
 * directory, also those whose postmaster is gone. Zombies are dead; stopped processes are alive.
 */
import { execFileSync } from 'node:child_process';
import { type BigIntStats, readdirSync, readFileSync, readlinkSync, realpathSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { textOf } from './text-of.js';

export interface ServerProcess {
  readonly pid: number;
  readonly parent: number;
  /** As `ps` shows it, such as "postgres: walreceiver streaming 0/3000060"; '' = gone. Read when asked for: the kernel may let that wait. */
  readonly title: string;
}

/** All living processes of the server in that directory. An unreadable entry belongs to another user's program. */
export function serverProcesses(dataDirectory: string): readonly ServerProcess[] {
  return process.platform === 'linux' ? fromProc(dataDirectory) : fromPs(dataDirectory);
}

/**
 * Compared by inode: a directory that was renamed under a running server is still the same. Only the directories of PostgreSQL's own
 * processes are asked for: one whose mount does not answer would hold up whoever asks, and must not keep a server from being ended.
 */
function fromProc(dataDirectory: string): readonly ServerProcess[] {
  const found: ServerProcess[] = [];
  const identity = identityOf(dataDirectory);
  for (const entry of readdirSync('/proc')) {
    if (!/^\d+$/.test(entry)) continue;
    try {
      const stat = readFileSync(`/proc/${entry}/stat`, 'utf8');
      const [, name = '', state = '', parent = '0'] = /^\d+ \((.*)\) (\S) (\d+)/s.exec(stat) ?? [];
      // Packages that start it through a script give it a name around the usual one.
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
      // Gone meanwhile, or not ours to see.
    }
  }
  return found;
}

interface Identity {
  /** Null where its disk answers nothing any more, and was never seen before. */
  readonly directory: BigIntStats | null;
  readonly isGone: boolean;
  /** As the kernel names it, without links: all that can be compared on a lost disk. */
  readonly place: string;
}

const identities = new Map<string, Identity & { readonly directory: BigIntStats }>();

/**
 * What every look at a file says on a file system that shut itself down (XFS after an error of its log), on a network file system that is
 * gone, and on one in user space whose program died. The processes in it live on, and a server goes on acknowledging.
 */
const lostDisk: ReadonlySet<unknown> = new Set(['EIO', 'ESTALE', 'ENOTCONN']);

const codeOf = (error: unknown) => (error as NodeJS.ErrnoException).code;

/** Where a descriptor leads, also after its directory was renamed; null: the path is an ordinary one. */
const placeHeld = (path: string) => (path.startsWith('/proc/') ? readlinkSync(path) : null);

/** Of a directory that is gone (removed, its disk lost) the last one known: its server may run on. */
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

/** The next directory that is made may get the number of one that is gone: then only the time of birth tells them apart. */
function isSame({ directory, isGone }: Identity, other: BigIntStats): boolean {
  if (other.ino !== directory?.ino || other.dev !== directory.dev) return false;
  return !isGone || other.birthtimeNs === directory.birthtimeNs;
}

/**
 * A server with capabilities of its own (systemd's AmbientCapabilities) hides its directory from the same user: then it is the one that
 * postmaster.pid names, with its children.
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

/** The directory in /proc belongs to root where the process hides: only its status tells. */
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

/** Elsewhere: the postmaster named in postmaster.pid, and its children. */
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

function kill(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/** SIGKILL to every process of the server until a look finds none. False when some are left after `boundMs`. */
export async function endAllProcesses(dataDirectory: string, boundMs: number): Promise<boolean> {
  const until = performance.now() + boundMs;
  for (;;) {
    const left = serverProcesses(dataDirectory);
    if (left.length === 0) return true;
    if (performance.now() > until) return false;
    // Stopped first, so that none reacts to the death of another. It would log that, and with the log on a
    // frozen disk it would hang there and keep its connection open.
    for (const { pid } of left) kill(pid, 'SIGSTOP');
    for (const { pid } of left) kill(pid, 'SIGKILL');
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

/** Ends the WAL receiver, so that the startup process asks primary_conninfo again. */
export function endWalReceiver(dataDirectory: string): void {
  endThose(dataDirectory, /^postgres: .*\bwalreceiver\b/);
}

export function endWalSenders(dataDirectory: string): void {
  endThose(dataDirectory, /^postgres: .*\bwalsender\b/);
}

function endThose(dataDirectory: string, titles: RegExp): void {
  for (const { pid, title } of serverProcesses(dataDirectory)) if (titles.test(title)) kill(pid, 'SIGTERM');
}
