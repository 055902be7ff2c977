/** The clean-up after a test cluster works on a slow machine too. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { killProcessesIn } from '../../../src/testbed/leftovers.js';

const skip = process.platform !== 'linux' && 'it needs Linux';

test('a process is killed although the first scan outlasts the timeout', { skip }, async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-leftovers-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const child = spawn('sleep', ['10'], { cwd: folder });
  await once(child, 'spawn');
  killProcessesIn(folder, 0);
  assert.deepEqual(await once(child, 'exit'), [null, 'SIGKILL']);
});
