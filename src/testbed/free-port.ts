/** Finds free ports for test servers. */
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import process from 'node:process';

/**
 * Test ports lie below the ephemeral range. Otherwise an outgoing connection could take the port of a server
 * that is down for a moment.
 */
const lowest = 10_240;
/**
 * Each process reserves a range of this size, because a port is chosen some time before a server listens on
 * it.
 */
const portsPerProcess = 100;

/** The first port that the system may give to an outgoing connection. */
function firstEphemeral(): number {
  try {
    return Number.parseInt(readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8'), 10);
  } catch {
    return 32_768;
  }
}

const slices = Math.max(1, Math.floor((firstEphemeral() - lowest) / portsPerProcess));
let claimed: Promise<number> | undefined;
let taken = 0;

/** Returns a port that is free now. Each call returns a different one. */
export async function freePort(host: string): Promise<number> {
  claimed ??= claimSlice();
  const first = await claimed;
  for (let tries = 1; tries < portsPerProcess; tries++) {
    const port = first + 1 + (taken++ % (portsPerProcess - 1));
    if (await listen(port, host, (server) => server.close())) return port;
  }
  throw new Error(`no free port on ${host} from ${first} to ${first + portsPerProcess - 1}`);
}

/** Reserves a range of ports by listening on its first port until this process exits. */
async function claimSlice(): Promise<number> {
  for (let tries = 0; tries < slices; tries++) {
    const first = lowest + ((process.pid + tries) % slices) * portsPerProcess;
    if (await listen(first, '127.0.0.1', (server) => server.unref())) return first;
  }
  throw new Error(`no free port range: every ${portsPerProcess}th port from ${lowest} up is in use`);
}

/** Resolves to false if the port is in use. */
function listen(port: number, host: string, then: (server: Server) => void): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve, reject) => {
    server.once('error', (error: NodeJS.ErrnoException) =>
      error.code === 'EADDRINUSE' ? resolve(false) : reject(error),
    );
    server.once('close', () => resolve(true));
    server.listen(port, host, () => {
      then(server);
      if (server.listening) resolve(true);
    });
  });
}
