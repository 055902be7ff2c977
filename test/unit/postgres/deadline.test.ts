/** A deadline in a process that was delayed. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import { onTimeout } from '../../../src/postgres/client/timeout.js';

test('an answer that arrived while the process was delayed is not late', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[peer]] = (await Promise.all([once(server, 'connection'), once(client, 'connect')])) as [
    [Socket],
    [],
  ];
  // From here on, the timers run before the sockets are read.
  await nextTurn();
  const seen: string[] = [];
  const cancel = onTimeout(10, () => seen.push('late'));
  client.on('data', () => {
    seen.push('answer');
    cancel();
  });
  peer.write('x');
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
  await delay(20);
  for (const socket of [client, peer]) socket.destroy();
  server.close();
  assert.deepEqual(seen, ['answer']);
});

test('a deadline without an answer passes', async () => {
  const outcome = await new Promise((resolve) => onTimeout(1, () => resolve('late')));
  assert.equal(outcome, 'late');
});
