/** How many connections it takes to open a session, and which timeouts apply. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { openClient } from '../../../src/postgres/client/connect.js';
import { ScriptedServer } from '../../support/scripted-server.js';
import { skipLoudly } from '../../support/skip.js';

test('when a server declines TLS, the same connection is reused', async () => {
  let asked = 0;
  let connections = 0;
  const isSslRequest = (bytes: Buffer) => bytes.length === 8 && bytes.readInt32BE(4) === 80_877_103;
  const server = createServer((socket) => {
    connections += 1;
    socket.on('error', () => undefined);
    socket.on('data', (bytes) => {
      if (isSslRequest(bytes)) {
        asked += 1;
        socket.write('N');
      } else socket.destroy();
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  try {
    const { port } = server.address() as AddressInfo;
    const open = (mode: string) =>
      openClient(`host=127.0.0.1 port=${port} user=u dbname=d sslmode=${mode}`, {
        applicationName: 'test',
        connectTimeoutMs: 5000,
      });
    await assert.rejects(open('prefer'), /terminated/);
    assert.deepEqual([connections, asked], [1, 1]);
    await assert.rejects(open('require'), /does not support SSL/);
    assert.deepEqual([connections, asked], [2, 2]);
  } finally {
    server.close();
  }
});

/** Server messages: AuthenticationOk and ReadyForQuery; CommandComplete and ReadyForQuery. */
const welcome = Buffer.from('520000000800000000' + '5a0000000549', 'hex');
const queryDone = Buffer.from('430000000853455400' + '5a0000000549', 'hex');

test('session startup may have a longer timeout than the TCP connection', async () => {
  const startMs = 400;
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.once('data', async () => {
      await delay(startMs);
      socket.on('data', () => socket.write(queryDone));
      socket.write(welcome);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  try {
    const { port } = server.address() as AddressInfo;
    const open = (startupTimeoutMs?: number) =>
      openClient(`host=127.0.0.1 port=${port} user=u dbname=d sslmode=disable`, {
        applicationName: 'test',
        connectTimeoutMs: startMs / 4,
        ...(startupTimeoutMs === undefined ? {} : { startupTimeoutMs }),
      });
    await assert.rejects(open(), /timeout/);
    await assert.rejects(open(startMs / 2), /timeout/);
    const client = await open(60_000);
    await client.end();
  } finally {
    server.close();
  }
});

function hasOpenssl(): boolean {
  try {
    execFileSync('openssl', ['version'], { stdio: 'ignore' });
    return true;
  } catch {
    return false;
  }
}

test('with host and hostaddr, the address is dialled, and the name selects certificate and password', async (context) => {
  if (!hasOpenssl()) return skipLoudly(context, 'openssl is missing');
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-hostaddr-'));
  const [cert, key, passfile] = ['cert', 'key', 'pass'].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ];
  const what = '-x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=x';
  const more = ['-addext', 'subjectAltName=DNS:db.invalid', '-keyout', key, '-out', cert];
  execFileSync('openssl', ['req', ...what.split(' '), ...more], { stdio: 'pipe' });
  const tls = { cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') };
  const server = await ScriptedServer.start({ answer: () => [], tls, asksPassword: true });
  writeFileSync(passfile, `127.0.0.1:*:*:*:of-address\ndb.invalid:*:*:*:of-name\n`, { mode: 0o600 });
  const open = (host: string) =>
    openClient(
      `host=${host} hostaddr=127.0.0.1 port=${server.port} user=u dbname=d sslmode=verify-full sslrootcert=${cert} passfile=${passfile}`,
      { applicationName: 'test', connectTimeoutMs: 5000 },
    );
  try {
    await (await open('db.invalid')).end();
    assert.deepEqual(server.names, ['db.invalid']);
    assert.deepEqual(server.passwords, ['of-name']);
    await assert.rejects(open('other.invalid'), /does not match certificate/);
    await assert.rejects(open('127.0.0.2'), /does not match certificate/);
  } finally {
    await server.stop();
    rmSync(folder, { recursive: true });
  }
});
