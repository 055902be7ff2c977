/** Chooses the address at which --install lets the programs listen. */

import { isIP, SocketAddress } from 'node:net';
import type { ClusterPoll } from '../../../cluster/polls/cluster-poll.js';
import { addressOf } from '../../../core/detection/suspicion.js';
import { resolveAddresses } from '../../../settings/hba/known-logins.js';
import { sourceToward } from '../../../settings/hba/source-address.js';
import { wrongUsage } from '../../../terminal/exit-codes.js';
import { isLocal, isLoopbackText } from '../inspect.js';
import type { Saved } from '../saved-options.js';

async function localAddressOf(host: string): Promise<string | null> {
  const address = (await resolveAddresses(host)).find(
    (one) => one !== null && isIP(one) !== 0 && isLocal(one),
  );
  return address
    ? new SocketAddress({ address, family: isIP(address) === 4 ? 'ipv4' : 'ipv6' }).address
    : null;
}

/** The IP address of the node or replica on this host. Null if it has none. */
export async function ownNodeAddress({ nodes, replicas = [], asked }: ClusterPoll): Promise<string | null> {
  const servers = [...nodes.filter(({ voter }) => voter.kind === 'node'), ...replicas]
    .toSorted((a, b) => Number(b.voter.name === asked) - Number(a.voter.name === asked))
    .flatMap(({ voter }) => addressOf(voter.conninfo) ?? []);
  const own = (await Promise.all(servers.map(({ host }) => localAddressOf(host)))).find(
    (one) => one !== null,
  );
  if (own === undefined || !isLoopbackText(own)) return own ?? null;
  // Debian's /etc/hosts gives the host's own name the address 127.0.1.1.
  const sources = await Promise.all(servers.map(sourceToward));
  return sources.find((one) => one !== null && !isLoopbackText(one)) ?? own;
}

/** The names of the nodes with an address of this host. */
export async function ownNodeNames({ nodes }: ClusterPoll): Promise<readonly string[]> {
  const names = nodes.map(async ({ voter: { kind, name, conninfo } }) =>
    kind === 'node' && (await localAddressOf(addressOf(conninfo)?.host ?? '')) !== null ? [name] : [],
  );
  return (await Promise.all(names)).flat();
}

/** `given` is the value of --bind. A saved address lasts, unless it was the node's. */
export function chooseBind(given: string | undefined, saved: Saved, own: string | null): string {
  const bind = given ?? (saved.installation?.followsNode ? own : (saved.options.bind ?? own));
  if (bind === null)
    throw wrongUsage('no node is registered with an address of this host', [
      'Give the address for the ports with --bind.',
    ]);
  return bind;
}

/** The IP address of the listeners, as /proc shows it. `bind` is null for every address. */
export async function listenAddressOf(bind: string | null, own: string | null): Promise<string> {
  const address = bind === null ? '0.0.0.0' : await localAddressOf(bind);
  if (address === null)
    throw wrongUsage(`${bind} is no address of this host, and --install sets up only this host`, [
      `Give one of its addresses with --bind${own === null ? '' : `, such as ${own}`}.`,
    ]);
  return address;
}
