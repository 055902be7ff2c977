/**
 * A shell that stays running and starts each test write. Node.js blocks its event loop until a new process
 * runs its program, which takes up to some hundred milliseconds on a saturated machine.
 */
import { statSync } from 'node:fs';
import { Socket } from 'node:net';
import { resolve } from 'node:path';
import { startResident } from '../run-command.js';

/** Each line of input has the arguments of one dd. The subshell keeps the file system busy only meanwhile. */
const script = `while read -r words; do (cd "$1" && exec dd $words) </dev/null >/dev/null 2>&1; echo $?; done`;

interface Running {
  readonly owner: number;
  readonly input: Socket;
  readonly output: Socket;
}

export class WriteShell {
  readonly #folder: string;
  #running: Running | null = null;

  constructor(folder: string) {
    this.#folder = resolve(folder);
  }

  /**
   * Runs dd in the folder, as its owner, and returns whether it succeeded. Call it once at a time. The
   * arguments must be plain words.
   */
  async dd(args: readonly string[]): Promise<boolean> {
    const { uid } = statSync(this.#folder);
    if (this.#running?.owner !== uid || this.#running.output.destroyed) this.#restart(uid);
    if (this.#running === null) return false;
    const { input, output } = this.#running;
    return new Promise((settle) => {
      const finish = (status: unknown): void => {
        output.off('data', finish).off('close', finish).unref();
        settle(String(status).trim() === '0');
      };
      output.on('data', finish).on('close', finish).ref();
      input.write(`${args.join(' ')}\n`);
    });
  }

  /** A shell exits at the end of its input, and so also when this process ends. */
  #restart(owner: number): void {
    this.#running?.input.destroy();
    this.#running = null;
    const child = startResident('/bin/sh', ['-c', script, 'pgkeeper-disk-probe', this.#folder], this.#folder);
    if (!(child?.stdin instanceof Socket && child.stdout instanceof Socket)) return;
    for (const pipe of [child.stdin, child.stdout]) pipe.on('error', () => undefined).unref();
    this.#running = { owner, input: child.stdin, output: child.stdout.resume() };
  }
}
