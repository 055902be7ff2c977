/**
 * Abstract sockets that work between versions of Node.js. Node.js 20 pads such a name with zero bytes, and
 * Node.js 22 does not, which makes it another address. A worker must find the guard of the previous release,
 * whatever runtime that has, or the guard would kill the master.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';

const addressBytes = 108;

/** The addresses of `name` that this runtime can use. Every runtime can use the first. */
export function addressesOf(name: string): readonly string[] {
  const padded = name.padEnd(addressBytes, '\0');
  return Number.parseInt(process.versions.node, 10) < 22 ? [padded] : [padded, name];
}

/** Null if nobody listens. The socket ignores its errors; 'close' follows each. */
export async function connectToAny(name: string): Promise<Socket | null> {
  for (const path of addressesOf(name)) {
    const socket = await new Promise<Socket | null>((resolve) => {
      const opening = connect({ path }, () => resolve(opening)).on('error', () => resolve(null));
    });
    if (socket !== null) return socket;
  }
  return null;
}

/** Listens on all addresses or on none. Rejects with EADDRINUSE if another process has one of them. */
export async function listenOnAll(
  name: string,
  accept: (socket: Socket) => void,
): Promise<readonly Server[]> {
  const servers: Server[] = [];
  try {
    for (const path of addressesOf(name))
      await new Promise<void>((resolve, reject) => {
        servers.push(createServer(accept).on('error', reject).listen(path, resolve));
      });
    return servers;
  } catch (error) {
    for (const server of servers) server.close();
    throw error;
  }
}
