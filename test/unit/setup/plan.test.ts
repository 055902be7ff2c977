/** How the steps of `init` and `join` are printed. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { listLines, runSteps, type Step } from '../../../src/host/machine/plan.js';

async function printed(context: TestContext, step: Omit<Step, 'run'>, columns?: number): Promise<string> {
  const { stderr } = process;
  const before = stderr.columns;
  const write = context.mock.method(stderr, 'write', () => true);
  Object.assign(stderr, { columns });
  try {
    await runSteps([{ ...step, run: () => undefined }]);
  } finally {
    Object.assign(stderr, { columns: before });
    write.mock.restore();
  }
  return write.mock.calls.map((call) => call.arguments[0]).join('');
}

test('a long list is printed below its step, in short lines', async (context) => {
  const names = Array.from({ length: 20 }, (_, i) => `pg_keeper.setting_${i}`);
  const text = await printed(context, { text: 'unused', lines: ['set these:', ...listLines(names)] });
  assert.match(text, /^\[1\/1\] set these:\n {8}pg_keeper\.setting_0, .*\n {8}pg_keeper\./);
  assert.doesNotMatch(text, /^.{81}/m);
  assert.deepEqual(text.match(/pg_keeper\.\w+/g), names);
});

test('a long sentence is wrapped on a terminal, and stays in one line in a pipe', async (context) => {
  const step = { text: 'register n1 as the master' };
  assert.equal(await printed(context, step, 23), '[1/1] register n1 as\n      the master\n');
  assert.equal(await printed(context, step), '[1/1] register n1 as the master\n');
});
