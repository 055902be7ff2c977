/** `pgkeeper history -v` groups the steps by node, and says so if the times look out of order. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { orderNote } from '../../../src/cli/commands/history.js';

const change = (...seconds: readonly string[]) => ({
  steps: seconds.map((second, i) => ({
    at: `2027-01-05T15:39:${second}Z`,
    offsetMs: null,
    node: i === 0 ? 'n1' : 'n2',
    code: 'a-code',
    sentence: 'a sentence',
  })),
});

test('history explains the order of the steps only if a time goes back', () => {
  assert.match(orderNote([change('50.731', '50.382')]) ?? '', /old master's steps come first.*own clock/);
  assert.equal(orderNote([change('50.382', '50.382', '50.731'), change()]), null);
});
