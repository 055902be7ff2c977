/**
 * The list of nodes that a worker gives to `pgkeeper connect`. Both sides sign with the HTTP token, and neither sends it.
 * So whoever has got the address of a lost node learns no secret, and cannot make up a list. Pure.
 */

import { isDeepStrictEqual } from 'node:util';
import { isPlainHost } from '../config/options.js';
import type { Endpoint, ProxyNode, ProxyPool } from '../files/haproxy-cfg.js';

export interface NodeList {
  readonly systemIdentifier: string;
  /** A major upgrade gives the cluster a new identifier. */
  readonly formerIdentifiers: readonly string[];
  readonly failoverMs: number;
  readonly nodes: readonly ProxyNode[];
  readonly pools: readonly ProxyPool[];
  /** The node that has answered. */
  readonly node: string;
  /** That node holds the lease, so its list is current. */
  readonly isMaster: boolean;
  readonly epoch: number;
}

export const nodeListPath = '/nodes';
export const signatureHeader = 'pgkeeper-signature';

/** The texts that the two sides sign. */
export const requestText = (nonce: string): string => `request ${nonce}`;
export const answerText = (nonce: string, body: string): string => `answer ${nonce} ${body}`;

const isEndpoint = ({ host, port }: Endpoint): boolean =>
  typeof host === 'string' && isPlainHost(host) && !host.includes('%') && Number.isInteger(port);

/** Whether the value has the fields of a list, and none of them could become a line of haproxy.cfg. */
export function isNodeList(value: unknown): value is NodeList {
  try {
    const { systemIdentifier, formerIdentifiers, failoverMs, epoch, nodes, pools } = value as NodeList;
    return (
      /^-?\d+(-drill)?$/.test(systemIdentifier) &&
      [failoverMs, epoch].every(Number.isFinite) &&
      Array.isArray(formerIdentifiers) &&
      nodes.length > 0 &&
      nodes.every(
        ({ name, server, listener }) => typeof name === 'string' && [server, listener].every(isEndpoint),
      ) &&
      pools.every(isEndpoint)
    );
  } catch {
    return false;
  }
}

/** Why the list of a master must not replace `present`, although the same token has signed both. Null if it may. */
export function whyNotSuccessor(present: NodeList, next: NodeList): string | null {
  // A drill's events name identifiers of production.
  const mark = /-drill$/.exec(next.systemIdentifier)?.[0] ?? '';
  const former = next.formerIdentifiers.map((identifier) => identifier + mark);
  if (![next.systemIdentifier, ...former].includes(present.systemIdentifier))
    return 'it belongs to another cluster';
  // The nodes that a forced failover has left behind can elect a master of their own.
  const masterIn = ({ nodes }: NodeList): Endpoint | undefined =>
    nodes.find(({ name }) => name === next.node)?.server;
  const isListed = isDeepStrictEqual(masterIn(present), masterIn(next));
  return isListed || next.epoch >= present.epoch ? null : 'it is a master that the cluster has replaced';
}
