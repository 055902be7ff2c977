/** `pgkeeper rejoin` recognises a server that is still replaying WAL, and waits for it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { comesUpFenced, nextStep, pollLocalHistory } from '../../../src/cli/commands/rejoin/polls.js';
import { registry } from '../../support/cluster-polls.js';

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-rejoin-'));
after(() => rmSync(folder, { recursive: true }));

const replaying = ['57P03', 'the database system is starting up'] as const;

/** Refuses each connection with the next of these errors. The last error repeats. */
async function refusing(
  errors: readonly (readonly [sqlState: string, message: string])[],
  use: (conninfo: string, connections: () => number) => Promise<void>,
): Promise<void> {
  let connections = 0;
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.once('data', () => {
      const [code, message] = errors[Math.min(connections, errors.length - 1)] ?? ['', ''];
      connections += 1;
      const body = Buffer.from(`SFATAL\0C${code}\0M${message}\0\0`);
      const head = Buffer.alloc(5, 'E');
      head.writeInt32BE(body.length + 4, 1);
      socket.end(Buffer.concat([head, body]));
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  try {
    await use(`host=127.0.0.1 port=${port} user=u dbname=d sslmode=disable`, () => connections);
  } finally {
    server.close();
  }
}

test('rejoin waits for crash recovery only while it makes progress', async () => {
  const timeoutMs = 1;
  await refusing([replaying], async (conninfo, connections) => {
    const progress = () => `startup recovering ${Math.min(connections(), 3)}`;
    const stuck = { exitCode: 5, message: /not ready: the database system is starting up/ };
    await assert.rejects(pollLocalHistory({ conninfo, progress, timeoutMs }), stuck);
    assert.ok(connections() > 3);
  });
});

test('rejoin waits for a recovering server only if its files make it a fenced standby', async () => {
  await refusing([replaying], async (conninfo) => {
    writeFileSync(join(folder, 'postgresql.auto.conf'), "port = '1'\n");
    assert.equal(await comesUpFenced(conninfo, folder), false);
    writeFileSync(join(folder, 'postgresql.auto.conf'), "pg_keeper.fenced = 'on'\n");
    assert.equal(await comesUpFenced(conninfo, folder), true);
  });
  await refusing([['28000', 'no entry']], async (conninfo) =>
    assert.equal(await comesUpFenced(conninfo, folder), false),
  );
});

test('for a removed node, the next step is add-node instead of starting the worker', () => {
  assert.equal(nextStep('n2', registry), 'start its worker now');
  assert.match(nextStep('n9', registry), /n9 is no longer a node .* pgkeeper add-node n9 CONNINFO/);
  assert.equal(nextStep('n9', null), 'start its worker now');
});
