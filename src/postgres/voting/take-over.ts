/** The SQL by which a replica becomes the master and only node of a cluster whose nodes are lost. */

import { sql } from 'kysely';
import type pg from 'pg';
import { removedAddresses } from '../../core/model/removed-address.js';
import { replicaAsServer, replicasOf } from '../../core/model/replicas.js';
import type { Registry, Voter } from '../../core/model/types.js';
import { isAutoByDefault } from '../../core/replication/sync-plan.js';
import { registryOf } from './observation.js';
import { writeUrgently } from './registry-writes.js';
import { beginEpoch } from './write-epoch.js';

/**
 * Asks for the promotion, and does not wait for it. postgresql.auto.conf may have the synchronous set of the
 * master that this server was copied from. The reload also ends the wait between two attempts to stream.
 */
export async function requestPromotion(client: pg.Client): Promise<void> {
  await client.query('alter system reset synchronous_standby_names');
  await client.query(
    'select case when pg_is_in_recovery() then pg_promote(false) end, pg_sleep(0.005), pg_reload_conf()',
  );
}

/**
 * The cluster state in which that replica is the only node. Replicas of a lost node stream from the master.
 * `kept` names the replicas that stay; by default all do.
 */
export function takenOver(
  registry: Registry,
  name: string,
  epoch: number,
  kept?: readonly string[],
): Registry {
  const self = replicaAsServer(registry, name);
  if (self === undefined) throw new Error(`${name} is not a replica in its own cluster state`);
  const servers = replicasOf(registry);
  const replicas = servers
    .filter((replica) => replica.name !== name && (kept?.includes(replica.name) ?? true))
    .map((replica) =>
      servers.some((one) => one.name === replica.upstream) ? replica : { ...replica, upstream: null },
    );
  const node: Voter = { ...self, replicas };
  return { ...registry, epoch, master: name, voters: [self], nodes: [node] };
}

/**
 * Moves the system identifier into the last promotion. The workers of the first site take a cluster state without an
 * identifier for none, so they neither fence their server for it nor follow it.
 */
const declareDrillSql = sql`update pgkeeper.cluster_state set system_identifier = null,
  promotions = jsonb_set(promotions, '{-1,drill}', to_jsonb(system_identifier)) where system_identifier is not null`;

/**
 * One transaction on the promoted server. Its events are those that pgkeeper.history reads. `drill` has the replicas
 * that join a drill.
 */
export async function writeTakeOver(
  client: pg.Client,
  name: string,
  epoch: number,
  drill?: readonly string[],
): Promise<void> {
  await writeUrgently({ client }, async (trx, row) => {
    const before = registryOf(row);
    if (before === null) throw new Error('no node is registered');
    await sql`select set_config('pg_keeper.edit_promoted', 'on', true)`.execute(trx);
    const lost = before.nodes.map((node) => node.name);
    const removed = removedAddresses(before.nodes);
    // Without a value of auto_sync, only its list makes commits wait again once there is a standby.
    const unset =
      await sql`select where coalesce(current_setting('pg_keeper.auto_sync', true), '') = ''`.execute(trx);
    const desiredSync = unset.rows.length > 0 && isAutoByDefault(before) ? before.syncWish : '';
    const sync = { desiredSync, members: [], needed: 0, wished: 0 };
    const basis = takenOver(before, name, epoch, drill);
    const after = await beginEpoch(trx, row, name, {
      kind: 'write-epoch',
      epoch,
      sync,
      promoted: true,
      basis,
    });
    if (drill !== undefined) await declareDrillSql.execute(trx);
    await trx.deleteFrom('node_state').where('name', 'in', lost).execute();
    await trx
      .insertInto('events')
      .values([
        {
          epoch: before.epoch,
          node: name,
          code: 'operator-failover',
          sentence: `an operator made this replica take over${drill === undefined ? '' : ' as a drill'}; going on without ${lost.join(', ')}`,
          details: JSON.stringify({
            acceptLoss: true,
            here: name,
            without: lost.join(', '),
            removed,
            warning: true,
          }),
        },
        {
          epoch,
          node: name,
          code: 'master-ready',
          sentence: `this node is master of epoch ${epoch}, and the only node`,
          details: JSON.stringify({ epoch, warning: false }),
        },
      ])
      .execute();
    return after;
  });
}
