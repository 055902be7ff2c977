/** A fault that a feature's job has found reaches `status` and `check`, with no line outside that feature. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  failedCheckFindings,
  otherHostFindings,
} from '../../../src/cluster/diagnosis/subjects/failed-checks.js';
import { reportOf } from '../../../src/jobs/feature.js';
import { parseWorkerReport, reportComment } from '../../../src/postgres/reports/worker-report.js';
import { clusterOf } from '../../support/cluster-polls.js';

test("check shows a job's fault also on that host, where it repeats the worker's checks", () => {
  const repeated = { node: 'n1', topic: 'unit', text: 'its unit is gone', fix: 'install it', isOfHost: true };
  const features = [
    {
      jobs: [],
      report: () => ({}),
      faults: () => [{ topic: 'verify', text: 'a backup is damaged', fix: 'take one' }],
    },
    { jobs: [], report: () => ({ failedChecks: [repeated] }) },
  ];
  const logins = parseWorkerReport(
    reportComment({ failures: [], endDates: [], ...reportOf(features, 'n1') }),
  );
  const cluster = clusterOf({ n1: { poll: { logins } }, n2: {}, n3: {} });
  assert.deepEqual(
    failedCheckFindings(cluster).map(({ topic }) => topic),
    ['verify', 'unit'],
  );
  assert.deepEqual(
    otherHostFindings(cluster, () => true).map(({ node, topic }) => [node, topic]),
    [['n1', 'verify']],
  );
});
