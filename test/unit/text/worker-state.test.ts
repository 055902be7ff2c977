/** The traits of a worker's state, also of one that a newer release reports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseState } from '../../../src/text/worker-state.js';

test('a known state has its name and its traits', () => {
  const { name, role, isCalm, isSettled } = parseState('standby:ready');
  assert.deepEqual([name, role, isCalm, isSettled], ['standby:ready', 'standby', true, false]);
  assert.equal(parseState('replica:promoted').isCalm, false);
  assert.equal(parseState('rejoining').isChanging, true);
  assert.equal(parseState('fenced'), parseState('fenced'));
});

test('an unknown state keeps its text, and has the traits of its role', () => {
  assert.deepEqual(parseState('master:new'), {
    ...parseState('master:ready'),
    name: 'unknown',
    text: 'master:new',
  });
  assert.deepEqual(parseState('standby:new'), {
    ...parseState('standby:alone'),
    name: 'unknown',
    text: 'standby:new',
  });
  for (const text of ['', 'mastering', 'constructor'])
    assert.deepEqual(parseState(text), { ...parseState('fenced'), name: 'unknown', text });
});
