/** Saturates the processors and the disk of this machine, and keeps a server busy with pgbench. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, statfsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import type { TestServer } from '../../src/testbed/server.js';
import { atExit } from './at-exit.js';

const tmpfsMagic = 0x01021994;
/** The big file, and the tables and WAL of three servers. */
const neededBytes = 12 * 2 ** 30;
const loopsPerProcessor = 3;

/** Why the disk of `folder` cannot be saturated; null = it can. */
export function whyNoSaturation(folder: string): string | null {
  const { type, bavail, bsize } = statfsSync(folder);
  if (type === tmpfsMagic) return `${folder} is in memory, not on a disk`;
  return bavail * bsize < neededBytes ? `${folder} has less than 12 GB free` : null;
}

export class Saturation {
  /** The programs that failed, with their last output. */
  readonly failures: string[] = [];
  readonly #file: string;
  readonly #children = new Set<ChildProcess>();
  readonly #loops: Promise<void>[] = [];
  #isOver = false;

  /** Starts the load. The big file is written in `folder`. */
  constructor(folder: string, server: TestServer) {
    this.#file = join(folder, 'ballast');
    atExit(() => this.#kill());
    for (let i = 0; i < loopsPerProcessor * availableParallelism(); i++)
      this.#repeat(() => this.#run('sh', ['-c', 'while :; do :; done']));
    this.#repeat(() =>
      this.#run('dd', ['if=/dev/zero', `of=${this.#file}`, 'bs=1M', 'count=1500', 'conv=fsync']),
    );
    const pgbench = join(server.installation.binDirectory, 'pgbench');
    this.#repeat(async () => {
      if (!(await this.#run(pgbench, ['-i', '-q', '-s', '30', server.conninfo()]))) return;
      await this.#run(pgbench, ['-c', '32', '-T', '20', server.conninfo()]);
    });
  }

  /** Repeats `round` until the end, or until any program has failed. */
  #repeat(round: () => Promise<unknown>): void {
    const loop = async (): Promise<void> => {
      while (!this.#isOver && this.failures.length === 0) await round();
    };
    this.#loops.push(loop());
  }

  async #run(program: string, args: readonly string[]): Promise<boolean> {
    if (this.#isOver) return false;
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] });
    this.#children.add(child);
    let output = '';
    child.stderr.on('data', (text: Buffer) => {
      output = `${output}${text}`.slice(-300);
    });
    const [code] = await once(child, 'close').catch((error: unknown) => [String(error)]);
    this.#children.delete(child);
    if (code !== 0 && !this.#isOver) this.failures.push(`${program} ended with ${code}: ${output}`);
    return code === 0;
  }

  #kill(): void {
    this.#isOver = true;
    for (const child of this.#children) child.kill('SIGKILL');
  }

  async end(): Promise<void> {
    this.#kill();
    await Promise.all(this.#loops);
    rmSync(this.#file, { force: true });
  }
}
