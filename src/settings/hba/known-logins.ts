/** Lists the logins on one server that the cluster needs, and those of its other clients. */
import { lookup } from 'node:dns/promises';
import { networkInterfaces } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { keywordOf } from '../../core/formats/conninfo.js';
import { isSocketHost, permittedMethods } from '../../core/formats/conninfo-rules.js';
import type { ConnectedClient, HbaServer } from '../../postgres/registry/hba.js';
import { isOwnPool, poolRole } from '../../postgres/upkeep/pool-login.js';
import { isLoopback, parseAddress, parseNetwork } from './addresses.js';
import type { KnownLogin } from './lockouts.js';
import type { Surroundings } from './matching.js';

const lookupMs = 2000;

function loginOf({ user, database, address, hasTls }: Omit<ConnectedClient, 'isOfCluster'>): KnownLogin {
  const transport = address === null ? 'socket' : hasTls ? 'tls' : 'plain';
  const from = address === null ? null : (parseAddress(address) ?? address);
  return { user, database, address, transport, from, refusesTrust: false };
}

/** A name that cannot be resolved stays a name. Every rule with an address could then match it. */
export async function resolveAddresses(host: string): Promise<readonly (string | null)[]> {
  if (host === '' || isSocketHost(host)) return [null];
  const found = await Promise.race([
    lookup(host, { all: true }).catch(() => null),
    delay(lookupMs, null, { ref: false }),
  ]);
  return found?.map(({ address }) => address) ?? [host];
}

/**
 * The logins of workers and WAL receivers. Any node may become master, and a node that is away will return. So
 * the list has an ordinary login and one for replication from every member, whether or not it is connected.
 */
export async function clusterLogins(server: HbaServer, nodeName: string): Promise<readonly KnownLogin[]> {
  const connected = server.clients.filter(({ isOfCluster }) => isOfCluster);
  const conninfo = server.members.find(({ name }) => name === nodeName)?.conninfo ?? '';
  const user = keywordOf(conninfo, 'user') ?? server.user;
  const database = keywordOf(conninfo, 'dbname') ?? server.database;
  const hosts = server.members.flatMap((member) => [
    keywordOf(member.conninfo, 'hostaddr') ?? keywordOf(member.conninfo, 'host') ?? '',
    ...(member.replicationHost === null ? [] : [member.replicationHost]),
  ]);
  // A host may connect from another address than the one at which it listens.
  const addresses = new Set([
    ...connected.flatMap(({ address }) => address ?? []),
    ...(await Promise.all([...new Set(hosts)].map(resolveAddresses))).flat(),
  ]);
  const streamers = new Set([
    user,
    keywordOf(server.primaryConninfo, 'user') ?? user,
    ...connected.filter((one) => one.database === null).map((one) => one.user),
  ]);
  const hasTls = server.hasTls && !/^(disable|allow)$/.test(keywordOf(conninfo, 'sslmode') ?? '');
  const expected = [...addresses].flatMap((address) => [
    { user, database, address, hasTls },
    ...[...streamers].map((one) => ({ user: one, database: null, address, hasTls })),
  ]);
  const methods =
    keywordOf(conninfo, 'channel_binding') === 'require'
      ? ['scram-sha-256']
      : permittedMethods(keywordOf(conninfo, 'require_auth'));
  return [...connected, ...expected].map((client) => ({
    ...loginOf(client),
    refusesTrust: !methods.includes('none') || (client.database !== null && !server.linksWithoutPassword),
    refusesClearText: client.address !== null && !methods.includes('password'),
  }));
}

/** The IP addresses of a pool's console. A name that leads to loopback means that only on its own host. */
export async function addressesOfPool(conninfo: string): Promise<readonly string[]> {
  const host = keywordOf(conninfo, 'hostaddr') ?? keywordOf(conninfo, 'host') ?? '';
  return (await resolveAddresses(host)).flatMap((text) => {
    const address = parseAddress(text ?? '');
    return text === null || address === null || (text !== host && isLoopback(address)) ? [] : text;
  });
}

/** The logins by which the pools among these consoles look up their clients. */
export async function poolLogins(
  { database, hasTls }: HbaServer,
  consoles: readonly string[],
): Promise<readonly KnownLogin[]> {
  const addresses = await Promise.all(consoles.filter(isOwnPool).map(addressesOfPool));
  return addresses.flat().map((address) => loginOf({ user: poolRole, database, address, hasTls }));
}

/** The superuser's login that `init` and `uninstall` use. */
export function superuserLogin({ firstSuperuser, database }: HbaServer): KnownLogin {
  return loginOf({ user: firstSuperuser, database, address: null, hasTls: false });
}

export function clientLogins(clients: readonly ConnectedClient[]): readonly KnownLogin[] {
  return clients.filter(({ isOfCluster }) => !isOfCluster).map(loginOf);
}

export function interfacesOfHost(): Surroundings['interfaces'] {
  return Object.values(networkInterfaces())
    .flatMap((all) => all ?? [])
    .flatMap((one) => {
      const [address, network] = [parseAddress(one.address), parseNetwork(one.address, one.netmask)];
      return address === null || network === null ? [] : [{ address, network }];
    });
}
