/** The dry run of a switchover judges by what the master's worker can see. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { predictSwitchover } from '../../../src/cluster/diagnosis/moves/switchover.js';
import { clusterOf } from '../../support/cluster-polls.js';

test('a target whose worker runs but has no session on the master is refused', () => {
  assert.equal(predictSwitchover(clusterOf(), 'n2').would_be_done, true);
  const { would_be_done: isDone, checks } = predictSwitchover(
    clusterOf({ n1: { poll: { workers: [] } } }),
    'n2',
  );
  assert.equal(isDone, false);
  assert.match(checks.find(({ ok }) => !ok)?.text ?? '', /the worker of n2 is not connected/);
});
