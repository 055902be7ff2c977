/** The listener on a loopback port: the protocol, its limits, the token and TLS. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import * as tls from 'node:tls';
import { limits } from '../../../src/http/connections.js';
import { type ListenerOptions, listen } from '../../../src/http/listener.js';
import { type Route, textAnswer } from '../../../src/http/route.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { makeCertificates } from '../../support/certificates.js';
import { exchange, get, replyOn, requestText } from '../../support/http-client.js';

const host = '127.0.0.1';
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
after(() => rmSync(folder, { recursive: true }));
const large = 'x'.repeat(4_000_000);

async function started(context: TestContext, options: Partial<ListenerOptions> = {}) {
  const seen = { calls: 0, errors: [] as unknown[] };
  const routes = new Map<string, Route>([
    ['/open', { isOpen: true, answer: (_, hasToken) => textAnswer(200, `${++seen.calls} ${hasToken}`) }],
    ['/closed', { isOpen: false, answer: (query) => delay(20, textAnswer(200, query.get('q') ?? large)) }],
    ['/broken', { isOpen: true, answer: () => Promise.reject(new Error('password=secret')) }],
  ]);
  const address = { host, port: await freePort(host) };
  const all = { ...address, tls: null, tokenFile: null, ...options };
  const listener = await listen(all, routes, (error) => seen.errors.push(error));
  context.after(() => listener.close());
  return { address, listener, seen };
}

test('GET, HEAD and OPTIONS are answered, also as HTTP/1.0 and without Host', async (context) => {
  const { address } = await started(context);
  for (const version of ['1.0', '1.1'])
    for (const method of ['GET', 'HEAD', 'OPTIONS']) {
      const { status, body } = await exchange(address, `${method} /open/ HTTP/${version}\r\n\r\n`);
      assert.deepEqual([status, body === ''], [200, method === 'HEAD'], `${method} ${version}`);
    }
  assert.equal((await get(address, '/closed')).body.length, large.length + 1);
  assert.equal((await get(address, '/nothing')).status, 404);
  const post = await exchange(address, `${requestText('/open', 'POST', 'Content-Length: 2')}{}`);
  assert.equal(post.status, 405);
  assert.match(post.head, /allow: GET, HEAD, OPTIONS/);
});

test('a request in pieces is answered, also if the client then closes its side', async (context) => {
  const { address } = await started(context);
  const socket = connect({ ...address, noDelay: true });
  const reply = replyOn(socket);
  for (const piece of ['GET /closed?q=a', '%20b HTTP/1.0\r', '\n\r']) {
    socket.write(piece);
    await delay(10);
  }
  socket.end('\n');
  assert.equal((await reply).body, 'a b\n');
});

test('only the first of pipelined requests is parsed', async (context) => {
  const { address, seen } = await started(context);
  for (const request of [requestText('/open'), 'GET /open HTTP/1.0\r\nConnection: keep-alive\r\n\r\n']) {
    seen.calls = 0;
    assert.equal((await exchange(address, request.repeat(100))).body, '1 true\n');
    await exchange(address, request.repeat(100_000));
    assert.equal(seen.calls, 2);
  }
});

test('malformed and huge requests are refused, and the listener goes on', async (context) => {
  const { address, seen } = await started(context);
  for (const bytes of ['hello\r\n\r\n', '\u0000\u00ff\r\n\r\n', 'GET /open a HTTP/1.1\r\n\r\n'])
    assert.equal((await exchange(address, bytes)).status, 400, bytes);
  for (const long of [`/${'a'.repeat(8000)} b`, `http://${'a'.repeat(8000)} b`, `/a${' '.repeat(8000)}b`])
    assert.equal((await exchange(address, requestText(long))).status, 400);
  const huge = requestText('/open', 'GET', `X: ${'a'.repeat(limits.headBytes)}`);
  assert.equal((await exchange(address, huge)).status, 431);
  assert.equal((await exchange(address, 'CONNECT test:1 HTTP/1.1\r\n\r\n')).status, 405);
  assert.equal((await get(address, '/%')).status, 404);
  assert.equal((await get(address, '/open')).body, '1 true\n');
  assert.deepEqual(seen.errors, []);
});

test('idle clients do not keep a request out, and a slow client is dropped', async (context) => {
  const { address } = await started(context);
  const idle: Promise<unknown>[] = [];
  for (let i = 0; i < limits.connections + 10; i++) {
    const socket = connect(address);
    idle.push(replyOn(socket));
    await once(socket, 'connect');
  }
  assert.equal((await get(address, '/open')).status, 200);
  const slow = connect(address);
  slow.write('GET /open');
  const trickle = setInterval(() => slow.write('a'), 100);
  assert.equal((await replyOn(slow).finally(() => clearInterval(trickle))).status, 0);
  await Promise.all(idle);
});

test("a route's error is logged and not sent", async (context) => {
  const { address, seen } = await started(context);
  const { status, body } = await get(address, '/broken');
  assert.deepEqual([status, body.includes('secret'), seen.errors.length], [500, false, 1]);
});

test('the token guards closed paths, is read again, and stays if its file is bad', async (context) => {
  const tokenFile = join(folder, 'token');
  writeFileSync(tokenFile, 'first\n');
  const { address, listener } = await started(context, { tokenFile });
  const statusWith = async (token: string) =>
    (await get(address, '/closed?q=a', `Authorization: Bearer ${token}`)).status;
  assert.equal((await get(address, '/open')).body, '1 false\n');
  assert.equal((await get(address, '/closed')).status, 401);
  assert.deepEqual([await statusWith('first'), await statusWith('second')], [200, 401]);
  writeFileSync(tokenFile, 'second');
  await listener.reload();
  writeFileSync(tokenFile, '');
  await assert.rejects(listener.reload(), /must hold one token/);
  assert.deepEqual(
    [await statusWith('first'), await statusWith('second'), await statusWith('')],
    [401, 200, 401],
  );
});

test('with a certificate every path needs TLS, and a reload takes only a matching pair', async (context) => {
  makeCertificates(folder);
  const files = { certFile: join(folder, 'in-use.crt'), keyFile: join(folder, 'in-use.key') };
  const install = (cert: string, key: string) => {
    copyFileSync(join(folder, `${cert}.crt`), files.certFile);
    copyFileSync(join(folder, `${key}.key`), files.keyFile);
  };
  install('server', 'server');
  const { address, listener } = await started(context, { tls: files });
  const servedBy = async () => {
    const socket = tls.connect({ ...address, rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    const name = socket.getPeerCertificate().subject.CN;
    socket.write(requestText('/open'));
    return [(await replyOn(socket)).status, name];
  };
  const silent = replyOn(connect(address));
  assert.equal((await get(address, '/open')).status, 0);
  assert.deepEqual(await servedBy(), [200, '127.0.0.1']);
  install('named', 'named');
  await listener.reload();
  install('server', 'named');
  await assert.rejects(listener.reload(), /must hold a certificate and its key/);
  assert.deepEqual(await servedBy(), [200, 'cn.invalid']);
  assert.equal((await silent).status, 0);
});

test('a port in use and a missing file reject the start', async (context) => {
  const { address } = await started(context);
  await assert.rejects(started(context, address), /EADDRINUSE/);
  await assert.rejects(started(context, { tokenFile: join(folder, 'missing') }), /ENOENT/);
});

test('a child process inherits no socket', { skip: process.platform !== 'linux' }, async (context) => {
  await started(context);
  const open = execFileSync('ls', ['-l', '/proc/self/fd'], { encoding: 'utf8' });
  const descriptors = [...open.matchAll(/ (\d+) -> socket:/g)].map(([, fd]) => Number(fd));
  assert.match(open, / 1 -> /);
  assert.deepEqual(
    descriptors.filter((fd) => fd > 2),
    [],
  );
});
