/**
 * Holds a data directory open by a file descriptor. While this process lives, it refers to the same directory
 * even if that is renamed or its path is reused. Linux only.
 */
import { closeSync, fstatSync, openSync } from 'node:fs';

export class HeldDirectory {
  readonly #descriptor: number;

  /** Throws if the directory does not exist. */
  constructor(path: string) {
    this.#descriptor = openSync(path, 'r');
  }

  /** A path to the directory that stays valid after a rename. */
  get path(): string {
    return `/proc/self/fd/${this.#descriptor}`;
  }

  /** A deleted directory accepts no more files. */
  isDeleted(): boolean {
    return fstatSync(this.#descriptor).nlink === 0;
  }

  release(): void {
    closeSync(this.#descriptor);
  }
}
