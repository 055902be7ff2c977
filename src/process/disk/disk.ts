/**
 * The disks of the local server: does a write there finish?
 *
 * A child process does each test write. A thread that waits for a frozen file system cannot be killed, so it
 * would keep the worker from exiting, and the worker's sockets would stay open.
 */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import { messageOf } from '../../text/error-text.js';
import { replaceFileAsync } from '../files/durable-async.js';
import { describeFailure, runProgram } from '../run-command.js';
import { WriteShell } from './write-shell.js';

export type DiskPath = 'data' | 'wal';

/**
 * The files stay and are overwritten in place: that works on a full disk, and no backup sees a file vanish.
 * The one for the WAL is hidden in archive_status, so that nothing that lists WAL segments finds it.
 */
const testFiles: Readonly<Record<DiskPath, string>> = {
  data: 'pgkeeper.probe',
  wal: 'pg_wal/archive_status/.pgkeeper.probe',
};

export interface TestWrite {
  /** Monotonic ms. */
  readonly startedAt: number;
  /** Resolves with null, or with why the write failed. Never rejects. */
  readonly done: Promise<string | null>;
}

export class Disk {
  readonly dataDirectory: string;
  readonly #running = new Map<DiskPath, TestWrite>();
  readonly #shells: Readonly<Record<DiskPath, WriteShell>> | null;
  #flush: 'fdatasync' | 'fsync' = 'fdatasync';

  /** `isWatched`: test writes are frequent, so a shell stays running for each place. */
  constructor(dataDirectory: string, isWatched = false) {
    this.dataDirectory = dataDirectory;
    this.#shells = isWatched
      ? { data: new WriteShell(dataDirectory), wal: new WriteShell(dataDirectory) }
      : null;
  }

  pathOf(place: DiskPath): string {
    return place === 'data' ? this.dataDirectory : join(this.dataDirectory, 'pg_wal');
  }

  /** Starts a test write, or returns the running one, so that processes do not pile up on a hung disk. */
  write(place: DiskPath): TestWrite {
    const running = this.#running.get(place);
    if (running !== undefined) return running;
    const startedAt = performance.now();
    const done = this.#write(place)
      .catch(messageOf)
      .finally(() => this.#running.delete(place));
    this.#running.set(place, { startedAt, done });
    return { startedAt, done };
  }

  /** How long the running test write has been waiting; 0 if there is none. */
  waitingMs(place: DiskPath): number {
    const running = this.#running.get(place);
    return running === undefined ? 0 : performance.now() - running.startedAt;
  }

  /** Whether a test write ends within `timeoutMs` of its start. A write that fails has ended, too. */
  responds(place: DiskPath, timeoutMs: number): Promise<boolean> {
    const { done } = this.write(place);
    const leftMs = Math.max(0, timeoutMs - this.waitingMs(place));
    // After a delay of this process, timers run before the end of the write is noticed.
    const late = delay(leftMs, undefined, { ref: false }).then(() => nextTurn(false));
    return Promise.race([done.then(() => true), late]);
  }

  /** Resolves when a test write has ended on both disks, however long that takes. */
  async untilResponding(): Promise<void> {
    await Promise.all([this.write('data').done, this.write('wal').done]);
  }

  /** Replaces a file in the data directory if its text differs, and only after a test write has ended. */
  async updateFile(path: string, text: string): Promise<void> {
    if ((await readFile(path, 'utf8').catch(() => null)) === text) return;
    await this.write('data').done;
    await replaceFileAsync(path, text);
  }

  async #write(place: DiskPath): Promise<string | null> {
    // An empty directory may be waiting for a base backup, and must stay empty.
    if (!existsSync(join(this.dataDirectory, 'PG_VERSION'))) return null;
    const argsOf = (flush: string) => [
      'if=/dev/zero',
      `of=${testFiles[place]}`,
      'bs=512',
      'count=1',
      `conv=notrunc,${flush}`,
    ];
    if (await this.#shells?.[place].dd(argsOf(this.#flush))) return null;
    // The shell gives no reason for a failure, so the write is repeated without it.
    const dd = (flush: string) =>
      runProgram('dd', argsOf(flush), {
        timeoutMs: null,
        asOwnerOf: this.dataDirectory,
        cwd: this.dataDirectory,
      });
    const result = await dd(this.#flush);
    if (result.ok) return null;
    // The dd of BusyBox and of the BSDs has no fdatasync.
    if (this.#flush === 'fsync' || !(await dd('fsync')).ok) return describeFailure('dd', result, null);
    if (result.output.includes('fdatasync')) this.#flush = 'fsync';
    return null;
  }
}
