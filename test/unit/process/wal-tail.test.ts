/**
 * Whether a standby's WAL ends at a record boundary or within a record. The files use PostgreSQL's WAL
 * layout.
 */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import { WalTail } from '../../../src/process/wal-tail.js';

const fileBytes = 1024 * 1024;
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-tail-'));
mkdirSync(join(folder, 'pg_wal'));
after(() => rmSync(folder, { recursive: true, force: true }));

/**
 * Writes a WAL file. `lengths` maps offsets to record lengths. `continuations` maps page offsets to the
 * remaining length of a continued record.
 */
function writeFile(
  name: string,
  lengths: Readonly<Record<number, number>>,
  continuations: Readonly<Record<number, number>> = {},
): void {
  const bytes = Buffer.alloc(fileBytes);
  for (const [place, length] of Object.entries(lengths)) bytes.writeUInt32LE(length, Number(place));
  for (const [place, left] of Object.entries(continuations)) {
    bytes.writeUInt16LE(0x0001, Number(place) + 2);
    bytes.writeUInt32LE(left, Number(place) + 16);
  }
  writeFileSync(join(folder, 'pg_wal', name), bytes);
}

/** Offsets are relative to the file that begins at 1 MB. */
function ends(replayed: number, received: number, timeline = 1): boolean {
  const at = (place: number) => BigInt(fileBytes + place) as Lsn;
  return new WalTail(folder).endsWithinRecord({ timeline, replayed: at(replayed), received: at(received) });
}

const page = 8192;
writeFile(
  '000000010000000000000001',
  {
    [page + 1000]: 100,
    // Crosses a page boundary: 48 bytes before it, and 152 after the next page's header.
    [2 * page - 48]: 200,
    // The first record of a page.
    [3 * page + 24]: 64,
    [4 * page + 1000]: 0,
    // Crosses two page boundaries.
    [6 * page - 8]: 8 + (page - 24) + 8,
    // Long records that were abandoned after the first or the second page.
    [8 * page - 8]: 20 * page,
    [10 * page - 8]: 20 * page,
    [14 * page - 8]: 20 * page,
  },
  {
    [2 * page]: 152,
    [6 * page]: page - 24 + 8,
    [7 * page]: 8,
    [10 * page]: 20 * page - 8,
    [11 * page]: 20 * page - 8 - (page - 24),
    [14 * page]: 20 * page - 8,
    // This continuation belongs to a different record.
    [15 * page]: 300,
  },
);

test('a record can be replayed once all of it is received', () => {
  assert.equal(ends(page + 1000, page + 1100), false);
  assert.equal(ends(page + 1000, page + 1104), false);
  assert.equal(ends(page + 1000, page + 1099), true);
  assert.equal(ends(page + 1000, page + 1002), true, 'even its length is incomplete');
});

test('a record continues after the next page’s header', () => {
  assert.equal(ends(2 * page - 48, 2 * page), true, 'cut at the end of a page, as masters send it');
  assert.equal(ends(2 * page - 48, 2 * page + 24 + 151), true);
  assert.equal(ends(2 * page - 48, 2 * page + 24 + 152), false);
  assert.equal(ends(6 * page - 8, 7 * page + 24 + 7), true);
  assert.equal(ends(6 * page - 8, 7 * page + 24 + 8), false);
});

test('a record that was abandoned in a crash and overwritten is not the end of the WAL', () => {
  assert.equal(ends(8 * page - 8, 8 * page + 23), true, 'the next page header has not arrived');
  assert.equal(ends(8 * page - 8, 8 * page + 24), false);
  assert.equal(ends(10 * page - 8, 11 * page + 500), true);
  assert.equal(ends(10 * page - 8, 12 * page + 500), false);
  assert.equal(ends(14 * page - 8, 14 * page + 500), true);
  assert.equal(ends(14 * page - 8, 15 * page + 500), false);
});

test('a page header is not a record, even in a file that does not exist yet', () => {
  assert.equal(ends(3 * page, 3 * page + 24), true);
  assert.equal(ends(3 * page, 3 * page + 24 + 64), false);
  assert.equal(ends(fileBytes, fileBytes + 40), true);
});

test('unreadable WAL is not mistaken for the end', () => {
  assert.equal(ends(4 * page + 1000, 5 * page), false, 'zeroes where a record should be');
  assert.equal(ends(fileBytes, fileBytes + 500), false, 'no file');
  assert.equal(
    new WalTail('/nowhere').endsWithinRecord({ timeline: 1, replayed: 0n as Lsn, received: 8n as Lsn }),
    false,
  );
});

test('the newest timeline that contains the position is used', () => {
  writeFile('000000020000000000000001', { [page + 1000]: 5000 });
  assert.equal(ends(page + 1000, page + 1100, 1), false);
  assert.equal(ends(page + 1000, page + 1100, 2), true);
  assert.equal(ends(page + 1000, page + 1100, 3), true);
});

test('WAL of an unknown format counts as replayed only when the startup process keeps waiting at its end', () => {
  const other = join(folder, 'other');
  mkdirSync(join(other, 'pg_wal'), { recursive: true });
  const bytes = Buffer.alloc(fileBytes);
  bytes.writeUInt16LE(0xd1ff);
  writeFileSync(join(other, 'pg_wal', '000000010000000000000001'), bytes);
  let now = 0;
  const tail = new WalTail(other, () => now);
  const endsAt = (ms: number, replayed: bigint, waitsForWal = true) => {
    now = ms;
    return tail.endsWithinRecord({
      timeline: 1,
      replayed: replayed as Lsn,
      received: 900n as Lsn,
      waitsForWal,
    });
  };
  assert.equal(endsAt(0, 100n), false);
  assert.equal(endsAt(7000, 200n), false, 'replay has moved');
  assert.equal(endsAt(12_000, 200n), false);
  assert.equal(endsAt(14_000, 200n, false), false, 'replay is held up');
  assert.equal(endsAt(14_000, 200n), true);
});
