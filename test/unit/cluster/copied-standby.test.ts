/** What `status` and `check` show while another server streams under the name of a node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { answered } from '../../../src/cluster/polls/cluster-poll.js';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { clusterOf } from '../../support/cluster-polls.js';
import { checked } from '../../support/diagnosis.js';

const master = answered(clusterOf().nodes[0])?.observation ?? assert.fail();
const replication = master.replication.map((one) => ({ ...one, address: `${one.name}-copy port 1` }));
const problemsOf = (cluster: ReturnType<typeof clusterOf>) =>
  checked({ cluster }).flatMap(({ level, sentence }) => (level === 'problem' ? [sentence] : []));

test('a node without a WAL receiver shows its own lag, and the address that streams for it', () => {
  const behind = (master.received - 64n) as Lsn;
  const cluster = clusterOf({
    n1: { observation: { replication }, poll: { syncStates: new Map([['n3', 'quorum']]) } },
    n3: { observation: { walReceiver: null, received: behind, replayed: behind } },
  });
  assert.deepEqual(problemsOf(cluster), [
    'n3 does not stream from n1, but n3-copy port 1 streams under its name',
  ]);
  const { lag_bytes, sync_state } = statusOf(cluster).nodes[2] ?? assert.fail();
  assert.deepEqual([lag_bytes, sync_state], [64, null]);
});

test('a copy that only logs in, and finds the slot in use, is no problem', () => {
  const attempt = {
    name: 'n3',
    state: 'startup',
    sentLsn: null,
    flushLsn: null,
    replayLsn: null,
    priority: 0,
  };
  assert.deepEqual(
    problemsOf(clusterOf({ n1: { observation: { replication: [attempt, ...replication] } } })),
    [],
  );
});
