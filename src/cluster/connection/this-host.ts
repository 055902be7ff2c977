/** Does an address lead to this host? */
import { lookup } from 'node:dns/promises';
import { hostname, networkInterfaces } from 'node:os';

export function isAddressHere(host: string): boolean {
  if (host.startsWith('/') || host === 'localhost' || host === hostname()) return true;
  return Object.values(networkInterfaces()).some((one) => one?.some(({ address }) => address === host));
}

/** Also resolves host names. Returns null if the name does not resolve. */
export async function leadsHere(host: string): Promise<boolean | null> {
  if (isAddressHere(host)) return true;
  const found = await lookup(host, { all: true }).catch(() => []);
  return found.length === 0 ? null : found.some(({ address }) => isAddressHere(address));
}
