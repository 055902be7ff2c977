/**
 * Finds the host names that HAProxy can look up while it runs. It then knows neither /etc/hosts nor search domains, and
 * would take a node with such a name out of service.
 */

import { Resolver } from 'node:dns/promises';
import { isIP } from 'node:net';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { resolveAddresses } from '../../settings/hba/known-logins.js';
import type { ProxyNode } from '../files/haproxy-cfg.js';

export interface HostNames {
  readonly dnsNames: readonly string[];
  /** HAProxy looks these up only at its start. */
  readonly fixedNames: readonly string[];
}

export async function resolveHostNames(
  nodes: readonly ProxyNode[],
  usesDns: boolean | undefined,
  furtherHosts: readonly string[] = [],
): Promise<HostNames> {
  const hosts = [...nodes.flatMap(({ server, listener }) => [server.host, listener.host]), ...furtherHosts];
  const names = [...new Set(hosts)].filter((host) => isIP(host) === 0 && host !== 'localhost');
  const found = await Promise.all(names.map((name) => usesDns ?? isDnsName(name)));
  return { dnsNames: names.filter((_, i) => found[i]), fixedNames: names.filter((_, i) => !found[i]) };
}

async function isDnsName(name: string): Promise<boolean> {
  if (
    readFileOrEmpty('/etc/hosts').replace(/#.*/g, '').toLowerCase().split(/\s+/).includes(name.toLowerCase())
  )
    return false;
  const resolver = new Resolver({ timeout: 1000, tries: 2 });
  if (await Promise.any([resolver.resolve4(name), resolver.resolve6(name)]).catch(() => false)) return true;
  // A full name without an address may get one later.
  return name.includes('.') && (await resolveAddresses(name)).includes(name);
}
