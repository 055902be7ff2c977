/**
 * Shifts the wall clock of single hosts with a preloaded library (wall-clock.c). Monotonic clocks are
 * unaffected.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const source = fileURLToPath(new URL('../../../test/support/wall-clock.c', import.meta.url));

export function whyNoWallClocks(): string | null {
  if (process.platform !== 'linux') return 'clock jumps need Linux';
  const compiler = spawnSync('cc', ['--version'], { stdio: 'ignore' });
  return compiler.status === 0 ? null : 'clock jumps need a C compiler (apt-get install gcc libc6-dev)';
}

export class WallClocks {
  readonly #folder: string;
  readonly #library: string;

  constructor() {
    this.#folder = mkdtempSync(join(tmpdir(), 'pgkeeper-clocks-'));
    // The servers run as an ordinary user.
    chmodSync(this.#folder, 0o755);
    this.#library = join(this.#folder, 'wall-clock.so');
    execFileSync('cc', ['-shared', '-fPIC', '-O2', '-o', this.#library, source, '-ldl'], { stdio: 'pipe' });
  }

  /** The environment for a host's processes. Its clock is correct until `set` is called. */
  environmentOf(host: string): Readonly<Record<string, string>> {
    writeFileSync(this.#offsetOf(host), Buffer.alloc(8));
    return { LD_PRELOAD: this.#library, TESTBED_CLOCK_OFFSET: this.#offsetOf(host) };
  }

  /** Sets a host's clock `seconds` ahead of this machine's, with immediate effect. */
  set(host: string, seconds: number): void {
    const bytes = Buffer.alloc(8);
    bytes.writeBigInt64LE(BigInt(seconds));
    // Overwrite in place, because the file is memory-mapped.
    writeFileSync(this.#offsetOf(host), bytes, { flag: 'r+' });
  }

  remove(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #offsetOf(host: string): string {
    return join(this.#folder, host);
  }
}
