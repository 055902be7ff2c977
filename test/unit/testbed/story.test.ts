/** Merging the logs of a test cluster. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatLogs } from '../../../src/testbed/story.js';

const at = (seconds: number) => Date.UTC(2026, 0, 2, 3, 4, seconds);
const worker = [
  JSON.stringify({ time: at(5), msg: 'lease kept', state: 'master:ready' }),
  '{"time":17',
  JSON.stringify({ time: at(7), msg: 'retired', state: 'fenced' }),
].join('\n');
const server = [
  '2026-01-02 03:04:06.000 UTC [12]  FATAL:  the database system is starting up',
  '\tDETAIL:  soon',
  ...[1, 2, 3, 4].map((i) => `2026-01-02 03:04:0${i + 5}.500 UTC [${i}]  LOG:  again`),
].join('\n');

test('merges the logs by time, and shows a repeated line at most three times', () => {
  const story = formatLogs(
    [
      { who: 'n1 worker', text: worker },
      { who: 'n10 server', text: server },
    ],
    100,
  );
  assert.deepEqual(story.split('\n'), [
    '03:04:05.000 n1 worker  [master:ready] lease kept',
    '03:04:05.000 n1 worker  {"time":17',
    '03:04:06.000 n10 server [12]  FATAL:  the database system is starting up',
    '03:04:06.000 n10 server \tDETAIL:  soon',
    '03:04:06.500 n10 server [1]  LOG:  again',
    '03:04:07.000 n1 worker  [fenced] retired',
    '03:04:07.500 n10 server [2]  LOG:  again',
    '03:04:08.500 n10 server [3]  LOG:  again',
    '(repeated lines omitted: 1)',
  ]);
});

test('shows only the end of a long log', () => {
  assert.equal(formatLogs([{ who: 'n1', text: worker }], 1), '03:04:07.000 n1 [fenced] retired');
});

test('a long statement does not crowd out the other lines', () => {
  const text =
    '2026-01-02 03:04:06.000 UTC STATEMENT:  select\n\t1,\n\t2\n2026-01-02 03:04:07.000 UTC LOG:  next';
  assert.equal(
    formatLogs([{ who: 'n1', text }], 2),
    '03:04:06.000 n1 STATEMENT:  select\n03:04:07.000 n1 LOG:  next',
  );
});
