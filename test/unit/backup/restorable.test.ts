/** The periods of `backup list`, and its advice for a repository without backups. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { periodsOf, problemOf, type Stored } from '../../../src/backup/commands/restorable.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { alertSubject } from '../../../src/postgres/reports/restore-report.js';
import type { ArchivedTimeline } from '../../../src/process/archive/archive-contents.js';
import type { StoredBackup } from '../../../src/process/archive/repository.js';
import { repositoryAdvice } from '../../../src/process/archive/repository-advice.js';

const segment = (timeline: number, number: number) =>
  [timeline, 0, number].map((one) => String(one).padStart(8, '0')).join('');

/** A backup in segment N ends at second 10 N. */
const backup = (timeline: number, number: number) =>
  ({
    label: `${number}F`,
    timeline,
    firstSegment: segment(timeline, number),
    endLsn: parseLsn(`0/${number}000100`),
    endedAt: number * 10_000,
    hasDamagedPages: false,
  }) as StoredBackup;

const history = { timeline: 2, past: [{ timeline: 1, end: parseLsn('0/4000000') }] };
const spans = [{ followed: history as unknown as ArchivedTimeline, from: -Infinity, until: Infinity }];

/** The last commit of segment N is at second 10 N + 5 exactly. */
const stored: Stored = {
  backups: [backup(1, 1), backup(1, 2), backup(1, 3), backup(1, 5), backup(2, 7)],
  lostFiles: new Map(),
  segments: new Set([...[1, 2, 3, 4, 5].map((n) => segment(1, n)), ...[4, 7, 8].map((n) => segment(2, n))]),
  segmentBytes: 2 ** 24,
  lastCommit: async ([name = '']) => ({ at: Number(name.slice(16)) * 1e7 + 5e6, unreadable: null }),
};

const periods = async (changes: Partial<Stored>) =>
  (await periodsOf({ ...stored, ...changes }, spans, history)).map(({ from, to, end, gap }) => [
    from / 1000,
    to / 1000,
    gap ?? end,
  ]);

test('a gap ends a period before its last commit, and the next sound backup begins one', async () => {
  assert.deepEqual(await periods({}), [
    [11, 44, segment(2, 5)],
    [71, 84, 'archive'],
  ]);
  assert.deepEqual(
    stored.backups.map((one) => problemOf(one, stored, history)),
    [null, null, null, 'of an abandoned timeline', null],
  );
});

test('the times for which a restore would choose a lost backup are left out', async () => {
  assert.deepEqual(await periods({ lostFiles: new Map([['2F', 'gone']]) }), [
    [11, 20, 'backup'],
    [31, 44, segment(2, 5)],
    [71, 84, 'archive'],
  ]);
});

test('without a commit after the backup there is no period', async () => {
  for (const at of [null, 11e6])
    assert.deepEqual(await periods({ lastCommit: async () => ({ at, unreadable: null }) }), []);
});

test('the advice for a second repository repeats only a command that can hold no secret', () => {
  const info = JSON.stringify([
    {
      name: 'main',
      repo: [1, 2].map((key) => ({ key, status: { code: 0, message: 'ok' } })),
      db: [1, 2].map((key) => ({ id: 1, 'repo-key': key })),
      backup: [{ database: { id: 1, 'repo-key': 1 } }],
    },
  ]);
  const fixFor = (command: string) =>
    repositoryAdvice(info, command)
      .map(({ fix }) => fix)
      .join();
  const usual = 'pgbackrest --stanza=main --type=%v backup';
  const both = `${usual} && pgbackrest --stanza=main --type=%v --repo=2 backup`;
  assert.equal(
    fixFor(usual).split('\n')[1],
    `pgkeeper set pg_keeper.backup_command='${both}' && pgkeeper backup now`,
  );
  assert.equal(fixFor(both), 'take one:\npgkeeper backup now');
  const [first] = repositoryAdvice(info.replace('"id":1,"repo-key":1}}', '"id":1,"repo-key":2}}'), both);
  assert.deepEqual([first?.repo, first?.fix], [1, 'take one:\npgkeeper backup now']);
  assert.doesNotMatch(fixFor(`KEY=hidden ${usual}`), /hidden/);
});

test('a failed restore test is news on another node and with another cause, but not with another file', () => {
  const subjects = [
    'on n2: the backup 20270105-082830F cannot be used',
    'on n2: the backup 20270106-020000F cannot be used',
    'on n3: the backup 20270106-020000F cannot be used',
    "on n3: the backup repository refuses this host's key",
  ].map((text) => alertSubject({ code: 'restore-test-failed', text }));
  assert.deepEqual(
    subjects.map((one) => subjects.indexOf(one)),
    [0, 0, 2, 3],
  );
});
