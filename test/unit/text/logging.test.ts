/** The formats of the worker's log. */
import assert from 'node:assert/strict';
import { fstatSync } from 'node:fs';
import { test } from 'node:test';
import { type LineStyle, lineStyleOf, warningLine } from '../../../src/log-lines.js';
import { createLogger } from '../../../src/logging.js';

function lineIn(style: LineStyle, message = 'n2 does not answer'): string {
  let written = '';
  const write = (text: string) => {
    written += text;
  };
  createLogger('info', 'n1', () => style, write).warn({ reason: 'node-lost' }, message);
  return written;
}

test('text has an ISO time, the level name and the reason code', () => {
  assert.match(
    lineIn('text'),
    /^\d{4}-\d\d-\d\dT[\d:.]{12}Z WARN {2}n1: n2 does not answer \[node-lost\]\n$/,
  );
});

test('a line for journald has its priority and no time', () => {
  assert.equal(lineIn('journal'), '<4>WARN  n1: n2 does not answer [node-lost]\n');
});

test('control characters cannot start a line or steer a terminal', () => {
  assert.equal(lineIn('journal', 'a\n<0>b\x1b[2J\r'), '<4>WARN  n1: a\\n<0>b\\u001b[2J\\u000d [node-lost]\n');
  assert.match(lineIn('terminal', 'a\x1b[2J'), /^[\d:.]{12} WARN {2}n1: a\\u001b\[2J\n$/);
});

test('JSON keeps its keys', () => {
  const { time, ...rest } = JSON.parse(lineIn('json')) as Record<string, unknown>;
  assert.equal(typeof time, 'number');
  assert.deepEqual(rest, { level: 40, node: 'n1', reason: 'node-lost', msg: 'n2 does not answer' });
});

test('text is for journald only if JOURNAL_STREAM names the standard output', () => {
  const { dev, ino } = fstatSync(1, { bigint: true });
  process.env['JOURNAL_STREAM'] = `${dev}:${ino + 1n}`;
  assert.equal(lineStyleOf('text'), 'text');
  process.env['JOURNAL_STREAM'] = `${dev}:${ino}`;
  assert.equal(lineStyleOf('text'), 'journal');
  assert.equal(lineStyleOf('json'), 'json');
  assert.equal(lineStyleOf('auto'), process.stdout.isTTY ? 'terminal' : 'json');
});

test('a warning of the guard looks like one that pino writes', () => {
  const withoutTime = (line: string) => line.replace(/"time":\d+|^[\d:.TZ-]+/, '');
  for (const style of ['json', 'terminal', 'text', 'journal'] as const) {
    const lines: string[] = [];
    const logger = createLogger(
      'info',
      'n1',
      () => style,
      (line) => lines.push(line),
    );
    logger.warn({ reason: 'guard-failed' }, 'a "b"\nc');
    assert.deepEqual(lines.map(withoutTime), [
      withoutTime(warningLine('n1', 'guard-failed', 'a "b"\nc', style)),
    ]);
  }
});
