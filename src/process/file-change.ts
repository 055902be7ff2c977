/** Waits for the next change of one file, so that a job need not read it all the time. */
import { type FSWatcher, watch } from 'node:fs';

export class FileChange {
  readonly #path: string;
  readonly #onChange: () => void;
  #watcher: FSWatcher | null = null;

  constructor(path: string, onChange: () => void) {
    this.#path = path;
    this.#onChange = onChange;
  }

  get isWatched(): boolean {
    return this.#watcher !== null;
  }

  /**
   * The watch ends with the first change, because that may have replaced the file. Returns false if the file is
   * missing, or the system has no watch left.
   */
  start(): boolean {
    const changed = (): void => {
      this.stop();
      this.#onChange();
    };
    try {
      this.#watcher ??= watch(this.#path, { persistent: false }, changed).on('error', changed);
      return true;
    } catch {
      return false;
    }
  }

  stop(): void {
    this.#watcher?.close();
    this.#watcher = null;
  }
}
