/** Forks of WAL that are hard to place on real servers. The pages hold record headers and nothing else. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UnknownFormat } from '../../../src/core/formats/unknown-format.js';
import type { WalVerdict } from '../../../src/core/model/types.js';
import { evaluateWal } from '../../../src/postgres/voting/wal-fork.js';
import { pageBytes } from '../../../src/postgres/voting/wal-page.js';

interface Page {
  readonly magic?: number;
  readonly flags?: number;
  readonly previous?: bigint;
  /** The one record that fills the page. */
  readonly record: 'checkpoint' | 'insert' | 'delete';
}

/** One page for each entry. A segment has four pages. */
type Wal = readonly (Page | 'unused' | 'missing')[];

function read(wal: Wal, address: bigint): Buffer | null {
  const page = wal[Number(address) / pageBytes] ?? 'missing';
  if (page === 'missing') return null;
  const bytes = Buffer.alloc(pageBytes);
  if (page === 'unused') return bytes;
  bytes.writeUInt16LE(page.magic ?? 0xd110, 0);
  bytes.writeUInt16LE(page.flags ?? 0, 2);
  bytes.writeBigUInt64LE(address, 8);
  bytes.writeUInt32LE(pageBytes - 24, 24);
  bytes.writeBigUInt64LE(page.previous ?? 0n, 32);
  bytes.writeUInt8(page.record === 'delete' ? 0x10 : 0, 40);
  bytes.writeUInt8(page.record === 'checkpoint' ? 0 : 10, 41);
  return bytes;
}

function judge(master: Wal, standby: Wal, major = 15): Promise<WalVerdict> {
  return evaluateWal({
    master: async (address) => read(master, address),
    standby: async (address) => read(standby, address),
    major,
    segmentBytes: BigInt(4 * pageBytes),
    end: BigInt(standby.length * pageBytes),
    shutdownAt: null,
  });
}

const insert: Page = { record: 'insert' };
const checkpoint: Page = { record: 'checkpoint' };
const later: Page = { record: 'delete', previous: 1n };
const many = (count: number, page: Wal[number]): Wal => Array.from({ length: count }, () => page);

test('finds the fork at any distance from the end', async () => {
  for (let common = 0; common < 10; common++)
    for (let own = 0; own < 20; own++) {
      const recovered = [...many(common, insert), checkpoint, ...many(own, later)];
      const original = many(recovered.length, insert);
      assert.equal(await judge(recovered, original), 'restored');
      assert.equal(await judge(original, recovered), 'differs');
    }
});

test('finds a fork at the start of the oldest segment, and one after a WAL switch', async () => {
  assert.equal(await judge([...many(4, 'missing'), checkpoint, later], many(6, insert)), 'restored');
  const switched = [insert, ...many(3, 'unused')];
  assert.equal(await judge([...switched, checkpoint, later], [...switched, insert, insert]), 'restored');
});

test('finds a fork before a WAL switch that both servers made', async () => {
  const rest = many(2, 'unused');
  assert.equal(await judge([insert, checkpoint, ...rest], [insert, insert, ...rest]), 'restored');
});

test('a later checkpoint of the master is not taken for a fork that is gone', async () => {
  assert.equal(
    await judge([...many(4, 'missing'), { ...checkpoint, previous: 1n }], many(5, insert)),
    'differs',
  );
});

test('a page that only one server has written proves nothing', async () => {
  assert.equal(await judge([insert, 'unused'], [insert, insert]), 'same');
  assert.equal(await judge([insert, insert], [insert, 'unused']), 'same');
});

test('the server that abandoned a record has recovered there', async () => {
  const abandoned = [insert, { ...checkpoint, flags: 8 }];
  const continued = [insert, { ...insert, flags: 1 }];
  assert.equal(await judge(abandoned, continued), 'restored');
  assert.equal(await judge(continued, abandoned), 'differs');
});

test('the flag of an overwritten record depends on the format', async () => {
  const evaluateFlag = (magic: number, major: number, flags: number): Promise<WalVerdict> => {
    const common = { ...insert, magic };
    return judge([common, { ...common, flags }], [common, { ...common, flags: 1 }], major);
  };
  assert.equal(await evaluateFlag(0xd118, 18, 8), 'restored');
  assert.equal(await evaluateFlag(0xd118, 18, 4), 'differs');
  assert.equal(await evaluateFlag(0xd122, 19, 4), 'restored');
  assert.equal(await evaluateFlag(0xd123, 19, 4), 'restored');
  await assert.rejects(evaluateFlag(0xd123, 20, 4), UnknownFormat);
});
