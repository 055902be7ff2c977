/** Asks the nodes that a take-over or a forced failover has removed. They may only have been cut off. */

import type pg from 'pg';
import { epochsOfLostNodes } from '../../core/election/repoint.js';
import { formatHostPort, keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { noPlainPassword } from '../../core/formats/login-demands.js';
import type { RemovedAddress } from '../../core/model/removed-address.js';
import { replicasOf } from '../../core/model/replicas.js';
import { isDrill, type Registry, type Voter } from '../../core/model/types.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { isSilence } from '../../postgres/client/failure.js';
import { pollDirectly, serverPollTimeoutMs } from './cluster-poll.js';

export interface FormerMaster {
  readonly name: string;
  readonly address: string;
  /** Null if it answers as master. Otherwise why its role is unknown. */
  readonly error: string | null;
}

/** A take-over writes an array. A worker's details are flat, so it writes that array as text. */
const removedSql = `select distinct jsonb_array_elements(coalesce(details ->> 'removedJson', details ->> 'removed')::jsonb) as node
  from pgkeeper.events where code = 'operator-failover' order by 1`;

export function mayHaveFormerNodes(registry: Registry): boolean {
  return registry.epoch >= epochsOfLostNodes && !isDrill(registry);
}

/** Each gets the master's login with its own address. Leaves out the addresses that are registered again. */
export async function readFormerNodes(client: pg.Client, registry: Registry): Promise<readonly Voter[]> {
  const master = registry.nodes.find(({ name }) => name === registry.master);
  if (master === undefined || !mayHaveFormerNodes(registry)) return [];
  const { rows } = await queryWithTimeout(client, removedSql, [], 2 * serverPollTimeoutMs);
  const registered = [...registry.nodes, ...replicasOf(registry)].map(({ conninfo }) =>
    formatHostPort(conninfo),
  );
  // The address may belong to somebody else by now, who must not get the password or its MD5 hash.
  const methods = keywordOf(master.conninfo, 'require_auth') || noPlainPassword;
  return (rows as { readonly node: RemovedAddress }[])
    .map(({ node: { name, host, hostaddr, port } }) => ({
      ...master,
      name,
      conninfo: withKeywords(master.conninfo, { host, hostaddr, port, require_auth: methods }),
    }))
    .filter(({ conninfo }) => !registered.includes(formatHostPort(conninfo)));
}

/** Leaves out those that are silent, are standbys, or have other data by now. */
export async function findFormerMasters(
  registry: Registry,
  nodes: readonly Voter[],
): Promise<readonly FormerMaster[]> {
  const found = nodes.map(async (node): Promise<readonly FormerMaster[]> => {
    const poll = await pollDirectly(registry, node, false);
    const server = { name: node.name, address: formatHostPort(node.conninfo) };
    if (poll.kind === 'silent')
      return isSilence(poll.failure.kind) ? [] : [{ ...server, error: poll.failure.message }];
    const { inRecovery, systemIdentifier, nodeName } = poll.observation;
    // The old address may lead to the present master.
    const isRival =
      !inRecovery && systemIdentifier === registry.systemIdentifier && nodeName !== registry.master;
    return isRival ? [{ ...server, error: null }] : [];
  });
  return (await Promise.all(found)).flat();
}
