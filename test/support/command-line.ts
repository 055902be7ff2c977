/** Runs `pgkeeper` as a child process, without the caller's PostgreSQL settings, and returns its output. */
import { type ChildProcess, spawn } from 'node:child_process';
import { tmpdir } from 'node:os';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import { optimizeLate } from '../../src/process/optimize-late.js';

// A test that runs commands mostly waits for them.
optimizeLate();

/** The bundle that users run. It starts in half the time of the compiled files. */
export const program = fileURLToPath(new URL('../../../dist/pgkeeper.js', import.meta.url));

/**
 * The environment of a worker whose jobs run more often (src/daemon/job-list.ts). The demo and the fault suite keep
 * the real periods. Each run costs CPU time, so only the jobs that tests wait for are listed.
 */
export const shortUpkeep = {
  PGKEEPER_TEST_PERIODS:
    'housekeeping=2000,slots=2000,archive=2000,logical-slots=2000,requests=1000,settings=1000,addresses=1000',
};

export interface Outcome {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

const timeoutMs = 60_000;

export function environment(extra: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  const own = Object.entries(process.env).filter(([name]) => !/^(PG|PGKEEPER_)/.test(name));
  // Ignore the password file of the user who runs the tests, and how full that user's disk is.
  const ignored = { PGPASSFILE: '/nonexistent', PGKEEPER_TEST_UNWATCHED_DISK: tmpdir() };
  return { ...Object.fromEntries(own), ...ignored, ...extra };
}

export function pgkeeper(
  args: readonly string[],
  extra: Readonly<Record<string, string>> = {},
  path = program,
): Promise<Outcome> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [path, ...args], {
      env: environment(extra),
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const timer = setTimeout(() => child.kill('SIGKILL'), timeoutMs);
    let out = '';
    let err = '';
    child.stdout.on('data', (chunk: Buffer) => {
      out += chunk.toString();
    });
    child.stderr.on('data', (chunk: Buffer) => {
      err += chunk.toString();
    });
    child.on('error', reject);
    child.on('close', (code) => {
      clearTimeout(timer);
      resolve({ code, out, err });
    });
  });
}

/** A running command and its output so far. It is killed when the test that started it ends. */
export interface Running {
  readonly child: ChildProcess;
  readonly out: () => string;
  readonly ended: Promise<number | null>;
}

export function start(args: readonly string[], extra: Readonly<Record<string, string>> = {}): Running {
  return running(
    spawn(process.execPath, [program, ...args], {
      env: environment(extra),
      stdio: ['ignore', 'pipe', 'pipe'],
    }),
  );
}

/**
 * Like `start`, but on a terminal, using script(1). Its input counts as typed. No argument may contain a
 * single quote.
 */
export function startOnTerminal(args: readonly string[]): Running {
  const line = [process.execPath, program, ...args].map((word) => `'${word}'`).join(' ');
  return running(
    spawn('script', ['--quiet', '--return', '--command', line, '/dev/null'], { env: environment() }),
  );
}

function running(child: ChildProcess): Running {
  after(() => child.kill('SIGKILL'));
  let out = '';
  for (const stream of [child.stdout, child.stderr])
    stream?.on('data', (chunk: Buffer) => {
      out += chunk.toString();
    });
  const ended = new Promise<number | null>((resolve) => {
    child.on('close', (code) => resolve(code));
  });
  return { child, out: () => out, ended };
}
