/** A server on loopback that knows no password, asks for it in one way, and records what each client reveals. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { createSecureContext, TLSSocket } from 'node:tls';

/** `scram` offers no channel binding, so the answer could be passed on to the real server. `trust` asks for nothing. */
export const ways = ['password', 'md5', 'scram', 'trust'] as const;
export type Way = (typeof ways)[number];

export interface Visit {
  readonly way: Way;
  /** Its application_name, or `replication` for a WAL receiver. */
  readonly client: string;
  /** What it has sent after the server's request. */
  answer: string;
  hasEnded: boolean;
}

function message(type: string, body: string): Buffer {
  const bytes = Buffer.from(`${type}....${body}`, 'latin1');
  bytes.writeUInt32BE(bytes.length - 1, 1);
  return bytes;
}

const requests: Readonly<Record<Way, Buffer>> = {
  password: message('R', '\0\0\0\x03'),
  md5: message('R', '\0\0\0\x05salt'),
  scram: message('R', '\0\0\0\x0aSCRAM-SHA-256\0\0'),
  trust: Buffer.concat([message('R', '\0\0\0\0'), message('Z', 'I')]),
};
const [sslRequest, gssRequest] = [80877103, 80877104];

export class FalseServer {
  way: Way = 'password';
  readonly visits: Visit[] = [];
  readonly #server: Server = createServer((socket) => this.#accept(socket));
  readonly #sockets = new Set<Socket>();
  readonly #tls: { readonly cert: Buffer; readonly key: Buffer } | undefined;

  constructor(tls?: { readonly cert: Buffer; readonly key: Buffer }) {
    this.#tls = tls;
  }

  async listen(port = 0): Promise<number> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening');
    return (this.#server.address() as AddressInfo).port;
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  /** The clients that have come and gone while it asked in that way. */
  clientsOf(way: Way): readonly string[] {
    return this.visits.flatMap((one) => (one.way === way && one.hasEnded ? one.client : []));
  }

  /** Each client that has answered, with the way. */
  get answered(): readonly string[] {
    return [
      ...new Set(this.visits.flatMap(({ client, way, answer }) => (answer ? `${client}: ${way}` : []))),
    ];
  }

  #accept(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on('error', () => undefined);
    socket.once('data', (first: Buffer) => {
      const code = first.readInt32BE(4);
      if (code !== sslRequest && code !== gssRequest) return this.#ask(socket, first);
      const tls = code === sslRequest ? this.#tls : undefined;
      socket.write(tls === undefined ? 'N' : 'S');
      const secureContext = tls && createSecureContext(tls);
      this.#accept(secureContext ? new TLSSocket(socket, { isServer: true, secureContext }) : socket);
    });
  }

  #ask(socket: Socket, startup: Buffer): void {
    const text = startup.toString('latin1');
    const name = /\0application_name\0([^\0]*)/.exec(text)?.[1] ?? '';
    const isReceiver = text.includes('\0replication\0') && !/^pg(keeper|_)/.test(name);
    const visit = { way: this.way, client: isReceiver ? 'replication' : name, answer: '', hasEnded: false };
    this.visits.push(visit);
    socket.once('data', (answer: Buffer) => {
      // X ends a session.
      if (answer.toString('latin1', 0, 1) !== 'X') visit.answer = answer.toString('latin1');
      socket.destroy();
    });
    socket.once('close', () => {
      visit.hasEnded = true;
    });
    socket.write(requests[this.way]);
  }
}
