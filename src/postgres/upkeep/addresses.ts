/** Reads the addresses that the registry has, and records new ones on the master. */
import type pg from 'pg';
import { isSameVoter } from '../../core/history/same-voter.js';
import { replicaNamed } from '../../core/model/replicas.js';
import type { Registry } from '../../core/model/types.js';
import { queryWithTimeout } from '../client/connect.js';
import { type AddressChange, appliesTo, moved, serversOf } from '../voting/new-addresses.js';
import { type RegistryJson, registrySql, storedRegistryOf } from '../voting/observation.js';

const timeoutMs = 3000;

/** The cluster state without the changes that this process uses. */
export async function readStoredRegistry(client: pg.Client): Promise<Registry | null> {
  const { rows } = await queryWithTimeout(client, `select ${registrySql} as registry`, [], timeoutMs);
  return storedRegistryOf((rows[0] as { readonly registry: RegistryJson | null }).registry);
}

/** True if the voters are the registered nodes and witnesses. */
export function isMembershipSettled({ nodes, voters }: Registry): boolean {
  const votes = nodes.every((node) =>
    voters.some((one) => isSameVoter(one, node) && one.conninfo === node.conninfo),
  );
  return votes && nodes.length === voters.length;
}

/**
 * Writes the changes in one transaction. `withVoters` is for those with which this master was elected: its voters
 * have them already. Without it, the master's worker changes the voter, as after an operator's UPDATE. The caller
 * ends the session after an error.
 */
export async function recordAddresses(
  client: pg.Client,
  changes: readonly AddressChange[],
  withVoters: boolean,
): Promise<void> {
  const run = (sql: string, ...values: readonly unknown[]) =>
    queryWithTimeout(client, sql, values, timeoutMs);
  await run(`begin; set local synchronous_commit = local; set local lock_timeout = '1s';
    set local pg_keeper.edit_node_info = on; select from pgkeeper.cluster_state for update`);
  const registry = await readStoredRegistry(client);
  if (registry === null) throw new Error('no node is registered');
  const servers = serversOf(registry).filter((server) => changes.some((one) => appliesTo(one, server)));
  for (const server of servers) {
    const { name, conninfo, identity, replicationHost } = moved(server, changes);
    if (identity !== undefined)
      await run(
        'update pgkeeper.witness_info set conninfo = $2, address = $3 where name = $1',
        name,
        conninfo,
        identity.address,
      );
    else {
      const table = replicaNamed(registry, name) === undefined ? 'node_info' : 'replica_info';
      await run(`update pgkeeper.${table} set conninfo = $2 where name = $1`, name, conninfo);
    }
    if (server.replicationHost !== undefined)
      await run('delete from pgkeeper.replication_hosts where name = $1', name);
    if (replicationHost !== undefined)
      await run(
        `insert into pgkeeper.replication_hosts (name, host) values ($1, $2)
          on conflict (name) do update set host = excluded.host, former_host = null`,
        name,
        replicationHost,
      );
  }
  if (withVoters) {
    const voters = registry.voters.map((voter) => moved(voter, changes));
    await run('update pgkeeper.cluster_state set voters = $1', JSON.stringify(voters));
  }
  await run('commit');
}
