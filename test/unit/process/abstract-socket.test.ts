/** Release 0.3.0 gives its sockets' names to Node.js as they are. Both releases must find each other. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { test } from 'node:test';
import { connectToAny, listenOnAll } from '../../../src/process/abstract-socket.js';

const name = `\0pgkeeper-test-${process.pid}`;
const addresses = { 'on this runtime': name, 'on Node.js 20': name.padEnd(108, '\0') };

/** Debian 13's Node.js rejects a padded address. */
function isAccepted(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    connect(address).on('error', ({ code }: NodeJS.ErrnoException) => resolve(code !== 'EINVAL'));
  });
}

for (const [runtime, address] of Object.entries(addresses)) {
  test(`a listener of 0.3.0 ${runtime} is found, and keeps a second one out`, async (t) => {
    if (!(await isAccepted(address))) return t.skip('this Node.js rejects that address');
    assert.equal(await connectToAny(name), null);
    const old = createServer((caller) => caller.end()).listen(address);
    await once(old, 'listening');
    const socket = await connectToAny(name);
    assert.ok(socket !== null);
    socket.destroy();
    await assert.rejects(
      listenOnAll(name, () => undefined),
      { code: 'EADDRINUSE' },
    );
    await once(old.close(), 'close');
  });

  test(`a caller of 0.3.0 ${runtime} is answered`, async (t) => {
    if (!(await isAccepted(address))) return t.skip('this Node.js rejects that address');
    const servers = await listenOnAll(name, (caller) => caller.end('here'));
    assert.equal(String(await once(connect(address), 'data')), 'here');
    await Promise.all(servers.map((server) => once(server.close(), 'close')));
  });
}
