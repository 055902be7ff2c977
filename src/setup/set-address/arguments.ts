/** Turns the arguments of `pgkeeper set-address` into changes of the registered addresses. */
import { isIP } from 'node:net';
import { keywordOf } from '../../core/formats/conninfo.js';
import { replicaNamed } from '../../core/model/replicas.js';
import type { Registry, Voter } from '../../core/model/types.js';
import {
  type AddressChange,
  addressIn,
  isSameAddress,
  moved,
  serversOf,
} from '../../postgres/voting/new-addresses.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';

interface Place {
  readonly host: string;
  readonly port: string | null;
}

/** Both by name. A replication host is null for `default`. */
export interface RequestedAddresses {
  readonly places: ReadonlyMap<string, Place>;
  readonly replicationHosts: ReadonlyMap<string, string | null>;
}

const example =
  'Give NAME=HOST or NAME=HOST:PORT, as in n1=10.1.0.1. An IPv6 address with a port goes in brackets.';

export function parseRequestedAddresses(
  addresses: readonly string[],
  replicationHosts: readonly string[],
): RequestedAddresses {
  if (addresses.length + replicationHosts.length === 0) throw wrongUsage('no address was given', [example]);
  const hosts = [...placesIn(replicationHosts)].map(([name, { host, port }]) => {
    if (port !== null)
      throw wrongUsage(`--replication-host of ${name}: give no port, it is that of the node`);
    return [name, host === 'default' ? null : host] as const;
  });
  return { places: placesIn(addresses), replicationHosts: new Map(hosts) };
}

function placesIn(words: readonly string[]): ReadonlyMap<string, Place> {
  const places = new Map<string, Place>();
  for (const word of words) {
    const [, name = '', address = ''] = /^(.+)=([^=]*)$/.exec(word) ?? [];
    const [, inBrackets, plain, port] =
      /^(?:\[([\da-f:.]+)\]|(\w[\w.-]*))(?::(\d{1,5}))?$/i.exec(address) ?? [];
    const host = isIP(address) === 6 ? address : (inBrackets ?? plain ?? '');
    const isMalformed = /^[\d.]*$|:/.test(host) && isIP(host) === 0;
    if (isMalformed || ['0.0.0.0', '::'].includes(host) || Number(port) < 1 || Number(port) > 65_535)
      throw wrongUsage(`"${word}" is not a name with the address of a host`, [example]);
    if (places.has(name)) throw wrongUsage(`${name} is given twice`);
    places.set(name, { host, port: port === undefined ? null : String(Number(port)) });
  }
  return places;
}

export function namesIn({ places, replicationHosts }: RequestedAddresses): readonly string[] {
  return [...new Set([...places.keys(), ...replicationHosts.keys()])];
}

/** Leaves out the servers that are registered as requested. */
export function changesFor(requested: RequestedAddresses, registry: Registry): readonly AddressChange[] {
  const servers = serversOf(registry);
  const changes = namesIn(requested).flatMap((name) => {
    const server = servers.find((one) => one.name === name);
    if (server === undefined)
      throw wrongUsage(`no server is called ${name}; there are ${servers.map((one) => one.name).join(', ')}`);
    if (requested.replicationHosts.has(name) && (server.kind === 'witness' || replicaNamed(registry, name)))
      throw wrongUsage(`${name} is not a node, so it has no replication host`);
    const change = changeFor(requested, server);
    return isSameAddress(change.from, change.to) ? [] : [change];
  });
  const taken = new Map<string, string>();
  for (const server of servers.map((one) => moved(one, changes))) {
    const { host, hostaddr, port } = addressIn(server);
    const place = `${hostaddr ?? host}:${port}`;
    if (taken.has(place))
      throw wrongUsage(`${taken.get(place)} and ${server.name} would both be at ${place}`, [
        'Name every server that has moved.',
      ]);
    taken.set(place, server.name);
  }
  return changes;
}

function changeFor({ places, replicationHosts }: RequestedAddresses, server: Voter): AddressChange {
  const { name } = server;
  const from = addressIn(server);
  const place = places.get(name);
  if (place !== undefined && keywordOf(server.conninfo, 'service') !== undefined)
    throw refused(`${name} is registered by a service`, [
      'Correct its address in the service file on every host, and restart the workers.',
    ]);
  // A host name beside hostaddr is there for the certificate and the password file.
  const keepsName =
    from.hostaddr !== null && from.host !== null && isIP(from.host) === 0 && isIP(place?.host ?? '') !== 0;
  const hosts = keepsName ? { hostaddr: place?.host ?? null } : { host: place?.host ?? null, hostaddr: null };
  const to = place === undefined ? from : { ...from, ...hosts, port: place.port ?? from.port };
  const replicationHost = replicationHosts.get(name);
  if (replicationHost === undefined && from.replicationHost !== null && !isSameAddress(from, to))
    throw wrongUsage(`${name} has the replication host ${from.replicationHost}, which may have changed too`, [
      `Add --replication-host ${name}=ADDRESS, with the new or the same address. ${name}=default removes it.`,
    ]);
  return { name, from, to: replicationHost === undefined ? to : { ...to, replicationHost } };
}
