/** A hook that runs pgkeeper passes its environment on. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { misspeltVariables } from '../../../src/settings/misspellings.js';

test('the variables of event_command are not taken for misspelt settings', () => {
  const env = { PGKEEPER_EVENT: 'node-lost', PGKEEPER_SENTENCE: 'n3 is lost', PGKEEPER_SUBJECT: 'n3' };
  assert.deepEqual(misspeltVariables(env), []);
  assert.equal(misspeltVariables({ ...env, PGKEEPER_QUORUMM: 'strict' }).length, 1);
});
