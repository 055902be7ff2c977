/** The test runner retries a file that failed, unless the failure is a safety violation. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { packageFolder } from '../../support/extension-files.js';

const safety = new URL('../../support/safety.js', import.meta.url).href;
const rounds = pathToFileURL(join(packageFolder, 'scripts', 'rounds.mjs')).href;

/** Runs one round. Each of `bodies` is a test file in which `once(error)` throws in the first run only. */
function runRound(bodies: readonly string[]): { status: number | null; out: string; runs: number[] } {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-rounds-'));
  try {
    const files = bodies.map((body, i) => {
      const file = join(folder, `${i}.test.mjs`);
      const source = `import { appendFileSync, readFileSync } from 'node:fs';
        import { after, describe, test } from 'node:test';
        import { SafetyViolation, withLogs } from ${JSON.stringify(safety)};
        const counter = ${JSON.stringify(`${file}.runs`)};
        appendFileSync(counter, 'x');
        const once = (error) => { if (readFileSync(counter).length === 1) throw error; };
        ${body}`;
      writeFileSync(file, source);
      return file;
    });
    const runner = join(folder, 'runner.mjs');
    writeFileSync(
      runner,
      `import { finish, round } from ${JSON.stringify(rounds)};
       await round('round', ${JSON.stringify(files)}, { concurrency: 2, timeoutMs: 60000, secondTry: true });
       finish();`,
    );
    // With this variable, node:test takes the runner for a test file and runs nothing.
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
    const { status, stdout } = spawnSync(process.execPath, [runner], { encoding: 'utf8', env });
    return { status, out: stdout, runs: files.map((file) => readFileSync(`${file}.runs`).length) };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

const timeout = `test('slow', () => once(new Error('timed out waiting until a row is acknowledged')));`;

test('an ordinary failure is retried and reported, whatever its message', () => {
  const { status, out, runs } = runRound([timeout]);
  assert.deepEqual(runs, [2]);
  assert.equal(status, 0, out);
  assert.match(out, /failed at first, and passed when run again alone:\n {2}round: slow/);
});

test('a safety violation is never retried: without a message, with logs, in a step, in a hook', () => {
  const { status, out, runs } = runRound([
    `test('bare', () => once(new SafetyViolation()));`,
    `test('wrapped', () => once(withLogs(withLogs(new SafetyViolation(), 'logs'), 'more logs')));`,
    `describe('steps', () => { ${timeout} test('step', () => once(new SafetyViolation())); });`,
    `describe('hook', () => { test('fine', () => {}); after(() => once(new SafetyViolation())); });`,
    timeout,
  ]);
  assert.deepEqual(runs, [1, 1, 1, 1, 2]);
  assert.equal(status, 1, out);
  for (const name of ['bare', 'wrapped', 'step', 'hook'])
    assert.ok(out.includes(`round: ${name} (SAFETY VIOLATION)`), out);
});
