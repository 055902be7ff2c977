/** When a finding has lasted, and when it has ended. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FindingLedger } from '../../../src/daemon/jobs/findings/finding-ledger.js';
import type { PublishedDiagnosis, PublishedFinding } from '../../../src/postgres/reports/diagnosis-file.js';

const found = (code: string, more: Partial<PublishedFinding> = {}): PublishedFinding => ({
  severity: 'warning',
  node: 'n2',
  topic: 't',
  message: code,
  fix: '',
  code,
  ...more,
});

function fixture() {
  const ledger = new FindingLedger(60);
  const at = (
    seconds: number,
    findings: readonly PublishedFinding[],
    more: Partial<PublishedDiagnosis> = {},
  ) => {
    const verdict = { master: 'n1', canFailOver: true, nextMaster: 'n2', reason: null };
    ledger.take({ epoch: 1, version: 1, ...verdict, findings, ...more }, seconds);
    const due = ledger.due();
    for (const one of due) ledger.record(one);
    return due.map(({ kind, finding }) => `${finding.code} ${kind}`).join();
  };
  return { ledger, at };
}

test('a finding is announced once after a minute, and its end after half a minute', () => {
  const { at, ledger } = fixture();
  const seen = [0, 59, 60, 120].map((seconds) => at(seconds, [found('a', { message: `${seconds} s` })]));
  assert.deepEqual(seen, ['', '', 'a lasts', '']);
  assert.deepEqual([at(130, []), at(159, []), at(160, []), at(220, [])], ['', '', 'a ended', '']);
  assert.deepEqual([ledger.findings, ledger.isUndecided], [[], false]);
});

test('an archive that keeps failing is announced as a warning, and after three minutes as a problem', () => {
  const { at, ledger } = fixture();
  const seen = [0, 60, 179, 180, 240].map(
    (seconds) => `${at(seconds, [found('archive-failing')])}:${ledger.findings[0]?.severity}`,
  );
  const lasts = 'archive-failing lasts';
  assert.deepEqual(seen, [':warning', `${lasts}:warning`, ':warning', `${lasts}:problem`, ':problem']);
});

test('a short fault is not announced, and one that comes and goes is announced once', () => {
  const { at } = fixture();
  assert.deepEqual([at(0, [found('a')]), at(15, []), at(45, []), at(70, [found('a')])], ['', '', '', '']);
  const flapping = [90, 100, 120, 130, 150, 160, 180, 190].map((seconds, i) =>
    at(seconds, i % 2 ? [found('a')] : []),
  );
  assert.deepEqual(flapping, ['', '', '', '', '', 'a lasts', '', '']);
});

test('the short faults of a series of switchovers are not announced', () => {
  const { at } = fixture();
  for (let seconds = 0; seconds < 200; seconds += 20)
    assert.deepEqual([at(seconds, [found('failover')]), at(seconds + 4, [])], ['', '']);
});

test('a finding does not end while nobody could have seen it', () => {
  const unknowns = [{ unobserved: ['n2'] }, { unobserved: ['n1'] }, { master: null }, { unchecked: ['n2'] }];
  for (const unknown of unknowns) {
    const { at, ledger } = fixture();
    for (const seconds of [0, 60]) at(seconds, [found('failed-check')]);
    assert.deepEqual([at(100, [], unknown), at(900, [], unknown)], ['', '']);
    assert.equal(ledger.findings.length, 1);
    assert.deepEqual([at(910, []), at(940, [])], ['', 'failed-check ended']);
  }
});

test('planned work silences a finding until a minute after its end, and for an hour at most', () => {
  const { at } = fixture();
  const [a, b] = [found('a', { isPlanned: true }), found('b', { isPlanned: true })];
  assert.deepEqual([at(0, [a, b]), at(600, [a, b]), at(630, [found('a'), b])], ['', '', '']);
  assert.deepEqual([at(660, [found('a'), b]), at(3600, [found('a'), b])], ['a lasts', 'b lasts']);
});

test('the signs of load need a quarter of an hour', () => {
  const { at } = fixture();
  const seen = [0, 899, 900].map((seconds) => at(seconds, [found('far-behind')]));
  assert.deepEqual(seen, ['', '', 'far-behind lasts']);
});

test('a second pool and a warning that becomes a problem are news', () => {
  const { at } = fixture();
  const [first, second] = [found('pool', { subject: 'a' }), found('pool', { subject: 'b' })];
  assert.deepEqual(
    [at(0, [first]), at(60, [first, second]), at(120, [first, second])],
    ['', 'pool lasts', 'pool lasts'],
  );
  assert.deepEqual(
    [at(130, [{ ...first, severity: 'problem' }, second]), at(140, [first, second])],
    ['pool lasts', ''],
  );
});

test("another node's announcement is not repeated, and its end is reported", () => {
  const other = fixture();
  for (const seconds of [0, 60]) other.at(seconds, [found('a')]);
  const { at, ledger } = fixture();
  for (const finding of other.ledger.findings) ledger.record({ kind: 'lasts', finding });
  assert.deepEqual(
    [at(0, [found('a')]), at(60, [found('a')]), at(70, []), at(100, [])],
    ['', '', '', 'a ended'],
  );
});

test('a rolling replacement pages nobody, but nodes that keep failing in turn do', () => {
  const { at } = fixture();
  const round = (start: number): string =>
    ['n3', 'n2', 'n1']
      .flatMap((node, i) => {
        const findings = [found('unreachable', { node }), found('failover', { node: null })];
        return [0, 15, 30, 40].map((seconds) => at(start + 45 * i + seconds, seconds < 40 ? findings : []));
      })
      .join('');
  assert.equal(round(0), '');
  assert.equal(round(135), 'failover lasts');
});

test('a finding that was gone is not announced again because its node stops', () => {
  const { at, ledger } = fixture();
  for (const seconds of [0, 60]) at(seconds, [found('a')]);
  ledger.announceAgain();
  const stopped = { unobserved: ['n2'] };
  assert.deepEqual([at(70, []), at(80, [], stopped), at(900, [], stopped)], ['', '', '']);
  assert.deepEqual([at(910, []), at(940, [])], ['', 'a ended']);
});

test('a finding whose page is owed needs fresh diagnoses', () => {
  const { at, ledger } = fixture();
  for (const seconds of [0, 60]) at(seconds, [found('a')]);
  assert.equal(ledger.isUndecided, false);
  ledger.announceAgain();
  assert.equal(ledger.isUndecided, true);
  assert.deepEqual([at(70, [found('a')]), ledger.isUndecided], ['a lasts', false]);
});
