/** Which voters a standby leaves out when it judges whether it could take over. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unfitVoters } from '../../../src/daemon/jobs/readiness/unfit-voters.js';
import type { WorkerReport } from '../../../src/postgres/reports/worker-report.js';
import type { FailoverEffect } from '../../../src/text/failover-effect.js';

const faulty = (failover: FailoverEffect) => ({ faults: [{ topic: 't', failover, text: '', fix: '' }] });
const beside = (report: Partial<WorkerReport>) =>
  unfitVoters('n2', {}, [], new Map([['n3', { failures: [], endDates: [], ...report }]]));

test('a proven fault counts for the part that the node would have in the election', () => {
  for (const [effect, own, peer] of [
    ['promotion', ['n2'], []],
    ['following', [], ['n3']],
    ['election', ['n2'], ['n3']],
    ['maybe-election', [], []],
    ['none', [], []],
  ] as const)
    assert.deepEqual(
      [unfitVoters('n2', faulty(effect), [], new Map()), beside(faulty(effect))],
      [own, peer],
      effect,
    );
});

test('a peer counts unless its stream from this node fails', () => {
  const failsOn = (server: string) =>
    beside({ failures: [{ server, login: 'replication', error: '', isRejected: false }] });
  assert.deepEqual([failsOn('n2'), failsOn('n1')], [['n3'], []]);
});
