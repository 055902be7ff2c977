/** What `status`, the dashboard and the view of the findings say about a pool that fails. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diagnose, troublesOf } from '../../../src/diagnosis/diagnose.js';
import { publishedDiagnosis } from '../../../src/diagnosis/published.js';
import { statusFrom } from '../../../src/diagnosis/status.js';
import type { PoolFault } from '../../../src/postgres/reports/worker-report.js';
import { poolFindings } from '../../../src/proxy/findings/pools.js';
import { clusterOf, gone, type NodeChanges } from '../../support/cluster-polls.js';

const silent: PoolFault = {
  address: 'n3:6432',
  kind: 'console',
  isOwn: true,
  detail: 'timeout expired',
  node: 'n3',
};

const reporting = (...poolFaults: readonly PoolFault[]): NodeChanges => ({
  poll: { logins: { failures: [], endDates: [], poolFaults } },
});

test('a pool that the master reports is shown once everywhere', () => {
  for (const kind of ['console', 'path'] as const) {
    const diagnosis = diagnose({ cluster: clusterOf({ n1: reporting({ ...silent, kind }) }) });
    for (const lines of [
      statusFrom(diagnosis).warnings,
      troublesOf(diagnosis).map(({ sentence }) => sentence),
      publishedDiagnosis(diagnosis).findings.map(({ message }) => message),
    ])
      assert.equal(lines.filter((line) => line.includes(silent.address)).length, 1, kind);
  }
});

test("the master's report of a pool wins, and a former master adds its other pools", () => {
  const n1 = reporting({ ...silent, detail: 'old' }, { ...silent, address: 'n1:6432' });
  assert.deepEqual(
    poolFindings(clusterOf({ n1, n2: reporting(silent) }, { master: 'n2' })).map(({ text }) => text),
    ['PgBouncer n3:6432: timeout expired', 'PgBouncer n1:6432: timeout expired'],
  );
});

test('the advice for a pool on a silent host is to bring that host back', () => {
  const fixWith = (n3: NodeChanges) => poolFindings(clusterOf({ n1: reporting(silent), n3 }))[0]?.fix ?? '';
  for (const kind of ['timeout', 'unreachable'] as const)
    assert.match(
      fixWith({ failure: { kind, message: 'no answer' } }),
      /^n3 on the same host .* bring that host back; .*Only if the pool is gone for good, .*--remove-pool n3:6432/,
    );
  for (const n3 of [{}, { failure: gone }])
    assert.match(fixWith(n3), /^a switchover would fail: fix this PgBouncer/);
});
