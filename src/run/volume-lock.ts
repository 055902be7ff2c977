/**
 * Lets one container at a time use a data directory. postmaster.pid and the locks of single-worker.ts end at the border
 * of a namespace. A lock of flock(2) belongs to a file, so every container on the volume meets it.
 *
 * Two things are locked. A file beside the data directory outlasts a copy that replaces the directory. The directory
 * itself is all that the containers share if it is a mount point, and its lock outlasts a removal of that file.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, existsSync, fstatSync, openSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { mayWrite, ownerFor, type ServerOwner } from '../host/machine/owner.js';
import { withRightsOf } from '../process/change-user.js';
import { isMountPoint } from '../process/copy/outside-paths.js';
import { besideOf, mayLieBeside } from '../process/copy/unfinished-data.js';
import { hasCode } from '../process/files/access.js';
import { placeOf, runIsClaimed } from '../process/single-worker.js';
import { type CommandFailure, refused } from '../terminal/exit-codes.js';
import { messageOf } from '../text/error-text.js';
import { holdersHere, killHoldersHere, startHolder } from './lock-holder.js';

const renewMs = 1000;
/** The time for a killed holder to exit. */
const takeOverMs = 2000;

type Warn = (text: string) => void;

const lockFileOf = (place: string): string => besideOf(place, 'pgkeeper-lock');

export function volumeInUse(dataDirectory: string): CommandFailure {
  return refused(
    `another pgkeeper run uses ${dataDirectory}, or its server still does; nothing was changed`,
    [
      'Two servers would destroy the data. Stop the other container first, or give this container its own volume.',
      'To run a command beside a running node, use "docker compose exec" or "kubectl exec".',
    ],
  );
}

/** False if another process has the lock. Node.js lacks the call, so flock(1) locks the descriptor that it inherits. */
async function flock(descriptor: number, waits: boolean): Promise<boolean> {
  const child = spawn('flock', [...(waits ? [] : ['-n']), '3'], {
    stdio: ['ignore', 'ignore', 'pipe', descriptor],
  });
  const timer = waits ? setTimeout(() => child.kill('SIGKILL'), takeOverMs) : undefined;
  let complaint = '';
  child.stderr?.setEncoding('utf8').on('data', (text: string) => (complaint += text));
  const [code] = await once(child, 'close').finally(() => clearTimeout(timer));
  if (code === 0) return true;
  if (child.killed || (code === 1 && complaint === '')) return false;
  throw new Error(complaint.trim() || `flock has ended with ${code ?? child.signalCode}`);
}

export class VolumeLock {
  readonly #place: string;
  readonly #owner: ServerOwner;
  readonly #warn: Warn;
  /** The paths to lock, with the flags to open them. NFS locks only a file that is open for writing. */
  readonly #paths = new Map<string, number>();
  readonly #opened = new Map<string, { readonly descriptor: number; readonly inode: bigint }>();
  readonly #warnings = new Set<string>();
  #holder: ChildProcess | null = null;

  private constructor(dataDirectory: string, warn: Warn) {
    const place = placeOf(dataDirectory);
    this.#place = place;
    this.#owner = ownerFor(dataDirectory);
    this.#warn = warn;
    if (!isMountPoint(place) && mayLieBeside(place) && mayWrite(this.#owner, dirname(place)))
      this.#paths.set(lockFileOf(place), constants.O_RDWR | constants.O_NOFOLLOW | constants.O_CREAT);
    this.#paths.set(place, constants.O_RDONLY | constants.O_DIRECTORY);
  }

  /**
   * Throws if the volume is in use, and has then changed no file. The caller has made sure that no other `run` is in
   * its own container.
   */
  static async take(dataDirectory: string, warn: Warn): Promise<VolumeLock> {
    const lock = new VolumeLock(dataDirectory, warn);
    // A killed `run` has left its server in this container, and this process takes over.
    const waits = killHoldersHere(lock.#place);
    const isFree =
      (await lock.#lockAll({ creates: false, waits })) &&
      (await lock.#lockAll({ creates: true, waits: false }));
    if (isFree) return lock;
    lock.#holder?.kill('SIGKILL');
    lock.leaveToHolder();
    throw volumeInUse(dataDirectory);
  }

  /** For the life of this process: locks a new data directory, and replaces a removed file or a killed holder. */
  async keep(): Promise<void> {
    for (let wasOurs = true; ; ) {
      await delay(renewMs, null, { ref: false });
      const isOurs = await this.#lockAll({ creates: true, waits: false });
      // A container that is being refused may have a lock for a moment.
      if (!isOurs && !wasOurs) this.#warnOnce(`another container has locked ${this.#place}; stop it at once`);
      wasOurs = isOurs;
    }
  }

  /** The locks then end with their holder, so that a later `run` in this container can take them over. */
  leaveToHolder(): void {
    for (const { descriptor } of this.#opened.values()) closeSync(descriptor);
    this.#opened.clear();
  }

  /** False if another process has one of the locks. */
  async #lockAll({ creates, waits }: { creates: boolean; waits: boolean }): Promise<boolean> {
    for (const [path, flags] of this.#paths)
      try {
        if (!(await this.#lock(path, creates ? flags : flags & ~constants.O_CREAT, waits))) return false;
        if (this.#holder?.exitCode !== null || this.#holder.signalCode !== null) this.#replaceHolder();
      } catch (error) {
        this.#warnUnlocked(path, error);
      }
    return true;
  }

  /** A missing path needs no lock. */
  async #lock(path: string, flags: number, waits: boolean): Promise<boolean> {
    // The disk may hang, so only this asynchronous call is made while nothing changes.
    const present = await stat(path, { bigint: true }).catch((error: unknown) => {
      if (!hasCode(error, 'ENOENT')) throw error;
    });
    const former = this.#opened.get(path);
    if (present === undefined ? (flags & constants.O_CREAT) === 0 : present.ino === former?.inode)
      return true;
    const descriptor = withRightsOf(this.#owner, () => openSync(path, flags, 0o600));
    if ((await flock(descriptor, waits).catch((error) => this.#warnUnlocked(path, error))) === false) {
      closeSync(descriptor);
      return false;
    }
    this.#opened.set(path, { descriptor, inode: fstatSync(descriptor, { bigint: true }).ino });
    if (former !== undefined) closeSync(former.descriptor);
    this.#replaceHolder();
    return true;
  }

  #replaceHolder(): void {
    const former = this.#holder;
    const descriptors = [...this.#opened.values()].map(({ descriptor }) => descriptor);
    if (descriptors.length > 0) this.#holder = startHolder(this.#place, this.#owner, descriptors);
    former?.kill('SIGKILL');
  }

  #warnUnlocked(path: string, error: unknown): void {
    this.#warnOnce(
      `${path} cannot be locked (${messageOf(error)}). Make sure that no second container uses this volume, because two servers would destroy the data`,
    );
  }

  #warnOnce(text: string): void {
    if (!this.#warnings.has(text)) this.#warn(text);
    this.#warnings.add(text);
  }
}

/**
 * For a command that changes a data directory or starts its server. It may be in a one-off container, where a running
 * node looks stopped. Does nothing unless `pgkeeper run` has used the directory.
 */
export async function lockVolumeForCommand(dataDirectory: string, warn: Warn): Promise<void> {
  if (process.platform !== 'linux' || !existsSync(dirname(dataDirectory))) return;
  const place = placeOf(dataDirectory);
  if (![lockFileOf(place), join(place, 'pgkeeper.run.json')].some(existsSync)) return;
  // Within one container, the commands see the server and each other.
  if ((await runIsClaimed(place)) || holdersHere(place).length > 0) return;
  (await VolumeLock.take(dataDirectory, warn)).leaveToHolder();
}
