/** Copies the server's log to standard output, and keeps its file small. */
import { constants } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { fallbackLogFile } from '../process/log-file.js';

const pollMs = 250;
const largestFile = 2 ** 20;

export class ServerLogCopy {
  readonly #path: string;
  #place: { readonly inode: number; readonly offset: number } | null = null;
  #isEnding = false;
  readonly #copying: Promise<void>;

  /** The lines that the file has now are of an earlier start, and are left out. */
  constructor(dataDirectory: string) {
    this.#path = fallbackLogFile(dataDirectory);
    this.#copying = this.#follow();
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await this.#copying;
  }

  async #follow(): Promise<void> {
    await this.#withFile(async (file) => {
      const { ino, size } = await file.stat();
      this.#place = { inode: ino, offset: size };
    });
    while (!this.#isEnding) {
      await delay(pollMs);
      await this.#withFile((file) => this.#copy(file));
    }
  }

  /** The file is missing before the first start, and for a moment in a rewind or a copy. */
  async #withFile(work: (file: FileHandle) => Promise<void>): Promise<void> {
    const file = await open(this.#path, constants.O_RDWR | constants.O_NOFOLLOW).catch(() => null);
    if (file !== null)
      await work(file)
        .catch(() => undefined)
        .finally(() => file.close());
  }

  async #copy(file: FileHandle): Promise<void> {
    const { ino: inode, size } = await file.stat();
    let offset = this.#place?.inode === inode && this.#place.offset <= size ? this.#place.offset : 0;
    for (;;) {
      const { buffer, bytesRead } = await file.read({ position: offset });
      // A line that is still being written waits, so that no line of the worker lands in it.
      const length =
        buffer.subarray(0, bytesRead).lastIndexOf('\n') + 1 || (bytesRead === buffer.length ? bytesRead : 0);
      if (length === 0) break;
      await new Promise((resolve) => process.stdout.write(buffer.subarray(0, length), resolve));
      offset += length;
    }
    // The server appends, so it goes on at the start of the file.
    if (offset > largestFile && (await file.stat()).size === offset)
      offset = await file.truncate().then(() => 0);
    this.#place = { inode, offset };
  }
}
