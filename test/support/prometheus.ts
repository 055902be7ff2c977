/** A real Prometheus on loopback with the shipped configuration, and promtool. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { freePort } from '../../src/testbed/free-port.js';
import { atExit } from './at-exit.js';

export const deployFolder = fileURLToPath(new URL('../../../deploy/', import.meta.url));

export interface Sample {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

export function isInstalled(program: 'prometheus' | 'promtool'): boolean {
  return spawnSync(program, ['--version']).status === 0;
}

export function assertPromtoolAccepts(args: readonly string[], input = ''): void {
  const options = { cwd: join(deployFolder, 'prometheus'), input, encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync('promtool', args, options);
  assert.equal(status, 0, stdout + stderr);
}

export class TestPrometheus {
  readonly #folder = mkdtempSync(join(tmpdir(), 'pgkeeper-prometheus-'));
  readonly #address: string;
  readonly #child: ChildProcess;

  static async start(targets: readonly string[], token: string): Promise<TestPrometheus> {
    return new TestPrometheus(`127.0.0.1:${await freePort('127.0.0.1')}`, targets, token);
  }

  private constructor(address: string, targets: readonly string[], token: string) {
    this.#address = address;
    const shipped = join(deployFolder, 'prometheus');
    const configuration = readFileSync(join(shipped, 'prometheus.yml'), 'utf8')
      .replaceAll(/targets: .*/g, `targets: ${JSON.stringify(targets)}`)
      .replaceAll('TOKEN', token)
      .replaceAll('15s', '1s');
    assert.doesNotMatch(configuration, /10\.0\.0\./, 'every example address was replaced');
    writeFileSync(join(this.#folder, 'prometheus.yml'), configuration);
    copyFileSync(join(shipped, 'pgkeeper-alerts.yml'), join(this.#folder, 'pgkeeper-alerts.yml'));
    const args = [
      '--config.file=prometheus.yml',
      '--storage.tsdb.path=data',
      `--web.listen-address=${address}`,
    ];
    this.#child = spawn('prometheus', args, { cwd: this.#folder, stdio: 'ignore' });
    atExit(() => this.#child.kill('SIGKILL'));
  }

  /** Throws if Prometheus refuses the expression. */
  async query(expression: string): Promise<readonly Sample[]> {
    const response = await fetch(
      `http://${this.#address}/api/v1/query?query=${encodeURIComponent(expression)}`,
    );
    const body = await response.text();
    assert.equal(response.status, 200, body);
    const { data } = JSON.parse(body) as {
      data: { result: { metric: Record<string, string>; value: [number, string] }[] };
    };
    return data.result.map(({ metric, value }) => ({ labels: metric, value: Number(value[1]) }));
  }

  async remove(): Promise<void> {
    if (this.#child.kill('SIGKILL')) await once(this.#child, 'exit');
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
