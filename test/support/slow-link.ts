/**
 * A slow or lossy link, made by a process that delays every frame and drops some. It replaces tc's netem,
 * which the kernels of small virtual machines often lack.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export interface WireQuality {
  /** One way, ms. */
  readonly delayMs: number;
  /** Maximum extra delay, ms. */
  readonly jitterMs?: number;
  readonly lossPercent?: number;
}

const program = fileURLToPath(new URL('../../../test/support/slow-link.pl', import.meta.url));

export function whyNoSlowLinks(): string | null {
  return existsSync('/usr/bin/perl') ? null : 'delay and loss need perl';
}

/** `join` resolves once frames are relayed. The relay stops on `end`, or when this process exits. */
export class SlowLink {
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  static join(one: string, other: string, quality: WireQuality): Promise<SlowLink> {
    const { delayMs, jitterMs = 0, lossPercent = 0 } = quality;
    const child = spawn('perl', [program, one, other, ...[delayMs, jitterMs, lossPercent].map(String)], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    return new Promise((resolve, reject) => {
      child.once('error', reject);
      child.once('exit', (code) => reject(new Error(`slow-link.pl ended with code ${code}`)));
      child.stdout?.once('data', () => resolve(new SlowLink(child)));
    });
  }

  end(): void {
    this.#child.removeAllListeners('exit');
    this.#child.kill('SIGKILL');
  }
}
