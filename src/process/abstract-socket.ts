/**
 * Abstract sockets that work between versions of Node.js. The official Node.js 20 pads such a name with zero bytes.
 * Node.js 22 and Debian 13's Node.js 20 do not, which makes it another address. A worker must find the guard of the
 * previous release, whatever runtime that has, or the guard would kill the master.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import { listenersOf } from './socket-owners.js';

const addressBytes = 108;
/** libuv did the padding, and a distribution links Node.js with its own version of that library. */
const padsNames = Number(process.versions.uv.split('.')[1]) < 48;

/** The addresses of `name` to try. Debian 13's Node.js rejects the padded one with EINVAL. */
export function addressesOf(name: string): readonly string[] {
  const padded = name.padEnd(addressBytes, '\0');
  return padsNames ? [padded] : [padded, name];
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

/** Also true for a listener that this runtime cannot reach. */
export async function isListening(name: string): Promise<boolean> {
  const socket = await connectToAny(name);
  socket?.destroy();
  return socket !== null || listenersOf(name).length > 0;
}

/** Listens on all addresses that this runtime accepts, or on none. Rejects with EADDRINUSE if another process has one of them. */
export async function listenOnAll(
  name: string,
  accept: (socket: Socket) => void,
): Promise<readonly Server[]> {
  const servers: Server[] = [];
  try {
    for (const path of addressesOf(name))
      await new Promise<void>((resolve, reject) => {
        servers.push(createServer(accept).on('error', reject).listen(path, resolve));
      }).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EINVAL' || padsNames || path === name) throw error;
        servers.pop();
      });
    return servers;
  } catch (error) {
    for (const server of servers) server.close();
    throw error;
  }
}
