/** When `check` counts the faults of the pools as an outage. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { noPoolFindings } from '../../../src/cluster/diagnosis/subjects/pools.js';
import type { PoolFault } from '../../../src/postgres/reports/worker-report.js';

const fault = (kind: PoolFault['kind'], isOwn = true): PoolFault => ({
  address: `${kind}:6432`,
  kind,
  isOwn,
  detail: 'a cause',
});
const [stopped, path, paused] = [fault('stopped'), fault('path'), fault('console')];

for (const [name, faults, reported, levels] of [
  ['no pool is registered', [], [], []],
  ['one pool works', [stopped, path, null], [stopped, path], []],
  ['every pool is stopped or leads nowhere', [stopped, path], [], ['problem']],
  ['only this command finds a console paused or silent', [stopped, paused], [stopped], []],
  ["the master's worker finds that console faulty too", [stopped, paused], [paused], ['problem']],
  ["the only PgBouncer is the user's own", [fault('stopped', false)], [], []],
] as const)
  test(`check, when ${name}`, () =>
    assert.deepEqual(
      noPoolFindings(faults, reported).map(({ level }) => level),
      levels,
    ));
