/** Reads what the proxy's files depend on. It changes nothing. */

import { isIP } from 'node:net';
import { type Session, settingOn } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { answered, type ClusterPoll, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { keywordOf } from '../../core/formats/conninfo.js';
import { readFileRules, readHbaServer, readMemberships } from '../../postgres/registry/hba.js';
import { type KeyPair, readTlsFacts } from '../../postgres/upkeep/authority.js';
import { isPoolLoginIntact, readPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { readPoolAuthority, verifyingConninfos } from '../../settings/cluster/server-tls.js';
import { isLoopback, parseAddress } from '../../settings/hba/addresses.js';
import { interfacesOfHost, resolveAddresses } from '../../settings/hba/known-logins.js';
import { formatLocation, ruleOfRow } from '../../settings/hba/rules.js';
import { sourceToward } from '../../settings/hba/source-address.js';
import { consolesSetting } from '../../settings/pgbouncer.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { type RuleFacts, workerRolesOf } from '../files/client-rules.js';
import type { Endpoint, ProxyNode } from '../files/haproxy-cfg.js';
import { type Capacity, readCapacity } from '../files/pool-capacity.js';
import { type HostNames, resolveHostNames } from './host-names.js';
import { type ProxyNodes, proxyNodesOf } from './nodes.js';
import type { ProxyRequest } from './options.js';

export interface Inspection extends ProxyNodes, HostNames {
  readonly capacity: Capacity;
  /** The pool's role, or one of its objects or grants, was changed. */
  readonly isLoginBroken: boolean;
  /** T. */
  readonly failoverMs: number;
  readonly facts: RuleFacts;
  /** The proxy is to run on the host of this command. */
  readonly isHere: boolean;
  /** The host at which the workers would reach the pool. Null if it listens only on loopback, and they are elsewhere. */
  readonly poolHost: string | null;
  /** The value of pg_keeper.pgbouncer. */
  readonly consoles: string;
  /** Undefined if the pool's login is not installed. Null if this role may not read it. */
  readonly password: string | null | undefined;
  /** The certificates by which the workers verify the servers, or ''. Null if they do not verify them. */
  readonly serverCa: string | null;
  /** The certificate of the cluster's CA if the pool is to verify the servers with it, or else ''. */
  readonly clusterCa: string;
  /** Signs the pool's certificate. Null if the cluster has none, or if this role may not read its key. */
  readonly authority: KeyPair | null;
  /** The cluster has none, and this command may get a superuser's session on the master. */
  readonly mayCreateAuthority: boolean;
}

/** The default T, for a cluster whose workers do not answer. */
const defaultFailoverMs = 15_000;

export async function registeredCluster(session: Session): Promise<ClusterPoll> {
  const cluster = await pollWithReplicas(session);
  if (cluster === null) throw refused('no node is registered', ['On the first node: pgkeeper init']);
  return cluster;
}

export const consolesOn = (session: Session): Promise<string> => settingOn(session, consolesSetting);

export async function inspectCluster(
  session: Session,
  cluster: ClusterPoll,
  request: ProxyRequest,
  formerNodes: readonly ProxyNode[] = [],
): Promise<Inspection> {
  const found = proxyNodesOf(cluster, request.withReplicas, formerNodes);
  const servers = found.nodes.map(({ server }) => server);
  const place = await proxyAddress(request.bind, servers);
  const times = cluster.nodes
    .flatMap((node) => answered(node)?.workerSettings ?? [])
    .map(({ keepaliveTimeMs, keepaliveCount }) => keepaliveTimeMs * keepaliveCount);
  const verifying = verifyingConninfos(cluster.registry);
  const authorities = new Set(verifying.map((one) => parseCertificates(keywordOf(one, 'sslrootcert') ?? '')));
  const { client } = session;
  try {
    const { major, database, hasTls } = await readHbaServer(client);
    const facts: RuleFacts = {
      rules: (await readFileRules(client)).rules.map((row) => ruleOfRow(row, formatLocation(row))),
      around: { major, memberships: await readMemberships(client), interfaces: null },
      workerRoles: workerRolesOf(cluster.registry),
      database,
      hasTls,
      sources: place.sources,
    };
    const isLoginBroken = request.poolPort !== null && (await isPoolLoginIntact(client)) === false;
    const readPassword = async (): Promise<Inspection['password']> =>
      isLoginBroken
        ? ((await readPoolPassword(client).catch(() => null)) ?? undefined)
        : readPoolPassword(client);
    const password = request.poolPort === null ? undefined : await readPassword();
    // Undefined if this role has lost its right to ask. The pool then keeps its certificate.
    const tls = request.poolPort === null ? undefined : await readTlsFacts(client).catch(() => undefined);
    const isMaster = (await client.query('select where not pg_is_in_recovery()')).rows.length > 0;
    return {
      ...found,
      ...(await resolveHostNames(found.nodes, request.usesDns)),
      capacity: await readCapacity(client, cluster.nodes.length),
      isLoginBroken,
      ...place,
      failoverMs: times.length === 0 ? defaultFailoverMs : Math.max(...times),
      facts,
      consoles: await consolesOn(session),
      password,
      authority: tls?.authority ?? null,
      mayCreateAuthority: tls !== undefined && !tls?.certificate && (isMaster || password === undefined),
      serverCa: verifying.length === 0 ? null : [...authorities].join('\n').trim(),
      clusterCa: request.poolPort === null ? '' : await readPoolAuthority(client),
    };
  } catch (error) {
    throw sqlFailure(
      error,
      "Connect as a superuser or as the workers' role, which may read the client rules.",
    );
  }
}

/** All that a pool trusts, or '' if it verifies nothing. `ofNodes` takes the place of `serverCa`. */
export function trustedByPool({ serverCa, clusterCa }: Inspection, ofNodes = serverCa ?? ''): string {
  return ofNodes.includes(clusterCa) ? ofNodes : `${ofNodes}\n${clusterCa}`.trim();
}

/** The registry names the file and root may read it, so nothing but certificates is taken. */
function parseCertificates(path: string): string {
  return (
    readFileOrEmpty(path)
      .match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g)
      ?.join('\n') ?? ''
  );
}

export const isLoopbackText = (text: string): boolean =>
  isLoopback(parseAddress(text) ?? { bits: 32, value: 0n });

/** Whether this host has that IP address. */
export const isLocal = (text: string): boolean =>
  isLoopbackText(text) ||
  (interfacesOfHost() ?? []).some(({ address }) => address.value === parseAddress(text)?.value);

async function proxyAddress(
  bind: string | null,
  servers: readonly Endpoint[],
): Promise<Pick<Inspection, 'isHere' | 'poolHost'> & Pick<RuleFacts, 'sources'>> {
  const bound = (bind === null ? [] : await resolveAddresses(bind)).flatMap((one) =>
    one && isIP(one) ? [one] : [],
  );
  if (bind !== null && bound.length === 0) throw wrongUsage(`--bind: the name ${bind} has no address`);
  if (bind !== null && !bound.some(isLocal)) return { isHere: false, poolHost: bind, sources: bound };
  const sources = [...new Set(await Promise.all(servers.map(sourceToward)))].filter((one) => one !== null);
  const outward = sources.find((one) => !isLoopbackText(one));
  if (bind === null) return { isHere: true, poolHost: outward ?? '127.0.0.1', sources };
  return {
    isHere: true,
    poolHost: outward !== undefined && bound.every(isLoopbackText) ? null : bind,
    sources,
  };
}
