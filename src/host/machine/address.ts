/** The address, network and port of a new node, and whether they can be used. */
import { lookup } from 'node:dns/promises';
import { BlockList, connect, createServer, isIP, type Server } from 'node:net';
import { networkInterfaces } from 'node:os';
import { isLoopback } from '../../core/formats/conninfo-rules.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';

const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 6 ? 'ipv6' : 'ipv4');
const interfaces = () => Object.values(networkInterfaces()).flatMap((list) => list ?? []);

export function checkedNetwork(text: string): string {
  const [, address = '', bits = ''] = /^([^/]+)\/(\d{1,3})$/.exec(text) ?? [];
  if (isIP(address) === 0 || Number(bits) > (isIP(address) === 4 ? 32 : 128))
    throw wrongUsage(`--network "${text}": give an address and the length of its prefix, as in 10.0.0.0/24`);
  return text;
}

export function isInNetwork(address: string, network: string): boolean {
  const [base = '', bits] = network.split('/');
  const list = new BlockList();
  list.addSubnet(base, Number(bits), familyOf(base));
  return list.check(address, familyOf(address));
}

/** This host's only address in the given networks, or its only IPv4 address. */
export function defaultHost(networks: readonly string[]): string {
  const fits = interfaces().filter(({ address, internal, family }) =>
    networks.length > 0 ? networks.some((one) => isInNetwork(address, one)) : !internal && family === 'IPv4',
  );
  const found = [...new Set(fits.map(({ address }) => address))];
  if (found.length === 0 && networks.length === 0) return '127.0.0.1';
  if (found.length === 1 && found[0] !== undefined) return found[0];
  const what =
    found.length === 0 ? `no address in ${networks.join(', ')}` : `several addresses: ${found.join(', ')}`;
  throw wrongUsage(`this host has ${what}`, ['Give the address that the other nodes use with --host.']);
}

export async function addressOfHost(host: string, flag = '--host'): Promise<string> {
  const found = await lookup(host, { all: true }).catch(() => []);
  const first = found.find(({ family }) => family === 4) ?? found[0];
  if (first === undefined) throw refused(`the host name ${host} cannot be resolved`, [`Correct ${flag}.`]);
  return first.address;
}

/** The subnet of the interface that has this address. */
export function defaultNetwork(address: string): string {
  if (address.startsWith('127.')) return '127.0.0.0/8';
  const { cidr, netmask = '' } = interfaces().find((one) => one.address === address) ?? {};
  if (cidr == null || (/\/(32|128)$/.test(cidr) && !isLoopback(address)))
    throw wrongUsage(`cannot tell the network of the nodes from the address ${address}`, [
      'Give it with --network, as in --network 10.0.0.0/24.',
    ]);
  if (isIP(address) === 6) return cidr;
  const mask = netmask.split('.').map(Number);
  const base = address.split('.').map((byte, i) => Number(byte) & (mask[i] ?? 0));
  return `${base.join('.')}/${cidr.split('/')[1]}`;
}

/** All addresses, so that a virtual IP works too. Servers that share a host on loopback each take their own. */
export function listenAddressesFor(addresses: readonly string[]): string {
  return addresses.every(isLoopback) ? [...new Set(addresses)].join(',') : '*';
}

/** The address of --replication-host, as a list of none or one. */
export async function replicationAddresses(host: string | undefined): Promise<readonly string[]> {
  if (host === undefined) return [];
  const address = await addressOfHost(host, '--replication-host');
  if (await isOwnAddress(address)) return [address];
  throw refused(`${host} is not an address of this host, so no standby could replicate from it there`, [
    'Correct --replication-host. "ip address" lists the addresses.',
  ]);
}

export async function acceptsAtAll(addresses: readonly string[], port: number): Promise<boolean> {
  return (await Promise.all(addresses.map((address) => accepts(address, port)))).every(Boolean);
}

/** A listener that stands in for a server which does not listen at this address yet. */
export class StandIn {
  readonly #server: Server;
  #connections = 0;

  private constructor() {
    this.#server = createServer((socket) => {
      this.#connections += 1;
      socket.destroy();
    });
  }

  /** Returns null if something listens there already. */
  static at(listenAddresses: string, port: number): Promise<StandIn | null> {
    const standIn = new StandIn();
    return new Promise((resolve, reject) => {
      standIn.#server.once('error', ({ code, message }: NodeJS.ErrnoException) => {
        if (code === 'EADDRINUSE') resolve(null);
        else reject(refused(`cannot listen on port ${port}: ${message}`, ['Check --host and --port.']));
      });
      const host = listenAddresses === '*' ? {} : { host: listenAddresses };
      standIn.#server.listen({ port, ...host }, () => resolve(standIn));
    });
  }

  /** Whether `attempt` makes a connection arrive here. */
  async isReachedBy(attempt: () => Promise<unknown>): Promise<boolean> {
    const before = this.#connections;
    await attempt();
    // The other end can report the connection before this end has accepted it.
    if (this.#connections === before) await new Promise((resolve) => setTimeout(resolve, 100));
    return this.#connections > before;
  }

  close(): Promise<void> {
    return new Promise((resolve) => this.#server.close(() => resolve()));
  }
}

export function accepts(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: 3000 });
    const end = (isOpen: boolean) => (): void => {
      socket.destroy();
      resolve(isOpen);
    };
    socket.once('connect', end(true)).once('error', end(false)).once('timeout', end(false));
  });
}

/** Whether the kernel lets a server bind this address, which proves that it is one of this host. */
export async function isOwnAddress(address: string): Promise<boolean> {
  const standIn = await StandIn.at(address, 0).catch(() => null);
  await standIn?.close();
  return standIn !== null;
}
