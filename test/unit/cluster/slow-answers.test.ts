/** Which standbys a command waits for, and which ones it names when commits wait. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { syncFindings } from '../../../src/cluster/diagnosis/subjects/sync.js';
import type { CommitWait } from '../../../src/cluster/polls/waiting-commits.js';
import { hasReconnectingStandby } from '../../../src/cluster/requests/settled-poll.js';
import { holdNames } from '../../../src/core/model/types.js';
import { clusterOf, gone, type NodeChanges } from '../../support/cluster-polls.js';

test('a standby without a stream is waited for, unless the cause is known', () => {
  const isAwaited = (n2: NodeChanges) =>
    hasReconnectingStandby(
      clusterOf({ n1: { observation: { replication: [] } }, n2, n3: { failure: gone } }),
    );
  assert.ok(!hasReconnectingStandby(clusterOf()));
  assert.ok(isAwaited({}));
  for (const n2 of [{ failure: gone }, { state: null }, { poll: { streamingError: 'no entry' } }])
    assert.ok(!isAwaited(n2));
});

test('commits that wait are reported with their time and the standby that lacks them', () => {
  const said = (names: string, wait: Partial<CommitWait>) =>
    syncFindings({
      ...clusterOf({ n1: { observation: { names } } }),
      commitWait: { commits: [{ id: '1', began: 'TIME' }], senders: [], ...wait },
    })
      .map(({ level, text }) => `${level}: ${text}`)
      .join('\n');
  const near = { name: 'n2', unflushedBytes: 0, unreplayedBytes: 0 };
  const far = { name: 'n3', unflushedBytes: 9e7, unreplayedBytes: 9e7 };
  const both = 'ANY 2 (n2, n3)';
  assert.match(said(both, { senders: [near, far] }), /^warning: .* wait for n3, .* to flush .*since TIME\)$/);
  assert.match(said(both, { senders: [near] }), /wait for n3, which does not stream/);
  assert.match(said(both, { error: 'out of memory' }), /unknown whether .*: out of memory$/);
  assert.match(said(holdNames, {}), /^problem: .* held .*since TIME\)$/);
});
