/**
 * A node may serve WAL at another host than that of its conninfo. New connections use that host. A standby
 * counts as following the node at any of its hosts, so changing one never looks like a change of upstream.
 */

import { withKeywords } from '../formats/conninfo.js';
import { isSameVoter } from '../history/same-voter.js';
import type { Voter } from '../model/types.js';

/** The conninfo for streaming, rewinding and copying from this node. */
export function replicationConninfo({
  conninfo,
  replicationHost,
}: Pick<Voter, 'conninfo' | 'replicationHost'>): string {
  return replicationHost === undefined
    ? conninfo
    : withKeywords(conninfo, { host: replicationHost, hostaddr: null });
}

/** True for the node's present and previous replication host. */
export function isReplicationHostOf(node: Voter, host: string | null): boolean {
  return host === node.replicationHost || host === node.formerReplicationHost;
}

/**
 * Gives a voter the replication hosts of its registered node. The stored voters are rewritten only when the
 * membership changes, so their copy may be outdated.
 */
export function withReplicationHosts(voter: Voter, nodes: readonly Voter[]): Voter {
  const node = nodes.find((one) => isSameVoter(one, voter));
  if (node === undefined) return voter;
  const { replicationHost, formerReplicationHost } = node;
  const { replicationHost: _present, formerReplicationHost: _former, ...rest } = voter;
  return {
    ...rest,
    ...(replicationHost === undefined ? {} : { replicationHost }),
    ...(formerReplicationHost === undefined ? {} : { formerReplicationHost }),
  };
}
