/**
 * Limits what HTTP clients can cost the event loop, which also renews the lease. Only the head of one request is
 * read from each connection, so a client cannot have thousands of pipelined requests answered in one turn.
 */
import type { Socket } from 'node:net';
import { formatAnswer } from './messages.js';
import { textAnswer } from './route.js';

export const limits = {
  connections: 256,
  headBytes: 8192,
  /** What a client may send after the head. It is discarded. */
  surplusBytes: 65_536,
  /** For a TLS handshake, for the head of a request, and for the client to close after the answer. */
  stepMs: 2000,
  connectionMs: 30_000,
} as const;

/** The open connections, oldest first. */
export class Connections {
  readonly #open = new Set<Socket>();
  /** By peer, because a request over TLS has another socket than the one that was admitted. */
  readonly #keptOpen = new Set<string>();

  /** At the limit, closes the oldest one. Refusing the new one would let idle clients block a balancer. */
  admit(socket: Socket): void {
    const oldest = this.#open.size >= limits.connections ? this.#oldest() : undefined;
    if (oldest !== undefined) {
      this.#open.delete(oldest);
      oldest.destroy();
    }
    this.#open.add(socket);
    const timer = setTimeout(() => socket.destroy(), limits.connectionMs);
    socket.on('error', () => undefined);
    socket.once('close', () => {
      clearTimeout(timer);
      this.#open.delete(socket);
    });
  }

  /** A held role check is always among the oldest, and a balancer would take its end for a dead worker. */
  keepOpen(socket: Socket, released: Promise<void>): void {
    const peer = peerOf(socket);
    this.#keptOpen.add(peer);
    void released.then(() => this.#keptOpen.delete(peer));
  }

  #oldest(): Socket | undefined {
    for (const socket of this.#open) if (!this.#keptOpen.has(peerOf(socket))) return socket;
    return this.#open.values().next().value;
  }

  closeAll(): void {
    for (const socket of this.#open) socket.destroy();
  }
}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

/** Calls `serve` with the head of the first request. */
export function takeOneRequest(socket: Socket, serve: (head: string) => void): void {
  /** Null once the head is complete or refused. */
  let head: string | null = '';
  let surplus = 0;
  const dropIfIncomplete = () => head !== null && socket.destroy();
  // After a stall, timers run before sockets are read. A request that has arrived meanwhile is still served.
  const timer = setTimeout(() => setImmediate(dropIfIncomplete), limits.stepMs);
  socket.on('error', () => socket.destroy());
  socket.once('end', () => {
    // A client may close its side instead of sending the blank line.
    if (head?.endsWith('\n')) {
      serve(head);
      head = null;
    }
    dropIfIncomplete();
  });
  socket.once('close', () => clearTimeout(timer));
  socket.on('data', (chunk: Buffer) => {
    if (head === null) {
      surplus += chunk.length;
      if (surplus > limits.surplusBytes) socket.destroy();
      return;
    }
    const text = head + chunk.toString('latin1', 0, limits.headBytes - head.length);
    const [blankLine] = /\n\r?\n/.exec(text) ?? [];
    head = blankLine === undefined && text.length < limits.headBytes ? text : null;
    if (blankLine !== undefined) serve(text.slice(0, text.indexOf(blankLine)));
    else if (head === null) finish(socket, formatAnswer(textAnswer(431, 'the request is too large')));
  });
}

/** Lets the client close first. Closing with unread data resets the connection, which can lose the answer. */
export function finish(socket: Socket, answer: Buffer): void {
  if (socket.writableEnded || socket.destroyed) return;
  socket.end(answer, () => socket.setTimeout(limits.stepMs, () => socket.destroy()));
}
