// Runs one compiled test file in a process of its own. `run` of node:test is not used, because it gives all
// files one environment, and its timeout applies to a file in Node.js 20 but to a test in Node.js 24.

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { constants, setPriority, tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../setup.mjs';
import { mapStackTraces } from './bundles.mjs';
import { CpuMeter } from './cpu-time.mjs';
import { testNode } from './runtime.mjs';
import { SharedMemoryTracker } from './shared-memory.mjs';

const reporter = new URL('./outcome-reporter.mjs', import.meta.url).href;
/** The time that a file gets to clean up after SIGTERM. Removing three hosts can take two minutes. */
const cleanUpMs = 180_000;

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-results-'));
const running = new Set();
let started = 0;
let isInterrupted = false;

process.once('exit', () => {
  for (const child of running) signalGroup(child, 'SIGTERM');
  rmSync(folder, { recursive: true, force: true });
});
// The files have sessions of their own, so Ctrl-C does not reach them.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
  process.on(signal, async () => {
    isInterrupted = true;
    await Promise.all([...running].map(terminate));
    // Let runFile clean up first.
    setImmediate(() => process.exit(1));
  });

/** Signals the file's process and those of its children that have no session of their own. */
function signalGroup(child, signal) {
  try {
    process.kill(-child.pid, signal);
  } catch {
    // All of them have exited.
  }
}

async function terminate(child) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const timer = setTimeout(() => signalGroup(child, 'SIGKILL'), cleanUpMs);
  signalGroup(child, 'SIGTERM');
  await once(child, 'exit');
  clearTimeout(timer);
}

/** Lets the process use only the CPU time that no other process wants. */
function lowerPriority(pid) {
  setPriority(pid, constants.priority.PRIORITY_LOW);
  spawnSync('chrt', ['--idle', '--all-tasks', '--pid', '0', String(pid)]);
  try {
    // Linux shares the CPU among sessions first. A process's priority counts only within its session.
    writeFileSync(`/proc/${pid}/autogroup`, String(constants.priority.PRIORITY_LOW));
  } catch {
    // This system does not group sessions.
  }
}

function readOutcomes(path) {
  const lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n') : [];
  // The text after the last newline is empty, or was cut off.
  return lines.slice(0, -1).map((line) => JSON.parse(line));
}

/** Resolves to the file's output, its duration, its CPU time, and the outcomes of outcome-reporter.mjs. */
export async function runFile(
  { file, node = testNode(), environment = {} },
  { timeoutMs, inBackground = false },
) {
  started += 1;
  const [outputPath, outcomesPath] = ['output', 'outcomes'].map((name) => join(folder, `${started}.${name}`));
  const reporters = [
    ['--test-reporter=spec', '--test-reporter-destination=stdout'],
    [`--test-reporter=${reporter}`, `--test-reporter-destination=${outcomesPath}`],
  ];
  // Not a pipe: a server that outlives the file would keep it open.
  const output = openSync(outputPath, 'a');
  const { killProcessesIn } = await import('../../build/src/testbed/leftovers.js');
  const temporary = mkdtempSync(join(tmpdir(), 'file-'));
  // Servers run as another user.
  chmodSync(temporary, 0o1777);
  const began = performance.now();
  const meter = new CpuMeter(temporary);
  const sharedMemory = new SharedMemoryTracker(temporary);
  const child = spawn(node, [...reporters.flat(), file], {
    cwd: root,
    env: { ...process.env, ...environment, TMPDIR: temporary },
    stdio: ['ignore', output, output],
    detached: true,
  });
  closeSync(output);
  running.add(child);
  if (inBackground) lowerPriority(child.pid);
  let hasTimedOut = false;
  // A slow machine gets a longer T, and a file's waits grow with it.
  const limitMs = (timeoutMs * Number(environment.PGKEEPER_TEST_KEEPALIVE_MS ?? 1000)) / 1000;
  const timer = setTimeout(() => {
    hasTimedOut = true;
    void terminate(child);
  }, limitMs);
  const [code, signal] = await once(child, 'exit');
  clearTimeout(timer);
  running.delete(child);
  sharedMemory.sample();
  // A file that was killed has left its servers running.
  signalGroup(child, 'SIGKILL');
  killProcessesIn(temporary);
  sharedMemory.removeLeftovers();
  rmSync(temporary, { recursive: true, force: true, maxRetries: 3 });
  // Start no further file. The signal handler exits.
  if (isInterrupted) await new Promise(() => undefined);

  const outcomes = readOutcomes(outcomesPath);
  const text = mapStackTraces(readFileSync(outputPath, 'utf8'), file);
  if (hasTimedOut || (code !== 0 && !outcomes.some(({ outcome }) => outcome === 'failed'))) {
    const name = hasTimedOut
      ? `timed out after ${limitMs / 1000} s`
      : `ended with ${signal ?? `code ${code}`}`;
    outcomes.push({
      name,
      outcome: 'failed',
      reason: text.split('\n').slice(-30).join('\n'),
      isUnsafe: false,
      isOfFile: true,
    });
  }
  return { output: text, seconds: (performance.now() - began) / 1000, cpuSeconds: meter.stop(), outcomes };
}
