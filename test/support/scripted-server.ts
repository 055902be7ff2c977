/** A fake server that speaks PostgreSQL's protocol. A test scripts each reply: rows, an error, or silence. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { createSecureContext, TLSSocket } from 'node:tls';

export type Row = Readonly<Record<string, string | boolean | Date>>;

/** Rows, 'silence' (no reply), 'cut' (close the connection), or the text of an error. */
export type Answer = readonly Row[] | string;

export interface Script {
  readonly answer: (statement: string) => Answer;
  /** Certificate and key in PEM format. Without them, the server offers no TLS. */
  readonly tls?: { readonly cert: string; readonly key: string };
  readonly asksPassword?: boolean;
}

const host = '127.0.0.1';
const sslRequest = 80877103;

export class ScriptedServer {
  readonly port: number;
  /** The TLS server names (SNI) and the passwords that clients have sent. */
  readonly names: (string | false | null)[] = [];
  readonly passwords: string[] = [];
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  private constructor(server: Server, script: Script) {
    this.#server = server;
    this.port = (server.address() as AddressInfo).port;
    server.on('connection', (socket) => {
      this.#sockets.add(socket);
      socket.on('error', () => undefined);
      socket.once('data', (first: Buffer) => this.#begin(socket, first, script));
    });
  }

  static async start(script: Script): Promise<ScriptedServer> {
    const server = createServer();
    server.listen(0, host);
    await once(server, 'listening');
    return new ScriptedServer(server, script);
  }

  get conninfo(): string {
    return `host=${host} port=${this.port} user=u dbname=d sslmode=disable`;
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #begin(socket: Socket, first: Buffer, script: Script): void {
    if (first.readInt32BE(4) !== sslRequest) return this.#welcome(socket, script);
    socket.write(script.tls === undefined ? 'N' : 'S');
    if (script.tls === undefined) {
      socket.once('data', () => this.#welcome(socket, script));
      return;
    }
    const secure = new TLSSocket(socket, { isServer: true, secureContext: createSecureContext(script.tls) });
    secure.on('error', () => undefined);
    secure.once('data', () => {
      this.names.push((secure as { readonly servername?: string | false }).servername ?? null);
      this.#welcome(secure, script);
    });
  }

  #welcome(socket: Socket, script: Script): void {
    const ready = Buffer.concat([message('R', int32(0)), message('Z', 'I')]);
    const serve = () => {
      const read = reader(socket, script);
      socket.on('data', read);
      socket.write(ready);
    };
    if (script.asksPassword !== true) return serve();
    socket.write(message('R', int32(3)));
    socket.once('data', (answer: Buffer) => {
      this.passwords.push(answer.toString('utf8', 5, answer.length - 1));
      serve();
    });
  }
}

/** Splits the stream into messages. An extended-protocol query is answered at its Sync message. */
function reader(socket: Socket, { answer }: Script): (chunk: Buffer) => void {
  let rest = Buffer.alloc(0);
  let prepared = '';
  return (chunk) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 5 && rest.length > rest.readInt32BE(1)) {
      const type = String.fromCharCode(rest[0] ?? 0);
      const end = rest.readInt32BE(1) + 1;
      const texts = rest.toString('utf8', 5, end).split('\0');
      rest = rest.subarray(end);
      if (type === 'P') prepared = texts[1] ?? '';
      if (type === 'Q') reply(socket, answer(texts[0] ?? ''), false);
      if (type === 'S') reply(socket, answer(prepared), true);
    }
  };
}

function reply(socket: Socket, answer: Answer, extended: boolean): void {
  if (answer === 'silence') return;
  if (answer === 'cut') {
    socket.destroy();
    return;
  }
  const parts = typeof answer === 'string' ? [errorOf(answer)] : rowsOf(answer);
  const begin = extended && typeof answer !== 'string' ? [message('1', ''), message('2', '')] : [];
  socket.write(Buffer.concat([...begin, ...parts, message('Z', 'I')]));
}

function errorOf(text: string): Buffer {
  return message('E', `SERROR\0CXX000\0M${text}\0\0`);
}

function rowsOf(rows: readonly Row[]): readonly Buffer[] {
  const columns = Object.entries(rows[0] ?? {});
  const heads = columns.flatMap(([name, value]) => {
    const type = value instanceof Date ? 1184 : typeof value === 'boolean' ? 16 : 25;
    return [Buffer.from(`${name}\0`), int32(0), int16(0), int32(type), int16(-1), int32(-1), int16(0)];
  });
  const data = rows.map((row) => {
    const values = columns.flatMap(([name]) => {
      const value = textOf(row[name] ?? '');
      return [int32(value.length), value];
    });
    return message('D', Buffer.concat([int16(columns.length), ...values]));
  });
  return [
    message('T', Buffer.concat([int16(columns.length), ...heads])),
    ...data,
    message('C', `SELECT ${rows.length}\0`),
  ];
}

function textOf(value: Row[string]): Buffer {
  if (value instanceof Date) return Buffer.from(value.toISOString().replace('T', ' ').replace('Z', '+00'));
  return Buffer.from(typeof value === 'boolean' ? value.toString().charAt(0) : value);
}

function message(type: string, body: Buffer | string): Buffer {
  const content = Buffer.from(body);
  return Buffer.concat([Buffer.from(type), int32(content.length + 4), content]);
}

function int32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(value);
  return bytes;
}

function int16(value: number): Buffer {
  const bytes = Buffer.alloc(2);
  bytes.writeInt16BE(value);
  return bytes;
}
