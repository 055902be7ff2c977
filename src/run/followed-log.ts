/**
 * Reads a log file to which a server appends, and frees the space of what it has passed on. A truncation would lose the
 * lines that are written at that moment, so it punches a hole. A pipe would stop the server whenever its reader hangs.
 */
import { constants } from 'node:fs';
import { type FileHandle, lstat, open, readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { replaceFileAsync } from '../process/files/durable-async.js';
import { runProgram } from '../process/run-command.js';

const pieceBytes = 2 ** 16;
const followingBytes = 4096;
/** The worker reads the end of the log after a failed start. */
const keptBytes = 2 ** 17;
const freedAtBytes = 2 ** 20;
const truncatedAtBytes = 2 ** 24;
const flags = constants.O_RDWR | constants.O_NOFOLLOW;
const ignore = (): null => null;

/** Ends the record. Without it, a container of 0.9.0 takes this one's server for a stranger's. */
const lockingMark = 'locks';

const recordOf = (path: string): string => `${path}.copied`;

/** Both texts are Latin-1, which keeps the bytes of every encoding. `following` will be passed again. */
type Print = (lines: string, following: string) => Promise<unknown>;

export class FollowedLog {
  readonly #path: string;
  /** Has the file's inode and the offset, so that the next start prints the last lines of a killed container. */
  readonly #record: string;
  readonly #print: Print;
  #file: FileHandle | null = null;
  #offset = 0;
  #freed = 0;
  #earlierSize = 0;
  #hasWarned = false;

  constructor(path: string, print: Print) {
    this.#path = path;
    this.#record = recordOf(path);
    this.#print = print;
  }

  /** Without a record, the lines that the file has now count as printed. */
  async resume(): Promise<void> {
    this.#file = await open(this.#path, flags).catch(ignore);
    const stats = await this.#file?.stat().catch(ignore);
    if (!stats) return;
    const [inode, offset = 0] = (await readFile(this.#record, 'utf8').catch(() => '')).split(' ').map(Number);
    this.#offset = inode === stats.ino && offset <= stats.size ? offset : stats.size;
  }

  /** The file is missing before the first start, and a rewind or a copy removes it. */
  async copy(): Promise<void> {
    this.#file ??= await open(this.#path, flags).catch(ignore);
    if (this.#file !== null) await this.#copyFrom(this.#file).catch(ignore);
  }

  async end(hasWriter: boolean): Promise<void> {
    for (let round = 0; round < 3; round++) await this.copy();
    const file = this.#file;
    if (file !== null && !hasWriter && this.#freed > 0) await this.#truncate(file).catch(ignore);
    await file?.close().catch(ignore);
  }

  async #copyFrom(file: FileHandle): Promise<void> {
    const present = await lstat(this.#path).catch(ignore);
    const { ino, size } = await file.stat();
    if (size < this.#offset) this.#beginAgain();
    if (present?.ino !== ino) {
      await this.#printUpTo(file, size);
      this.#file = null;
      this.#beginAgain();
      return file.close();
    }
    // Lines wait for one round, so that those that explain them have been written too.
    const before = this.#offset;
    await this.#printUpTo(file, this.#earlierSize);
    this.#earlierSize = size;
    if (this.#offset === before) return;
    await this.#note(file).catch(ignore);
    if (this.#offset - this.#freed > freedAtBytes) await this.#free(file);
  }

  #beginAgain(): void {
    [this.#offset, this.#freed, this.#earlierSize] = [0, 0, 0];
  }

  async #printUpTo(file: FileHandle, end: number): Promise<void> {
    while (this.#offset < end) {
      const wanted = Math.min(pieceBytes, end - this.#offset);
      const { buffer, bytesRead } = await file.read({
        buffer: Buffer.alloc(wanted + followingBytes),
        position: this.#offset,
      });
      const text = buffer.toString('latin1', 0, bytesRead);
      // A line that is still being written waits, so that no line of the worker lands in it.
      const length =
        text.lastIndexOf('\n', wanted - 1) + 1 || (wanted === pieceBytes ? Math.min(wanted, bytesRead) : 0);
      if (length === 0) return;
      // After a power cut, the record may point into the hole.
      await this.#print(text.slice(0, length).replace(/^\0+/, ''), text.slice(length));
      this.#offset += length;
    }
  }

  /** Only the first record is flushed: an outdated one repeats lines, and loses none. */
  async #note(file: FileHandle): Promise<void> {
    const text = `${(await file.stat()).ino} ${this.#offset} ${lockingMark}`.padEnd(48);
    const record = await open(this.#record, flags).catch(ignore);
    if (record === null) await replaceFileAsync(this.#record, text);
    else await record.write(text, 0).finally(() => record.close());
  }

  async #free(file: FileHandle): Promise<void> {
    const length = this.#offset - keptBytes;
    const args = ['--punch-hole', '--length', String(length), this.#path];
    const { ok } = await runProgram('fallocate', args, {
      timeoutMs: 10_000,
      asOwnerOf: dirname(this.#path),
    });
    this.#freed = length;
    if (ok || (await file.stat()).blocks * 512 < truncatedAtBytes) return;
    // A full volume would stop the server.
    if (!this.#hasWarned)
      await this.#print(
        "WARNING: fallocate cannot punch holes on this volume, so the server's log may lose a line every 16 MB; for a complete log, set logging_collector = on\n",
        '',
      );
    this.#hasWarned = true;
    for (let round = 0; round < 10; round++) await this.#printUpTo(file, (await file.stat()).size);
    await this.#truncate(file);
  }

  async #truncate(file: FileHandle): Promise<void> {
    await file.truncate();
    this.#beginAgain();
    await this.#note(file);
  }
}
