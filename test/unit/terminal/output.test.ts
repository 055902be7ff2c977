/** How results are printed. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { counted, formatBytes, tableLines } from '../../../src/terminal/output.js';
import { wrapped } from '../../../src/terminal/wrapped.js';
import { environment, program } from '../../support/command-line.js';
import { type Row, ScriptedServer } from '../../support/scripted-server.js';

test('tables fit their widest cell, right-align numbers and show null as a dash', () => {
  assert.deepEqual(
    tableLines(
      ['NAME', 'SIZE', 'OK'],
      [
        ['a', 1, true],
        ['long name', 200, null],
      ],
    ),
    ['NAME       SIZE  OK', 'a             1  yes', 'long name   200  -'],
  );
});

test('an empty table shows only its headings', () => {
  assert.deepEqual(tableLines(['A', 'B'], []), ['A  B']);
});

test('byte counts are shown in a readable unit', () => {
  assert.equal(formatBytes(0), '0 B');
  assert.equal(formatBytes(1023), '1023 B');
  assert.equal(formatBytes(1536), '1.5 kB');
  assert.equal(formatBytes(5 * 1024 ** 3), '5.0 GB');
  assert.equal(formatBytes(null), null);
});

test('long sentences are wrapped at blanks and no word is lost', () => {
  const text = 'one two three four five six';
  const lines = wrapped(text, '  ', 12).split('\n');
  assert.ok(lines.every((line) => line.length <= 12));
  assert.equal(lines.map((line) => line.trim()).join(' '), text);
  // A reader pastes such a path, so its bytes must stay.
  assert.equal(wrapped('rm  /srv/e\u0301', '', 80), 'rm  /srv/e\u0301');
});

test('a count of one takes the singular', () => {
  assert.equal(counted(1, 'problem'), '1 problem');
  assert.equal(counted(0, 'problem'), '0 problems');
});

const eventCount = 4000;
const sentence = 'x'.repeat(200);

function eventsFor(statement: string): readonly Row[] {
  if (!statement.includes('pgkeeper.events')) return [];
  const row = { at: new Date(0), epoch: '1', node: 'n1', code: 'c', sentence, details: '{}' };
  return Array.from({ length: eventCount }, (_, id) => ({ id: String(id), ...row }));
}

test('a slow reader gets every line, and the command exits when the reader closes the pipe', async () => {
  const server = await ScriptedServer.start({ answer: eventsFor });
  const args = [program, 'events', '--limit', String(eventCount), '-d', server.conninfo];
  const run = () =>
    spawn(process.execPath, args, { env: environment(), stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    const slow = run();
    const closed = once(slow, 'close');
    let lines = 0;
    for await (const chunk of slow.stdout) {
      // Pause like a person who reads the first page.
      if (lines === 0) await delay(1000);
      lines += String(chunk).split('\n').length - 1;
    }
    assert.equal(lines, eventCount);
    assert.deepEqual(await closed, [0, null]);
    const left = run();
    const ended = once(left, 'exit');
    await once(left.stdout, 'readable');
    left.stdout.destroy();
    assert.deepEqual(await ended, [0, null]);
  } finally {
    await server.stop();
  }
});
