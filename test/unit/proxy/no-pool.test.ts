/** When `check` counts the faults of the pools as an outage. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PoolFault } from '../../../src/postgres/reports/worker-report.js';
import { noPoolFindings, poolAdvice } from '../../../src/proxy/findings/pools.js';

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

test('full pools are called full, and nobody is told to repair them', () => {
  const full = { ...path, detail: 'no more connections allowed (max_client_conn)' };
  const { text, fix } = poolAdvice(full, 'n1', 'unknown');
  assert.match(text, /^the pool path:6432 is full/);
  assert.match(fix, /--set max_client_conn=/);
  assert.doesNotMatch(text + fix, /HAProxy|do not reach/);
  assert.match(noPoolFindings([full, full], [])[0]?.text ?? '', /^every pool is full/);
  assert.match(noPoolFindings([full, stopped], [])[0]?.text ?? '', /^no pool accepts clients/);
});
