/** A faulty server can break at most one connection, in every client of pgkeeper. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import fc from 'fast-check';
import { openClient, resolveClientConfig } from '../../../src/postgres/client/connect.js';
import { classifyFailure, type Failure, type FailureKind } from '../../../src/postgres/client/failure.js';
import { migrateUp } from '../../../src/postgres/registry/migrations.js';
import { examineConsole } from '../../../src/postgres/upkeep/pool-console.js';
import { PostgresNotifications } from '../../../src/postgres/voting/notifications.js';
import { until } from '../../../src/testbed/until.js';

function message(type: string, body: string | Buffer = ''): Buffer {
  const content = typeof body === 'string' ? Buffer.from(body, 'latin1') : body;
  const header = Buffer.from(`${type}....`, 'latin1');
  header.writeUInt32BE(content.length + 4, 1);
  return Buffer.concat([header, content]);
}

const request = (code: number, rest = ''): Buffer =>
  message('R', `\0\0\0${String.fromCharCode(code)}${rest}`);
const ready = message('Z', 'I');
const welcome = Buffer.concat([request(0), ready]);
/** One row with the boolean column `standby`, which is false. */
const isMaster = Buffer.concat([
  message('T', `\0\x01standby\0${'\0'.repeat(9)}\x10\0\x01\xff\xff\xff\xff\0\0`),
  message('D', '\0\x01\0\0\0\x01f'),
  message('C', 'SELECT 1\0'),
  ready,
]);
const options = { applicationName: 'test', connectTimeoutMs: 20_000 };

/** `serve` gets each connection after the client's first message, and its number from 1. */
async function withServer(
  serve: (socket: Socket, number: number) => void,
  run: (conninfo: string) => Promise<void>,
): Promise<void> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    const number = sockets.push(socket);
    socket.on('error', () => undefined);
    socket.once('data', () => serve(socket, number));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  try {
    const { port } = server.address() as AddressInfo;
    await run(`host=127.0.0.1 port=${port} user=u dbname=d password=geheim sslmode=disable`);
  } finally {
    for (const socket of sockets) socket.destroy();
    server.close();
  }
}

function beMaster(socket: Socket): void {
  socket.write(welcome);
  socket.on('data', () => socket.write(isMaster));
}

function failureOf(conninfo: string): Promise<Failure> {
  return openClient(conninfo, options).then(() => assert.fail('it connected'), classifyFailure);
}

const after = (...messages: readonly Buffer[]): Buffer => Buffer.concat([request(0), ...messages]);
const answers: readonly (readonly [name: string, bytes: Buffer, kind: FailureKind, text: RegExp])[] = [
  ['GSS', request(7), 'auth', /GSSAPI/],
  ['SSPI', request(9), 'auth', /SSPI/],
  ['OAuth', request(10, 'OAUTHBEARER\0\0'), 'auth', /OAuth/],
  ['an unknown request', request(99), 'protocol', /request 99/],
  ['a short request', message('R'), 'protocol', /malformed/],
  ['SCRAM without its end', Buffer.concat([request(10, 'SCRAM-SHA-256\0\0'), welcome]), 'protocol', /order/],
  ['no authentication', ready, 'protocol', /type "Z"/],
  ['HTTP', Buffer.from('HTTP/1.1 400 Bad Request\r\n\r\n'), 'protocol', /type "H"/],
  ['a length of 4 GB', after(Buffer.from('44fffffff0', 'hex')), 'protocol', /bytes/],
  ['a length of 0', after(Buffer.from('4400000000', 'hex')), 'protocol', /bytes/],
  ['an error without terminator', message('E', 'Mno end'), 'protocol', /malformed/],
  ['a negative number of columns', after(message('T', '\xff\xff')), 'protocol', /malformed/],
  ['COPY', after(message('G', '\0\0\0')), 'protocol', /type "G"/],
  ['a failed fork', Buffer.from('Ecould not fork new process\n\0'), 'other', /could not start a process/],
];

for (const [name, bytes, kind, text] of answers) {
  test(`${name} fails the connection of a session, a console and a migration`, async () => {
    await withServer(
      (socket, number) => (number === 1 ? beMaster(socket) : socket.write(bytes)),
      async (conninfo) => {
        const connection = await resolveClientConfig(conninfo, options);
        await assert.rejects(migrateUp({ connection }), text);
        const failure = await failureOf(conninfo);
        assert.equal(failure.kind, kind);
        assert.match(failure.message, text);
        assert.match((await examineConsole(conninfo, 'test')) ?? '', text);
      },
    );
  });
}

test('the listener survives a faulty server, and coalesces a flood of notifications', async () => {
  const notification = (channel: string): Buffer => message('A', `\0\0\0\x01${channel}\0x\0`);
  const faults = [
    request(7),
    Buffer.concat([welcome, ...Array<Buffer>(5).fill(message('1'))]),
    Buffer.concat([welcome, notification('error')]),
  ];
  const flood = Buffer.concat([welcome, ...Array<Buffer>(20_000).fill(notification('pgkeeper'))]);
  await Promise.all(
    [...faults, flood].map(async (bytes) => {
      let connections = 0;
      let hints = 0;
      await withServer(
        (socket, number) => {
          connections = number;
          // The first connection asks for the server's role; the second is that of pg-listen.
          if (number === 2) socket.end(bytes);
          else beMaster(socket);
        },
        async (conninfo) => {
          const listener = new PostgresNotifications(
            conninfo,
            () => 20_000,
            () => hints++,
          );
          listener.listen('n1', null);
          await until('the listener reconnects', () => connections >= 4).finally(() => listener.end());
        },
      );
      assert.ok(hints < 1000, `${hints} hints`);
    }),
  );
});

test('no password goes to a server that fails require_auth or channel_binding', async () => {
  for (const words of ['require_auth=scram-sha-256', 'require_auth=!password', 'channel_binding=require']) {
    let heard = Promise.resolve<unknown[]>([]);
    await withServer(
      (socket) => {
        heard = socket.toArray();
        socket.write(request(3));
      },
      async (conninfo) => {
        assert.match((await failureOf(`${conninfo} ${words}`)).message, new RegExp(`^${words} is not met`));
        assert.deepEqual(await heard, []);
      },
    );
  }
});

test('random messages in answer to a statement never raise an uncaught error', async () => {
  const body = fc.uint8Array({ maxLength: 24 }).map((bytes) => Buffer.from(bytes));
  const messages = fc.array(fc.tuple(fc.constantFrom(...'123ACDEIKNRSTnst'), body), { maxLength: 6 });
  let bytes = Buffer.alloc(0);
  await withServer(
    (socket) => {
      socket.write(welcome);
      socket.once('data', () => socket.end(bytes));
    },
    (conninfo) =>
      fc.assert(
        fc.asyncProperty(messages, async (list) => {
          bytes = Buffer.concat(list.map(([type, content]) => message(type, content)));
          assert.notEqual((await failureOf(conninfo)).kind, 'timeout');
        }),
        { numRuns: 200 },
      ),
  );
});

test('a server that has begun to answer gets the time for a login, and a frozen one does not', async () => {
  const limits = { ...options, connectTimeoutMs: 500, startupTimeoutMs: 20_000, needsEarlyAnswer: true };
  const open = (conninfo: string) => openClient(`${conninfo} sslmode=require`, limits);
  await withServer(
    () => undefined,
    (conninfo) => assert.rejects(open(conninfo), /no answer in 500 ms/),
  );
  await withServer(
    (socket) => {
      socket.write('S');
      setTimeout(() => socket.write('a late and faulty handshake'), 1000);
    },
    (conninfo) => assert.rejects(open(conninfo), /SSL error/),
  );
});
