/** Checks that a node's replication host leads to its server, as seen from every other node. */

import { about, type Finding, problemOf } from '../cluster/diagnosis/finding.js';
import { unreadFinding } from '../cluster/diagnosis/unread.js';
import { answered, type ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { readFailureOf } from '../cluster/polls/read-failure.js';
import { openFor } from '../cluster/polls/server-facts.js';
import { replicationConninfo } from '../core/detection/replication-host.js';
import { withKeywords } from '../core/formats/conninfo.js';
import type { Voter } from '../core/model/types.js';
import { queryWithTimeout } from '../postgres/client/connect.js';
import { classifyFailure } from '../postgres/client/failure.js';

const topic = 'replication_host';
const timeoutMs = 10_000;
/** The start time, in microseconds, tells a server from its copies. */
const identitySql = `select concat_ws(' ', f ->> 'identifier', f ->> 'started', f ->> 'port') as identity
  from pgkeeper.server_facts($1) f`;

export async function replicationHostFindings(cluster: ClusterPoll): Promise<readonly Finding[]> {
  const nodes = cluster.nodes
    .filter((node) => node.voter.kind === 'node' && answered(node) !== null)
    .map(({ voter }) => voter);
  const separate = nodes.filter(({ replicationHost }) => replicationHost !== undefined);
  return Promise.all(
    separate.map((node) =>
      findingOf(node, nodes).catch((error: unknown) =>
        unreadFinding({ node: node.name, what: 'the replication host', ...readFailureOf(error) }),
      ),
    ),
  );
}

async function findingOf(node: Voter, nodes: readonly Voter[]): Promise<Finding> {
  const { name, replicationHost } = node;
  const others = nodes.filter((other) => other !== node);
  const troubles = await Promise.all(
    (others.length > 0 ? others : nodes).map((from) => troubleOf(from, node)),
  );
  const found = troubles.filter((trouble) => trouble !== null);
  if (found.length === 0) return about('ok', name, topic, `standbys replicate from it at ${replicationHost}`);
  return problemOf(
    'none',
    name,
    topic,
    `standbys cannot replicate from it at ${replicationHost}: ${found.join('; ')}`,
    `repair that network, listen_addresses or pg_hba.conf; or replicate at the host of its conninfo:\npgkeeper replication-host ${name} default`,
  );
}

/** Null if the address works, or if `from` cannot reach `to` at all, which is reported elsewhere. */
async function troubleOf(from: Voter, to: Voter): Promise<string | null> {
  const client = await openFor(from.conninfo);
  const identityAt = async (conninfo: string): Promise<string> => {
    const values = [withKeywords(conninfo, { connect_timeout: '2' })];
    const { rows } = await queryWithTimeout(client, identitySql, values, timeoutMs);
    return (rows[0] as { readonly identity: string }).identity;
  };
  try {
    const identity = await identityAt(to.conninfo).catch(() => null);
    if (identity === null || identity === (await identityAt(replicationConninfo(to)))) return null;
    return `from ${from.name}, it leads to another server`;
  } catch (error) {
    return `from ${from.name}, ${classifyFailure(error).message}`;
  } finally {
    client.end().catch(() => undefined);
  }
}
