/** The value of --peers, and this node's entry in it. */
import { isIP } from 'node:net';
import { addressOfHost, isOwnAddress } from '../host/machine/address.js';
import { isCertifiable } from '../process/certificates.js';
import { wrongUsage } from '../terminal/exit-codes.js';
import { checkHost } from '../terminal/host-option.js';

export interface Peer {
  readonly host: string;
  readonly port: number;
}

export const peerText = ({ host, port }: Peer): string =>
  `${host.includes(':') ? `[${host}]` : host}:${port}`;

export const peersText = (peers: readonly Peer[]): string => peers.map(peerText).join(',');

export function parsePeers(text: string, flag = '--peers', usualPort = 5432): readonly Peer[] {
  const peers = text.split(',').map((item): Peer => {
    const [, inBrackets, plain, digits = String(usualPort)] =
      /^(?:\[([^\]]+)\]|([^:]+))(?::(\d{1,5}))?$/.exec(item.trim()) ?? [];
    const [host, port] = [inBrackets ?? plain, Number(digits)];
    if (host === undefined || port < 1 || port > 65_535)
      throw wrongUsage(`${flag}: "${item}" is not HOST or HOST:PORT`, ['An IPv6 address needs brackets.']);
    checkHost(flag, host);
    return { host: host.toLowerCase(), port };
  });
  const twice = peers.map(peerText).find((one, i, all) => all.indexOf(one) < i);
  if (twice !== undefined) throw wrongUsage(`${flag} names ${twice} twice`);
  return peers;
}

/** A list of host names and addresses, without ports. */
export function parseHosts(text: string | undefined, flag: string): readonly string[] {
  const hosts = text ? text.split(',').map((item) => item.trim().toLowerCase()) : [];
  const wrong = hosts.find((host) => !isCertifiable(host));
  if (wrong !== undefined) throw wrongUsage(`${flag}: "${wrong}" is no host name or address`);
  return hosts;
}

/** The first label of the entry's host name, unless that is an address or another entry has it too. */
export function labelOf({ host }: Peer, peers: readonly Peer[]): string | undefined {
  const [label] = host.split('.');
  const isUnique = peers.filter((peer) => peer.host.split('.')[0] === label).length === 1;
  return isIP(host) === 0 && isUnique ? label : undefined;
}

export interface SelfHints {
  readonly name: string;
  readonly host: string | undefined;
  readonly port: number | null;
}

/** Goes by --host, else by the node's name, else by the addresses of this host. */
export async function findSelf(peers: readonly Peer[], { name, host, port }: SelfHints): Promise<Peer> {
  const onPort = peers.filter((peer) => port === null || peer.port === port);
  const addressOf = (one: string): Promise<string | null> => addressOfHost(one).catch(() => null);
  const wanted = host?.toLowerCase();
  const byText = onPort.filter((peer) =>
    wanted === undefined ? peer.host.split('.')[0] === name.toLowerCase() : peer.host === wanted,
  );
  const isHere = async (peer: Peer): Promise<boolean> => {
    const address = await addressOf(peer.host);
    if (address === null) return false;
    return wanted === undefined ? isOwnAddress(address) : address === (await addressOf(wanted));
  };
  const here = byText.length > 0 ? [] : await Promise.all(onPort.map(isHere));
  const [self, ...others] = byText.length > 0 ? byText : onPort.filter((_, i) => here[i]);
  if (self === undefined)
    throw wrongUsage(
      `--peers does not list this node, ${[host ?? name, port ?? []].flat().join(':')}: it has ${peersText(peers)}`,
      ['List all nodes, also this one. If its entry is not an address of this host, name it with --host.'],
    );
  if (others.length > 0)
    throw wrongUsage(`several entries of --peers may be this node: ${peersText([self, ...others])}`, [
      'Choose one with --host and --port.',
    ]);
  return self;
}
