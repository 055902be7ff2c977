/** Which rows of /proc/net/tcp show a peer that has stopped answering. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UnansweredSockets } from '../../../src/process/unanswered-sockets.js';
import { keepalives, unansweredLimitMs } from '../../../src/settings/keepalives.js';

type Sample = readonly [queuedBytes: number, retransmissions: number, probes: number];

const hex = (value: number): string => value.toString(16).toUpperCase().padStart(8, '0');

/** The silence that the last of these samples shows. They are a second apart. */
function silenceMs(...samples: readonly Sample[]): number | undefined {
  const sockets = new UnansweredSockets();
  const found = samples.map(([bytes, retransmissions, probes], second) =>
    sockets.take(
      `   7: 0100000A:1538 0900000A:C350 01 ${hex(bytes)}:00000000 01:00000014 ${hex(retransmissions)}   102        ${probes} 4711 2 0 20 4 1 10 -1\n`,
      1000 * second,
    ),
  );
  return found.at(-1)?.[0]?.unansweredMs;
}

test('silence counts from the first unanswered retransmission or probe', () => {
  assert.equal(silenceMs([9, 0, 0], [9, 1, 0], [9, 3, 0], [20, 10, 0]), 2000);
  assert.equal(silenceMs([9, 0, 1], [9, 0, 2]), 1000);
});

test('a client that does not read, an idle one, and one lost probe do not count', () => {
  assert.equal(silenceMs([9, 0, 0], [9, 0, 0]), undefined);
  assert.equal(silenceMs([0, 0, 2], [0, 0, 3]), undefined);
  assert.equal(silenceMs([9, 0, 1], [9, 0, 1]), undefined);
});

test('on a lossy link, any progress begins the count again', () => {
  assert.equal(silenceMs([9, 3, 0], [9, 2, 0]), 0);
  assert.equal(silenceMs([9, 2, 0], [8, 2, 0]), 0);
  assert.equal(silenceMs([9, 2, 0], [9, 0, 0], [9, 2, 0]), 0);
});

test("the operator's keepalives lengthen the limit, and a 0 lifts it", () => {
  assert.equal(unansweredLimitMs(keepalives), 15_000);
  assert.equal(unansweredLimitMs({ ...keepalives, idleSeconds: 65 }), 75_000);
  assert.equal(unansweredLimitMs({ ...keepalives, count: 20 }), 60_000);
  assert.equal(unansweredLimitMs({ ...keepalives, idleSeconds: 0 }), Number.POSITIVE_INFINITY);
});
