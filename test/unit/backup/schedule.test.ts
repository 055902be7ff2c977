/** When a backup is due, the settings for that, and the report of the last one. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { dueBackup, type Schedule } from '../../../src/backup/jobs/schedule.js';
import type { BackupHistory } from '../../../src/backup/sql/backups.js';
import { parseWorkerReport, reportComment } from '../../../src/postgres/reports/worker-report.js';
import { testDueAt } from '../../../src/restore/jobs/test-schedule.js';
import { settingsTable } from '../../../src/settings/settings.js';

const [minute, hour, day] = [60_000, 3_600_000, 86_400_000];
const usual: Schedule = { backupEveryMs: day, backupFullEveryMs: 7 * day, backupAtMs: 2 * hour };
const sunday = Date.parse('2026-03-01T02:00Z');
const empty: BackupHistory = {
  firstAttemptAt: null,
  lastStartedAt: null,
  lastEndedAt: null,
  lastFullStartedAt: null,
  failures: 0,
  lastFailure: null,
  runningSince: null,
  awaitsArchive: false,
  lastAttemptAt: null,
  gap: null,
  damage: null,
  askedAt: null,
  fullAskedAt: null,
};

test('the first backup is full, and waits only for the archive of a major upgrade', () => {
  assert.equal(dueBackup(empty, usual, sunday - hour), 'full');
  assert.equal(dueBackup({ ...empty, awaitsArchive: true }, usual, sunday), null);
});

test("a backup is due daily at backup_at, and Sunday's is full, also when it is late", () => {
  const history = { ...empty, lastStartedAt: sunday, lastFullStartedAt: sunday };
  assert.deepEqual(
    [0, day - 1, day, 7 * day - 1, 7 * day, 9 * day].map((ms) => dueBackup(history, usual, sunday + ms)),
    [null, null, 'incr', 'incr', 'full', 'full'],
  );
  assert.equal(
    dueBackup({ ...history, lastStartedAt: sunday + 4 * day }, usual, sunday + 4 * day + hour),
    null,
  );
});

test('the wait for a retry doubles up to an hour, and never exceeds the interval', () => {
  const lastFailure = { state: 'failed', endedAt: sunday, detail: '' } as const;
  for (const [failures, backupEveryMs, waitMs] of [
    [1, day, minute],
    [3, day, 4 * minute],
    [1000, day, hour],
    [3, 5000, 5000],
  ] as const) {
    const dueAfter = (ms: number) =>
      dueBackup({ ...empty, failures, lastFailure }, { ...usual, backupEveryMs }, sunday + ms);
    assert.deepEqual([dueAfter(waitMs - 1), dueAfter(waitMs)], [null, 'full']);
  }
});

test('an interval needs a unit, and a time of day is in UTC', () => {
  const [every, at] = [settingsTable.backupEveryMs.type, settingsTable.backupAtMs.type];
  assert.equal(every.parse('30d', assert.fail), 30 * day);
  assert.equal(at.parse('2:30 UTC', assert.fail), 150 * minute);
  for (const text of ['7', '0', '500ms', '400d', 'daily', '0 2 * * *'])
    assert.throws(() => every.parse(text, assert.fail));
  for (const text of ['24:00', '02:60', '2', '02:00+01'])
    assert.throws(() => at.parse(text, assert.fail), /UTC/);
});

test('the report tells backups that are off from a worker that does not report them', () => {
  const failing = {
    endedAt: sunday,
    intervalMs: day,
    isScheduled: true,
    isOverdue: true,
    runningSince: null,
    failure: 'no "répo"',
  };
  for (const backup of [undefined, null, failing])
    assert.deepEqual(parseWorkerReport(reportComment({ failures: [], endDates: [], backup })).backup, backup);
});

test('a request or a gap makes one incremental backup due at once, also during the wait for a retry', () => {
  const history = { ...empty, lastStartedAt: sunday, lastFullStartedAt: sunday, lastAttemptAt: sunday };
  const due = (more: Partial<BackupHistory>) => dueBackup({ ...history, ...more }, usual, sunday + hour);
  const asked = sunday + minute;
  assert.equal(due({ askedAt: asked }), 'incr');
  assert.equal(due({ gap: { at: asked, segments: '' } }), 'incr');
  assert.equal(due({ askedAt: asked, fullAskedAt: asked, lastStartedAt: asked }), 'full');
  assert.equal(due({ askedAt: asked, lastStartedAt: asked }), null);
  const failed = {
    failures: 1,
    lastFailure: { state: 'failed', endedAt: sunday + hour, detail: '' },
  } as const;
  assert.equal(due({ ...failed, askedAt: asked }), 'incr');
  assert.equal(due({ ...failed, askedAt: asked, lastAttemptAt: asked }), null);
});

test('the standbys test in turn, and after a failure the same one goes first', () => {
  const dueOn = (state: 'passed' | 'failed' | 'interrupted', backupAt = 0) => {
    const tests = [{ node: 'n2', state, startedAt: sunday, changedAt: sunday + minute, detail: '' }];
    const turn = { tests, standbys: ['n2', 'n3'], everyMs: 7 * day, backupAt };
    return ['n1', 'n2', 'n3'].map((node) => (testDueAt({ ...turn, node }) - sunday) / minute);
  };
  assert.deepEqual(dueOn('passed'), [Infinity, 10_090, 10_080]);
  assert.deepEqual(dueOn('failed'), [Infinity, 361, 371]);
  assert.deepEqual(dueOn('failed', sunday + hour), [Infinity, 60, 70]);
  assert.deepEqual(dueOn('interrupted'), [Infinity, 21, 11]);
});

test('the pause after an interrupted test grows with the time since the first try, up to six hours', () => {
  const pauseAfter = (ms: number) => {
    const tests = [0, ms].map(
      (at) =>
        ({
          node: 'n2',
          state: 'interrupted',
          startedAt: sunday + at,
          changedAt: sunday + at,
          detail: '',
        }) as const,
    );
    return testDueAt({ tests, standbys: ['n2'], node: 'n2', everyMs: 7 * day, backupAt: 0 }) - sunday - ms;
  };
  assert.deepEqual([minute, hour, 3 * day].map(pauseAfter), [10 * minute, hour, 6 * hour]);
});
