/** A guard that was started and not met yet hears what has changed since: else it would end a server that was let start. */
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { GuardLink } from '../../../src/process/guard/guard-link.js';
import { decodeOrder, guardMeeting } from '../../../src/process/guard/guard-protocol.js';
import { until } from '../../../src/testbed/until.js';

const skip = process.platform !== 'linux';

/** With a guard that reads its orders and listens nowhere. `orders`: what it has heard. */
async function withDeafGuard(
  run: (link: GuardLink, orders: () => readonly string[], folder: string) => Promise<void>,
) {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-guard-link-'));
  const heard = join(folder, 'heard');
  const deaf = `process.stdin.pipe(require('node:fs').createWriteStream(process.argv[1]))`;
  const link = new GuardLink({
    dataDirectory: () => folder,
    command: [process.execPath, '-e', deaf, heard],
    log: () => undefined,
  });
  const lines = () => (existsSync(heard) ? readFileSync(heard, 'utf8').trim().split('\n') : []);
  try {
    await run(link, () => lines().filter((line) => line !== ''), folder);
  } finally {
    await link.end(false);
    rmSync(folder, { recursive: true, force: true });
  }
}

const endLater = () =>
  ({ kind: 'end-at', at: performance.now() + 60_000, syncWished: false, proven: true }) as const;

test('a guard that nobody has met yet is told to stand down', { skip }, () =>
  withDeafGuard(async (link, orders) => {
    link.tell(endLater());
    await until('it has its first order', () => orders().length === 1);
    link.tell({ kind: 'stand-down' });
    await until('it has the next one', () => orders().length === 2, 5000);
    assert.match(orders()[1] ?? '', /stand-down/);
  }),
);

test('a standby has its guard before there is anything to guard', { skip }, () =>
  withDeafGuard(async (link, orders) => {
    link.tell({ kind: 'stand-down', stays: true });
    await until('it is there', () => orders().length === 1);
    const { startedPid } = link;
    link.tell(endLater());
    await until('the same one has the order', () => orders().length === 2, 5000);
    assert.match(orders()[1] ?? '', /end-at/);
    assert.equal(link.startedPid, startedPid);
  }),
);

test('so has one whose worker has just started', { skip }, () =>
  withDeafGuard(async (link, orders) => {
    link.tell({ kind: 'unchanged', stays: true });
    await until('it is there', () => orders().length === 1);
    assert.match(orders()[0] ?? '', /stand-down/);
  }),
);

test('the guard of the worker before is met, and told nothing until there is an order', { skip }, () =>
  withDeafGuard(async (link, _, folder) => {
    const said: string[] = [];
    let isMet = false;
    const before = createServer((socket) => {
      isMet = true;
      socket.on('data', (data) => said.push(String(data)));
    });
    before.listen(guardMeeting(folder).socket);
    try {
      link.tell({ kind: 'unchanged', stays: true });
      await until('it is met', () => isMet);
      link.tell(endLater());
      await until('it has an order', () => said.length > 0);
      assert.doesNotMatch(said.join(), /stand-down/);
      assert.equal(link.startedPid, null);
    } finally {
      before.close();
    }
  }),
);

test(
  'a guard that was there ahead of time is left when the data directory was replaced meanwhile',
  { skip },
  () =>
    withDeafGuard(async (link, orders, folder) => {
      const said: string[] = [];
      const early = createServer((socket) => socket.on('data', (data) => said.push(String(data))));
      early.listen(guardMeeting(folder).socket);
      try {
        link.tell({ kind: 'stand-down', stays: true });
        await until('the early one is met', () => said.length === 1);
        rmSync(join(folder, 'pgkeeper.guard'));
        link.tell(endLater());
        await until('another one has the order', () => orders().length === 1);
        const first = decodeOrder(orders()[0] ?? '', guardMeeting(folder).secret);
        assert.equal(first?.kind, 'end-at', 'it knows the word of the new directory alone');
        assert.equal(said.length, 1, 'the next worker would not find the early one, which must not be armed');
      } finally {
        early.close();
      }
    }),
);
