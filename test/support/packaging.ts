/** Helpers for the tests that build and install pgkeeper outside the checkout. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { chmodSync, cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { atExit } from './at-exit.js';
import { packageFolder } from './extension-files.js';
import { assertSafe } from './safety.js';

export interface Outcome {
  readonly status: number | null;
  /** stdout, then stderr. */
  readonly text: string;
}

export interface Place {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** Runs a program without the variables through which `npm test` would configure a nested npm. */
export function attempt(program: string, args: readonly string[], { cwd = '/', env }: Place = {}): Outcome {
  const isInherited = /^npm_(package|lifecycle|command|config_(local_|global_)?prefix)/;
  const inherited = Object.entries(process.env).filter(([name]) => !isInherited.test(name));
  const { status, stdout, stderr, error } = spawnSync(program, args, {
    cwd,
    env: { ...Object.fromEntries(inherited), ...env },
    encoding: 'utf8',
    maxBuffer: 100_000_000,
  });
  return { status, text: error?.message ?? `${stdout}${stderr}` };
}

/** Like `attempt`, but the program must succeed. Returns its output. */
export function succeed(program: string, args: readonly string[], place: Place = {}): string {
  const { status, text } = attempt(program, args, place);
  assert.equal(status, 0, `${program} ${args.join(' ')}\n${text}`);
  return text.trim();
}

export function isInstalled(program: string): boolean {
  return attempt('sh', ['-c', 'command -v "$1"', 'sh', program]).status === 0;
}

/** A folder that the user of the demo's servers can read. It is removed when the process exits. */
export function scratchFolder(parent: string = tmpdir()): string {
  const folder = mkdtempSync(join(parent, 'pgkeeper-packages-'));
  chmodSync(folder, 0o755);
  atExit(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Copies what a fresh clone has, with uncommitted changes. */
export function copySources(to: string): void {
  const generated = ['.git', 'build', 'dist', 'node_modules'];
  for (const name of readdirSync(packageFolder).filter((one) => !generated.includes(one)))
    cpSync(join(packageFolder, name), join(to, name), {
      recursive: true,
      filter: (path) => basename(path) !== 'node_modules',
    });
}

/** Runs `npm run package` for one format with a bundled Node.js, on the dist/ under test. Returns the path of the package. */
export function buildPackage(format: 'deb' | 'rpm' | 'tar', out: string): string {
  const script = join(packageFolder, 'scripts', 'package.mjs');
  const options = ['--no-build', '--format', format, '--runtime', 'bundled', '--out', out];
  const text = succeed(process.execPath, [script, ...options]);
  const file = /^(\/.*) \(\d+ MB\)$/m.exec(text)?.[1];
  assert.ok(file !== undefined, text);
  return file;
}

export function assertDemoWorked({ status, text }: Outcome): void {
  assertSafe(!/^of these lost +[1-9]/m.test(text), `the demo lost acknowledged rows:\n${text}`);
  assert.equal(status, 0, text);
  assert.match(text, /^of these lost +0$/m);
}
