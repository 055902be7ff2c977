/**
 * Argument handling of the npm scripts: --help prints the usage, and a bad argument exits with 2. Neither
 * runs anything.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { packageFolder } from '../../support/extension-files.js';

function run(script: string, ...args: readonly string[]) {
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(packageFolder, script), ...args], {
    encoding: 'utf8',
    timeout: 60_000,
  });
  return { status, stdout, stderr };
}

const programs = [
  ['scripts/test.mjs', 'npm test'],
  ['scripts/faults.mjs', 'npm run faults'],
  ['scripts/regress.mjs', 'npm run regress'],
  ['build/test/simulation/runs/soak.js', 'npm run soak'],
  ['build/test/bench/main.js', 'npm run bench'],
] as const;

for (const [script, name] of programs) {
  test(`${name} shows its usage, and rejects unknown options`, () => {
    const help = run(script, '--help');
    assert.equal(help.status, 0, help.stderr);
    assert.ok(help.stdout.startsWith(name), help.stdout);
    const wrong = run(script, '--bogus');
    assert.equal(wrong.status, 2);
    assert.equal(wrong.stdout, '');
    assert.match(wrong.stderr, /^Unknown option '--bogus'\n\n/);
    assert.ok(wrong.stderr.includes(help.stdout), 'the usage follows');
    assert.doesNotMatch(wrong.stderr, /^ +at /m);
  });
}

test('a non-numeric value, a folder without programs and an extra argument are rejected', () => {
  for (const [script, args, message] of [
    ['build/test/simulation/runs/soak.js', ['--seeds', 'many'], /^--seeds takes a number, not "many"\n/],
    ['build/test/simulation/runs/soak.js', ['n1'], /^"n1" is not understood\n/],
    ['build/test/bench/main.js', ['--bin', '/nowhere'], /^--bin: \/nowhere holds no initdb\n/],
    ['scripts/test.mjs', ['--full', '--changed'], /^--full and --changed exclude each other\n/],
    ['scripts/faults.mjs', ['--records'], /^Option '--records <value>' argument missing\n/],
    ['scripts/regress.mjs', ['--major', '9'], /^--major takes a version from \d+ to \d+, not "9"\n/],
  ] as const) {
    const { status, stderr } = run(script, ...args);
    assert.equal(status, 2, stderr);
    assert.match(stderr, message);
  }
});
