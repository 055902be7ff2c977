/** The sum of a backup's files, from the pieces in which pgBackRest's listing arrives. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BackupListing } from '../../../src/process/archive/lost-files.js';

const file = (size: number) => ({ type: 'file', size, time: 1 });

function lossOf(entries: object, expectedBytes: number, pieceLength = 65_536): string | null {
  const [listing, text] = [new BackupListing(), `WARN: a line before the JSON\n${JSON.stringify(entries)}\n`];
  for (let i = 0; i < text.length; i += pieceLength) listing.add(text.slice(i, i + pieceLength));
  return listing.loss(expectedBytes);
}

test('the sum is the same wherever the pieces end, and whatever the names contain', () => {
  const entries = {
    'backup.manifest': file(900),
    'backup.manifest.copy': file(900),
    pg_data: { type: 'path' },
    'pg_data/1': file(10),
    'pg_data/backup.manifest': file(20),
    'pg_data/},"backup.manifest":{"size":7}': file(30),
  };
  for (const length of [1, 2, 7, 65_536]) {
    assert.equal(lossOf(entries, 60, length), null);
    assert.match(lossOf(entries, 61, length) ?? '', /^lacks 1 .* of its files$/);
  }
});

test('an empty folder and a missing manifest are named, and no listing is an error', () => {
  const top = { '.': { type: 'path' } };
  assert.equal(lossOf({}, 1), 'its files are gone');
  assert.equal(lossOf(top, 1), 'its files are gone');
  assert.equal(lossOf({ ...top, 'backup.manifest': file(1) }, 0), null);
  assert.equal(
    lossOf({ ...top, 'backup.manifest': file(0), 'backup.manifest.copy': file(1) }, 0),
    'lacks backup.manifest',
  );
  assert.throws(() => new BackupListing().loss(1), /no JSON/);
});
