/** What `connect` needs of the application's host. */

import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { type Endpoint, endpointText } from '../files/haproxy-cfg.js';
import { poolsOfferTls } from '../files/pool-greeting.js';
import { haproxyPath } from './local-haproxy.js';
import type { NodeList } from './node-list.js';
import type { ConnectRequest } from './options.js';

export function refuseMissingHaproxy(): void {
  if (spawnSync('haproxy', ['-v'], { env: { PATH: haproxyPath() } }).error)
    throw refused('HAProxy is not installed on this host', [
      'Run apt install haproxy or dnf install haproxy, and repeat this command.',
    ]);
}

/** A second HAProxy would start without an error, and share the connections with the first. */
export async function refuseUsedPorts({
  bind,
  writePort,
  readPort,
  poolPort,
}: ConnectRequest): Promise<void> {
  const ports = { '--write-port': writePort, '--read-port': readPort, '--pool-port': poolPort };
  for (const [flag, port] of Object.entries(ports)) {
    const address = { host: bind ?? '0.0.0.0', port };
    const server = createServer().listen(address);
    await once(server, 'listening').catch((error: NodeJS.ErrnoException) => {
      throw error.code === 'EADDRINUSE'
        ? refused(`${endpointText(address)} is in use`, [
            `Stop the program that uses it, or give another port with ${flag}.`,
          ])
        : refused(`cannot listen on ${endpointText(address)}: ${messageOf(error)}`, [
            `Correct --bind or ${flag}.`,
          ]);
    });
    await once(server.close(), 'close');
  }
}

export async function answers({ host, port }: Endpoint): Promise<boolean> {
  return (await poolsOfferTls([`host=${host} port=${port}`])) !== null;
}

/** A firewall that hides a standby would otherwise show only after a failover. */
export async function reachWarnings({ nodes, pools }: NodeList): Promise<readonly string[]> {
  const places = [
    ...nodes.map(({ name, server }) => [`PostgreSQL on ${name}`, server] as const),
    ...pools.map((pool) => ['the pool', pool] as const),
  ];
  const found = await Promise.all(places.map(([, address]) => answers(address)));
  return places
    .filter((_, place) => !found[place])
    .map(
      ([what, address]) =>
        `${what} does not answer at ${endpointText(address)}; if it runs, open that port to this host`,
    );
}

/** Where the applications find each port. */
export function addressesOf(
  { bind, writePort, readPort, poolPort }: ConnectRequest,
  { pools }: NodeList,
): { readonly write: string; readonly read: string; readonly pool: string | null } {
  const at = (port: number): string => endpointText({ host: bind ?? '127.0.0.1', port });
  return { write: at(writePort), read: at(readPort), pool: pools.length === 0 ? null : at(poolPort) };
}

export function addressesText(request: ConnectRequest, list: NodeList): string {
  const { write, read, pool } = addressesOf(request, list);
  return `${write} leads to the master${pool === null ? ', and' : `, ${pool} to a pool, and`} ${read} to a standby`;
}
