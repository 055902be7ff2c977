/** A refusal in the place of a server carries a code, so that no command has to read its sentence. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test } from 'node:test';
import { openClient } from '../../../src/postgres/client/connect.js';
import { classifyFailure } from '../../../src/postgres/client/failure.js';
import { isRefusal, refuseClient } from '../../../src/postgres/client/refuse-client.js';

for (const code of ['pgkeeper-upgrade', undefined] as const)
  test(`a client sees the message of a refusal with ${code ?? 'no code'}`, async (t) => {
    const server = createServer((socket) =>
      socket.once('data', (packet: Buffer) => refuseClient(socket, packet, 'not now', code)),
    );
    t.after(() => server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const conninfo = `host=127.0.0.1 port=${(server.address() as AddressInfo).port} user=u sslmode=prefer`;
    const error = await openClient(conninfo, { applicationName: 'test', connectTimeoutMs: 10_000 }).catch(
      (failure: unknown) => failure,
    );
    assert.deepEqual(classifyFailure(error), { kind: 'starting-up', message: 'not now' });
    assert.equal(isRefusal(error, 'pgkeeper-upgrade'), code !== undefined);
  });
