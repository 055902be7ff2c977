/** Which timeline of an archive a restore follows. Positions are in segments, and times in seconds. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import type { ArchivedTimeline } from '../../../src/process/archive/archive-contents.js';
import { branchesAside, chooseTimeline } from '../../../src/process/archive/choose-timeline.js';
import type { StoredBackup } from '../../../src/process/archive/repository.js';

const lsn = (segments: number) => BigInt(segments * 2 ** 24) as Lsn;

/** `forks` has the end of each ancestor. `last` is the number and time of the last segment. */
function timeline(
  number: number,
  forks: Record<number, number>,
  last: [number, number] | null,
  more: Partial<ArchivedTimeline> = {},
): ArchivedTimeline {
  return {
    timeline: number,
    past: Object.entries(forks).map(([one, end]) => ({ timeline: Number(one), end: lsn(end) })),
    hasHistory: true,
    isMarked: false,
    beganAtTarget: false,
    restoredAt: null,
    historyArchivedAt: null,
    last: last && { start: lsn(last[0]), end: lsn(last[0] + 1), archivedAt: last[1] * 1000 },
    ...more,
  };
}

const isMarked = true;
const backupOn = (number: number, at: number) => ({ timeline: number, endedAt: at * 1000 }) as StoredBackup;

function choose(contents: ArchivedTimeline[], at: number | null = null, backups = [backupOn(1, 1)]) {
  const { followed, isUnproven } = chooseTimeline(contents, backups, {
    atMs: at === null ? null : at * 1000,
  });
  const aside = branchesAside(contents, backups, followed).map((one) => one.timeline);
  return `${followed.timeline}${isUnproven ? '?' : ''} without [${aside}]`;
}

test('a failover is followed, also without a marker, and also for an earlier time', () => {
  const first = timeline(1, {}, [4, 40], { isMarked });
  assert.equal(choose([first, timeline(2, { 1: 5.5 }, [7, 70], { isMarked })]), '2 without []');
  assert.equal(choose([first, timeline(2, { 1: 5.5 }, [7, 70], { isMarked })], 30), '2 without []');
  assert.equal(choose([first, timeline(2, { 1: 4.5 }, [4, 50])]), '2? without []');
});

test("a former master's WAL after the failover never outranks a marker or a backup", () => {
  const first = timeline(1, {}, [9, 90], { isMarked });
  assert.equal(choose([first, timeline(2, { 1: 5.5 }, [7, 70], { isMarked })]), '2 without [1]');
  assert.equal(choose([first, timeline(2, { 1: 5.5 }, [7, 70])], null, [backupOn(2, 60)]), '2 without [1]');
});

test('a trial restore is left aside, whenever it has archived', () => {
  const first = timeline(1, {}, [6, 60], { isMarked });
  for (const at of [55, 99]) assert.equal(choose([first, timeline(2, { 1: 5 }, [5, at])]), '1 without [2]');
  assert.equal(choose([first, timeline(2, { 1: 6.5 }, [6, 99], { beganAtTarget: true })]), '1 without [2]');
  assert.equal(choose([first, timeline(2, { 1: 7 }, null)]), '1 without []');
});

test('in an archive without markers, the later WAL wins', () => {
  const first = timeline(1, {}, [6, 60]);
  assert.equal(choose([first, timeline(2, { 1: 5 }, [5, 55])]), '1 without [2]');
  assert.equal(choose([first, timeline(2, { 1: 3.5 }, [5, 99], { beganAtTarget: true })]), '2 without [1]');
});

test('after the cluster went back across a failover, each time has the timeline of that time', () => {
  const contents = [
    timeline(1, {}, [4, 40], { isMarked }),
    timeline(2, { 1: 5.5 }, [8, 80], { isMarked, historyArchivedAt: 55_000 }),
    timeline(3, { 1: 2.5 }, [9, 200], { isMarked, beganAtTarget: true, restoredAt: 100_000 }),
  ];
  assert.deepEqual(
    [30, 70, 90, 110, null].map((at) => choose(contents, at)),
    ['2 without [3]', '2 without [3]', '2 without [3]', '3 without [2]', '3 without [2]'],
  );
});

test('a backup dates a timeline whose files were copied later', () => {
  const copied = { isMarked, historyArchivedAt: 999_000 };
  const contents = [timeline(1, {}, [9, 999], copied), timeline(2, { 1: 5.5 }, [20, 999], copied)];
  assert.equal(choose(contents, 100, [backupOn(1, 1), backupOn(2, 60)]), '2 without [1]');
});
