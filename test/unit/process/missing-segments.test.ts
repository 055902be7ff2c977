/** Checks, from the files in pg_wal alone, that a rewound server has the WAL it needs to start recovery. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { formatLsn, parseLsn } from '../../../src/core/formats/lsn.js';
import { missingFrom } from '../../../src/process/copy/wal-files.js';

const segmentBytes = 1024 ** 2;
let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'pgkeeper-segments-'));
  mkdirSync(join(folder, 'pg_wal'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

/** `content`: the segment whose WAL the file holds. It differs from `number` in a recycled file. */
function segment(timeline: number, number: number, content = number): void {
  const bytes = Buffer.alloc(segmentBytes);
  bytes.writeUInt16LE(0xd110, 0);
  bytes.writeBigUInt64LE(BigInt(content * segmentBytes), 8);
  const name = [timeline, 0, number].map((part) => part.toString(16).toUpperCase().padStart(8, '0')).join('');
  writeFileSync(join(folder, 'pg_wal', name), bytes);
}

function missing(from: string): string | null {
  const found = missingFrom(folder, parseLsn(from));
  return found === null ? null : formatLsn(found);
}

test('nothing is missing if every segment from the position on exists', () => {
  for (const number of [3, 4, 5]) segment(1, number);
  assert.equal(missing('0/310000'), null);
});

test('an absent first segment, a gap and a recycled segment count as missing', () => {
  for (const number of [4, 6]) segment(1, number);
  segment(1, 5, 2);
  assert.equal(missing('0/310000'), '0/300000');
  assert.equal(missing('0/400028'), '0/500000');
});

test('if a timeline ends within a segment, the next timeline’s copy of it is needed', () => {
  segment(1, 3);
  segment(2, 4);
  writeFileSync(join(folder, 'pg_wal', '00000002.history'), '1\t0/380000\tno recovery target specified\n');
  assert.equal(missing('0/310000'), '0/300000');
  segment(2, 3);
  assert.equal(missing('0/310000'), null);
});

test('everything is missing if pg_wal is empty', () => {
  assert.equal(missing('0/310000'), '0/310000');
});
