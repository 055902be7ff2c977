/** Which WAL the archive must have, and how little of it a comparison lists. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { ArchiveComparer } from '../../../src/process/archive/compare-archive.js';
import { segmentRuns, segmentsOf } from '../../../src/process/archive/needed-wal.js';
import { Repository, type StoredBackup } from '../../../src/process/archive/repository.js';

const segmentBytes = 2 ** 30;
const history = {
  timeline: 4,
  past: [
    { timeline: 1, end: parseLsn('1/50000000') },
    { timeline: 3, end: parseLsn('1/60000000') },
  ],
};
const flushed = parseLsn('4/50000000');
const backup = {
  label: 'first',
  repo: 1,
  archive: 'a',
  firstSegment: '000000010000000000000003',
  timeline: 1,
  endLsn: parseLsn('0/D0000000'),
} as StoredBackup;
const needed = segmentRuns(backup, history, flushed, segmentBytes).flatMap((run) =>
  segmentsOf(run, segmentBytes),
);

/** An archive of many folders would take gigabytes of real WAL. */
class ListedRepository extends Repository {
  readonly files = new Set([...needed, '00000003.history', '00000004.history', '00000004.pgkeeper']);
  listed: string[] = [];

  override async backups(): Promise<readonly StoredBackup[]> {
    return [backup];
  }

  override async list(_repo: number, path: string): Promise<ReadonlyMap<string, number>> {
    const folder = path.slice(2);
    this.listed.push(folder);
    const names = [...this.files].filter((name) => (folder ? name.startsWith(folder) : name.includes('.')));
    return new Map(names.map((name) => [folder ? `${name}-${'0'.repeat(40)}.lz4` : name, 0]));
  }
}

function setUp() {
  const repository = new ListedRepository('', '', {});
  const comparer = new ArchiveComparer();
  const request = {
    dataDirectory: '/nonexistent',
    repository,
    history,
    flushed,
    systemIdentifier: '1',
    segmentBytes,
  };
  const compare = () => {
    repository.listed = [];
    return comparer.compare(request, false);
  };
  return { repository, compare };
}

test('a segment with forks counts for the last timeline, and the present segment is not needed', () => {
  assert.deepEqual(
    [...needed.slice(0, 3), needed.at(-1), needed.length],
    [
      '000000010000000000000003',
      '000000010000000100000000',
      '000000040000000100000001',
      '000000040000000400000000',
      14,
    ],
  );
});

test('later comparisons list the top, the newest folder and one other, and so find any deleted segment', async () => {
  const { repository, compare } = setUp();
  assert.deepEqual([(await compare()).missing, repository.listed.length], [[], 7]);
  const deleted = '000000040000000300000002';
  repository.files.delete(deleted);
  const gaps: (readonly string[])[] = [];
  for (let round = 0; round < 5; round++) {
    gaps.push((await compare()).gap);
    assert.equal(repository.listed.length, 3);
  }
  assert.deepEqual(gaps, [[], [], [], [], [deleted]]);
  assert.deepEqual((await compare()).gap, [deleted]);
});

test('the top of the archive shows a lost history file or marker, and a later timeline', async () => {
  const { repository, compare } = setUp();
  for (const name of ['00000003.history', '00000004.pgkeeper']) repository.files.delete(name);
  for (const name of ['00000002.history', '0000000A.history', '0000000B.history']) repository.files.add(name);
  const { gap, lacksMarker, foreign } = await compare();
  assert.deepEqual(
    [gap, lacksMarker, foreign],
    [['00000003.history'], true, { timeline: 10, repo: 1, folder: 'a', isMarked: false }],
  );
});

test('a gap counts also in the repository that lacks the newest backup', async () => {
  const { repository, compare } = setUp();
  const list = repository.list.bind(repository);
  const deleted = '000000040000000400000000';
  repository.backups = async () => [backup, { ...backup, repo: 2 }];
  repository.list = async (repo, path) =>
    new Map([...(await list(repo, path))].filter(([name]) => repo === 2 || !name.startsWith(deleted)));
  assert.deepEqual((await compare()).gap, [deleted]);
});
