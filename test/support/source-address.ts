/** A port that leads to a server on loopback, which sees its clients come from another address than 127.0.0.1. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import type { Address } from './http-client.js';

export const elsewhere = '127.0.0.9';

const tlsRequest = Buffer.from('0000000804d2162f', 'hex');

export class SourceAddress {
  /** While this is false, the port declines TLS, as a server with ssl = off does. */
  hasTls = true;
  readonly #server: Server;

  private constructor({ host, port }: Address) {
    this.#server = createServer((client) => {
      const target = connect({ host, port, localAddress: elsewhere });
      client.on('error', () => target.destroy());
      target.on('error', () => client.destroy()).pipe(client);
      client.once('data', (first: Buffer) => {
        if (!this.hasTls && first.equals(tlsRequest)) client.write('N');
        else target.write(first);
        client.pipe(target);
      });
      client.on('end', () => target.end());
    }).listen(0, host);
  }

  static async toward(address: Address): Promise<SourceAddress> {
    const source = new SourceAddress(address);
    await once(source.#server, 'listening');
    return source;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  close(): void {
    this.#server.close();
  }
}
