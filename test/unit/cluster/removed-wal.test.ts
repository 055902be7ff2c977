/** The advice for a standby whose master has removed the WAL that it needs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { streamingFailure, streamingFindings } from '../../../src/cluster/diagnosis/subjects/streaming.js';
import { answerOf } from '../../../src/cluster/polls/cluster-poll.js';
import { clusterOf, registry } from '../../support/cluster-polls.js';

const removed = 'n1:5432: requested WAL segment 000000020000000000000005 has already been removed';

function fixOf(streamingError: string, maintenance = false): string {
  const cluster = clusterOf(
    {
      n1: { observation: { replication: [] } },
      n3: { observation: { walReceiver: null }, poll: { streamingError } },
    },
    { nodes: registry.nodes.map((node) => (node.name === 'n3' ? { ...node, maintenance } : node)) },
  );
  return streamingFindings(cluster).find(({ node }) => node === 'n3')?.fix ?? '';
}

test('removed WAL needs no action, and another error does', () => {
  assert.match(fixOf(removed), /^you need not act: .*fresh copy of the master by itself.*rejoin-failed/);
  assert.equal(fixOf('no route'), 'correct that error, and n3 reconnects automatically');
});

test('no copy is promised in maintenance, or for a delayed read replica', () => {
  assert.match(fixOf(removed, true), /^n3 needs a fresh copy .*pgkeeper maintenance n3 off$/);
  const cluster = clusterOf({ n3: { observation: { isDelayed: true }, poll: { streamingError: removed } } });
  const poll = answerOf(cluster, 'n3') ?? assert.fail('no answer');
  assert.match(streamingFailure(registry, 'r1', poll).fix, /never copies a delayed replica/);
});
