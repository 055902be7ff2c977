/** HTTP requests for tests, as bytes on a connection of their own, so that a test can send anything. */
import { connect, type Socket } from 'node:net';

export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface Reply {
  /** 0 if the connection ended without an answer. */
  readonly status: number;
  readonly head: string;
  readonly body: string;
}

/** Resolves to what has arrived when the connection closes. Never rejects. */
export function replyOn(socket: Socket): Promise<Reply> {
  const chunks: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => chunks.push(chunk));
  socket.on('error', () => undefined);
  return new Promise((resolve) =>
    socket.on('close', () => {
      const [head = '', ...rest] = Buffer.concat(chunks).toString().split('\r\n\r\n');
      resolve({
        status: Number(/^HTTP\/1\.[01] (\d+)/.exec(head)?.[1] ?? 0),
        head,
        body: rest.join('\r\n\r\n'),
      });
    }),
  );
}

export function exchange({ host, port }: Address, bytes: string, timeoutMs = 30_000): Promise<Reply> {
  const socket = connect({ host, port, timeout: timeoutMs });
  socket.on('timeout', () => socket.destroy());
  socket.write(bytes);
  return replyOn(socket);
}

export function requestText(path: string, method = 'GET', ...headers: readonly string[]): string {
  return [`${method} ${path} HTTP/1.1`, 'Host: test', ...headers, '', ''].join('\r\n');
}

export function get(address: Address, path: string, ...headers: readonly string[]): Promise<Reply> {
  return exchange(address, requestText(path, 'GET', ...headers));
}
