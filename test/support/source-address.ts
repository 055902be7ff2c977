/** A port that leads to a server on loopback, which sees its clients come from another address than 127.0.0.1. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import type { Address } from './http-client.js';

export const elsewhere = '127.0.0.9';

export class SourceAddress {
  readonly #server: Server;

  private constructor(server: Server) {
    this.#server = server;
  }

  static async toward({ host, port }: Address): Promise<SourceAddress> {
    const server = createServer((client) => {
      const target = connect({ host, port, localAddress: elsewhere });
      client.on('error', () => target.destroy()).pipe(target);
      target.on('error', () => client.destroy()).pipe(client);
    }).listen(0, host);
    await once(server, 'listening');
    return new SourceAddress(server);
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  close(): void {
    this.#server.close();
  }
}
