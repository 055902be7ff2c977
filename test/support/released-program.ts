/** Builds the program and SQL objects of a past release from git history, in a temporary folder. */
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { compareMinor } from '../../src/postgres/registry/schema-version.js';
import { packageFolder } from './extension-files.js';
import { installation } from './registry-servers.js';

/** The commit of each release. */
export const releases: Readonly<Record<string, string>> = {
  '0.1.0': '7eb9db6',
  '0.2.0': '052a132',
  '0.3.0': 'dca8a8db',
  '0.4.0': 'dfc1c4ea',
  '0.5.0': '464f92a1',
  '0.6.0': '8f9ca95a',
  '0.7.0': 'eab39ff8',
  '0.8.0': 'e4fb6a32',
  '0.9.0': '68cdf695',
};

export const lastRelease = Object.keys(releases).at(-1) ?? '';

/** On a newer PostgreSQL than it supports, a release refuses to create a node, and misreads pg_control. */
export function whyNoNodesOf(version: string): string | false {
  const newestMajor = compareMinor(version, '0.5.0') < 0 ? 18 : 19;
  return installation.major > newestMajor && `${version} does not support PostgreSQL ${installation.major}`;
}

export class ReleasedProgram {
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** Returns null if the git history is missing, as in a package or a shallow clone. */
  static build(version: string): ReleasedProgram | null {
    const commit = releases[version] ?? '';
    const git = (...args: readonly string[]) =>
      spawnSync('git', ['-C', packageFolder, ...args], { maxBuffer: 100_000_000 });
    const archive = git('archive', commit);
    if (archive.status !== 0) return null;
    const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-released-'));
    // Root's commands become the owner of the server.
    chmodSync(folder, 0o755);
    execFileSync('tar', ['x', '-C', folder], { input: archive.stdout });
    symlinkSync(join(packageFolder, 'node_modules'), join(folder, 'node_modules'));
    execFileSync(process.execPath, [join(folder, 'scripts', 'build.mjs')], { stdio: 'pipe' });
    return new ReleasedProgram(folder);
  }

  get path(): string {
    return join(this.#folder, 'dist', 'pgkeeper.js');
  }

  get migrations(): string {
    return join(this.#folder, 'migrations');
  }

  get extension(): string {
    return join(this.#folder, 'extension');
  }

  get grants(): string {
    return join(this.#folder, 'deploy', 'grants.sql');
  }

  /** The text of the file. */
  get haproxyCfg(): string {
    return readFileSync(join(this.#folder, 'deploy', 'haproxy.cfg'), 'utf8');
  }

  end(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
