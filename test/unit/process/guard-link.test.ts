/**
 * A guard that is started but not yet connected still gets new orders. Otherwise it could kill a server that
 * was allowed to start.
 */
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

/** Runs with a fake guard that reads orders from standard input and opens no socket. `orders` lists them. */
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

test('a guard that is not yet connected receives the order to stand down', { skip }, () =>
  withDeafGuard(async (link, orders) => {
    link.tell(endLater());
    await until('the guard has its first order', () => orders().length === 1);
    link.tell({ kind: 'stand-down' });
    await until('the guard has its second order', () => orders().length === 2, 5000);
    assert.match(orders()[1] ?? '', /stand-down/);
  }),
);

test('a standby’s guard is started ahead of need', { skip }, () =>
  withDeafGuard(async (link, orders) => {
    link.tell({ kind: 'stand-down', stays: true });
    await until('the guard is running', () => orders().length === 1);
    const { startedPid } = link;
    link.tell(endLater());
    await until('the same guard has the new order', () => orders().length === 2, 5000);
    assert.match(orders()[1] ?? '', /end-at/);
    assert.equal(link.startedPid, startedPid);
  }),
);

test('a newly started worker also starts its guard ahead of need', { skip }, () =>
  withDeafGuard(async (link, orders) => {
    link.tell({ kind: 'unchanged', stays: true });
    await until('the guard is running', () => orders().length === 1);
    assert.match(orders()[0] ?? '', /stand-down/);
  }),
);

test('the previous worker’s guard is adopted, and gets no message until there is an order', { skip }, () =>
  withDeafGuard(async (link, _, folder) => {
    const received: string[] = [];
    let isMet = false;
    const before = createServer((socket) => {
      isMet = true;
      socket.on('data', (data) => received.push(String(data)));
    });
    before.listen(guardMeeting(folder).socket);
    try {
      link.tell({ kind: 'unchanged', stays: true });
      await until('the worker has connected to the guard', () => isMet);
      link.tell(endLater());
      await until('the guard has an order', () => received.length > 0);
      assert.doesNotMatch(received.join(), /stand-down/);
      assert.equal(link.startedPid, null);
    } finally {
      before.close();
    }
  }),
);

test('a guard started ahead of need is abandoned if the data directory is replaced', { skip }, () =>
  withDeafGuard(async (link, orders, folder) => {
    const received: string[] = [];
    const early = createServer((socket) => socket.on('data', (data) => received.push(String(data))));
    early.listen(guardMeeting(folder).socket);
    try {
      link.tell({ kind: 'stand-down', stays: true });
      await until('the early guard is connected', () => received.length === 1);
      rmSync(join(folder, 'pgkeeper.guard'));
      link.tell(endLater());
      await until('a new guard has the order', () => orders().length === 1);
      const first = decodeOrder(orders()[0] ?? '', guardMeeting(folder).secret);
      assert.equal(first?.kind, 'end-at', 'the order uses the new directory’s secret');
      assert.equal(
        received.length,
        1,
        'the early guard must not be armed, because the next worker could not find it',
      );
    } finally {
      early.close();
    }
  }),
);

test('extensions of a far deadline are merged, and any other order keeps its place', { skip }, () =>
  withDeafGuard(async (link, _, folder) => {
    let received = '';
    const guard = createServer((socket) =>
      socket.on('data', (data) => {
        received += data;
      }),
    );
    const { socket, secret } = guardMeeting(folder);
    guard.listen(socket);
    const kinds = () => received.split('\n').flatMap((line) => decodeOrder(line, secret)?.kind ?? []);
    const endIn = (...times: number[]) => {
      for (const ms of times) link.tell({ ...endLater(), at: performance.now() + ms });
    };
    try {
      endIn(60_000);
      await until('the guard is connected', () => kinds().length === 1);
      endIn(61_000, 62_000);
      await until('the guard has the extension', () => kinds().length > 1);
      assert.equal(kinds().length, 2);
      endIn(63_000, 500, 600, 700);
      link.tell({ kind: 'stand-down' });
      await until('the guard stands down', () => kinds().at(-1) === 'stand-down');
      assert.equal(kinds().length, 7);
    } finally {
      guard.close();
    }
  }),
);
