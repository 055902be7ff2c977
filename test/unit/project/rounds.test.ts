/** The test runner retries a file that failed, unless the failure is a safety violation. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { packageFolder } from '../../support/extension-files.js';

const safety = new URL('../../support/safety.js', import.meta.url).href;
const [rounds, summary] = ['rounds.mjs', 'summary.mjs'].map(
  (name) => pathToFileURL(join(packageFolder, 'scripts', 'tests', name)).href,
);

/** Runs one round. Each of `bodies` is a test file in which `once(error)` throws in the first run only. */
function runRound(
  bodies: readonly string[],
  timeoutMs = 60_000,
  isStrict = false,
): { status: number | null; out: string; runs: number[] } {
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
      `import { round } from ${JSON.stringify(rounds)};
       import { finish, refuseSecondTries } from ${JSON.stringify(summary)};
       if (${isStrict}) refuseSecondTries();
       const jobs = ${JSON.stringify(files)}.map((file) => ({ title: 'round', file }));
       await round('round', jobs, { concurrency: 2, timeoutMs: ${timeoutMs}, secondTry: true });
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
  assert.match(out, /failed at first, and needed a second try:\n {2}round: slow/);
  assert.match(out, /\nPassed only on the second try: round\n1 passed, 0 failed/);
});

test('a run that refuses second tries fails for a file that needed one, and only then', () => {
  const { status, out } = runRound([timeout], 60_000, true);
  assert.equal(status, 1, out);
  assert.match(out, /\nfailed:\n {2}round: passed only on its second try/);
  assert.equal(runRound([`test('fine', () => {});`], 60_000, true).status, 0);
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

test('a file fails if it crashes or hangs, also after tests that passed', () => {
  const crashes = runRound([`test('fine', () => {}); test('exits', () => process.exit(3));`]);
  assert.equal(crashes.status, 1, crashes.out);
  assert.match(crashes.out, /\nfailed:\n {2}round: ended with code 3/);
  const hangs = runRound([`test('fine', () => {}); setInterval(() => {}, 1000);`], 2000);
  assert.equal(hangs.status, 1, hangs.out);
  assert.match(hangs.out, /\nfailed:\n {2}round: timed out after 2 s/);
});

test('the summary names the slowest files, and every skipped test and suite with its reason', () => {
  const { status, out } = runRound([
    `test('fine', () => {}); test('one', { skip: 'no haproxy' }); describe('all', { skip: 'no root' }, () => {});`,
  ]);
  assert.equal(status, 0, out);
  assert.match(out, /the slowest files:\n +\d+ s +\d+ s of CPU {2}round\n/);
  assert.match(out, /skipped:\n {2}round: one: no haproxy\n {2}round: all: no root\n/);
  assert.match(out, /^1 passed, 0 failed, 2 skipped$/m);
});

test('the CPU time of a file includes a process that has left it', () => {
  const spin =
    'while (process.cpuUsage().user + process.cpuUsage().system < 2e6); require("fs").writeFileSync(process.argv[1], ""); setTimeout(() => {}, 60000)';
  const { status, out } = runRound([
    `import { spawnSync } from 'node:child_process';
     import { existsSync } from 'node:fs';
     import { setTimeout as delay } from 'node:timers/promises';
     test('leaves', async () => {
       const done = process.env.TMPDIR + '/done';
       spawnSync('sh', ['-c', '"$@" &', 'sh', process.execPath, '-e', ${JSON.stringify(spin)}, done], { stdio: 'ignore' });
       while (!existsSync(done)) await delay(50);
       await delay(2500);
     });`,
  ]);
  assert.equal(status, 0, out);
  assert.match(out, / [23] s of CPU {2}round\n/);
});

const hasSegments = existsSync('/proc/sysvipc/shm') && spawnSync('perl', ['-v']).status === 0;

test("a killed process's shared memory is removed, and a stranger's stays", {
  skip: !hasSegments && 'it needs Linux and perl',
}, (context) => {
  const { status, out } = runRound([
    `import { spawnSync } from 'node:child_process';
     const script = '$| = 1; print 0 + (shmget(0, 56, 0600) // die); sleep 2; kill 9, $$';
     const leak = (cwd) => spawnSync('perl', ['-e', script], { cwd, env: { PATH: process.env.PATH } }).stdout;
     test('leaks', () => console.log('segments ' + leak(process.env.TMPDIR) + ' ' + leak('/')));`,
  ]);
  const [, own = '', strangers = ''] = /segments (\d+) (\d+)/.exec(out) ?? assert.fail(out);
  const ids = readFileSync('/proc/sysvipc/shm', 'utf8')
    .split('\n')
    .map((row) => row.trim().split(/\s+/)[1]);
  const left = [own, strangers].filter((id) => ids.includes(id));
  for (const id of left) context.after(() => void spawnSync('ipcrm', ['-m', id]));
  assert.equal(status, 0, out);
  assert.deepEqual(left, [strangers]);
});
