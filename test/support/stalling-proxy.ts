/**
 * A TCP proxy on loopback that imitates a network cut without namespaces. Connections from before the cut
 * stay silent after it, like those that wait for TCP's next retransmission.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

export class StallingProxy {
  port = 0;
  /** How many connections it has accepted. */
  accepted = 0;
  readonly #server = createServer((near) => this.#join(near));
  readonly #target: { readonly host: string; readonly port: number };
  readonly #sockets = new Set<Socket>();

  constructor(target: { readonly host: string; readonly port: number }) {
    this.#target = target;
  }

  #join(near: Socket): void {
    this.accepted += 1;
    const far = connect(this.#target.port, this.#target.host);
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      this.#sockets.add(from);
      from.setNoDelay(true).on('error', () => undefined);
      from.on('data', (chunk) => to.write(chunk));
      from.on('close', () => from.isPaused() || to.end());
    }
  }

  /** Accepts new connections, always on the same port. */
  async listen(): Promise<void> {
    await once(this.#server.listen(this.port, '127.0.0.1'), 'listening');
    this.port = (this.#server.address() as AddressInfo).port;
  }

  /** Silences the existing connections. */
  stall(): void {
    for (const socket of this.#sockets) socket.pause();
  }

  /** Delivers what the stalled connections have sent. */
  resume(): void {
    for (const socket of this.#sockets) socket.resume();
  }

  /** Also refuses new connections, until `listen`. */
  cut(): void {
    this.stall();
    this.#server.close();
  }

  end(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}
