/**
 * The first write of an epoch, on the server that has just become master. It records the master, R and k, and
 * after a promotion the id of the new timeline. It first adopts any newer cluster state that only a witness
 * had.
 */
import { sql, type Transaction } from 'kysely';
import type { Command } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { replicasOf } from '../../core/model/replicas.js';
import { compareRegistry, type Registry, type Voter } from '../../core/model/types.js';
import { zoneOf } from '../../core/model/zones.js';
import { messageOf } from '../../text/error-text.js';
import { lacksTransactionIds } from '../client/failure.js';
import type { Database } from '../registry/tables.js';

import { type RegistryJson, registryOf } from './observation.js';
import { jsonOf, nextVersion, syncColumns, writeUrgently } from './registry-writes.js';
import { CommandError, type SessionContext } from './session-context.js';

type WriteEpoch = Extract<Command, { kind: 'write-epoch' }>;

export async function writeEpoch(session: SessionContext, command: WriteEpoch): Promise<Answer> {
  try {
    return await writeUrgently(session, (trx, row) => beginEpoch(trx, row, session.ownName, command));
  } catch (error) {
    if (!lacksTransactionIds(error)) throw error;
    return { kind: 'no-transaction-id', detail: messageOf(error) };
  }
}

/** `row` is the locked cluster state. Returns the new one. */
export async function beginEpoch(
  trx: Transaction<Database>,
  row: RegistryJson,
  master: string,
  { epoch, sync, promoted, basis }: WriteEpoch,
): Promise<RegistryJson> {
  await passOldPositions(trx);
  await takeOver(trx, row, basis);
  await trx
    .updateTable('node_info')
    .set({ is_master: false })
    .where('is_master', '=', true)
    .where('name', '<>', master)
    .execute();
  await trx
    .updateTable('node_info')
    .set({ is_master: true, is_nextmaster: false, is_sync: false })
    .where('name', '=', master)
    .where('is_master', '=', false)
    .execute();
  const changed = await trx
    .updateTable('cluster_state')
    .set({
      epoch: String(epoch),
      version: nextVersion,
      ...(await promotionColumns(trx, row, promoted ? epoch : null)),
      master,
      ...syncColumns(sync),
      changed_at: sql`clock_timestamp()`,
    })
    .returningAll()
    .executeTakeFirstOrThrow();
  return jsonOf(changed);
}

/** The largest filler message. An incomplete WAL record is usually shorter. */
const fillerBytes = 1_000_000;

/**
 * Writes filler WAL until the insert position is beyond every position of the old timeline. A master that
 * dies within a long record leaves the start of it on the standbys, and the new timeline forks before that
 * record. If a standby is cut off during the promotion, this server keeps showing its old, higher flush
 * position (P39). Commits below that position would not wait for the standby.
 */
async function passOldPositions(trx: Transaction<Database>): Promise<void> {
  for (;;) {
    const { rows } = await sql<{ missing: string | null }>`select greatest(pg_last_wal_receive_lsn(),
      (select max(sent_lsn) from pg_stat_replication)) - pg_current_wal_insert_lsn() as missing`.execute(trx);
    const missing = Number(rows[0]?.missing ?? -1);
    if (missing < 0) return;
    const bytes = Math.min(missing + 1, fillerBytes);
    await sql`select pg_logical_emit_message(false, 'pgkeeper', repeat(' ', ${bytes}::int))`.execute(trx);
  }
}

/** Older promotions are dropped, because no node is expected to come back on their timelines. */
const keptPromotions = 50;

/**
 * Appends a new id for this server's timeline to the list of promotions. A master that claims also gets one
 * if the cluster state does not list its timeline yet. That is the case after an unrecorded promotion.
 */
async function promotionColumns(
  trx: Transaction<Database>,
  { promotions }: RegistryJson,
  promotedIn: number | null,
) {
  const { rows } = await sql<{ id: string; timeline: number }>`select gen_random_uuid()::text as id,
    ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int as timeline`.execute(trx);
  const fresh = rows[0];
  if (fresh === undefined) throw new CommandError('speaks', 'the timeline is not known');
  if (promotedIn === null && promotions.at(-1)?.timeline === fresh.timeline) return {};
  const promotion = promotedIn === null ? fresh : { ...fresh, epoch: promotedIn };
  const drill = promotions.at(-1)?.drill;
  const list = [...promotions, drill === undefined ? promotion : { ...promotion, drill }].slice(
    -keptPromotions,
  );
  return { promotion_id: fresh.id, promotions: sql<string>`${JSON.stringify(list)}::jsonb` };
}

/**
 * Adopts the nodes, witnesses, replicas and voters of `basis` if it is newer than the local cluster state. That
 * happens if it was established on witnesses, and this server's WAL ends before it. A trigger copies the nodes and
 * witnesses into cluster_state.
 */
async function takeOver(trx: Transaction<Database>, row: RegistryJson, basis: Registry): Promise<void> {
  const ours = registryOf(row);
  if (ours === null || compareRegistry(basis, ours) <= 0) return;
  const nodes = basis.nodes.filter(({ kind }) => kind === 'node');
  const witnesses = basis.nodes.filter(({ kind }) => kind === 'witness');
  const zones = await zonesIn(trx);
  await trx.deleteFrom('node_info').where('name', 'not in', namesOf(nodes)).execute();
  for (const { seqno, name, conninfo } of nodes) {
    await trx.deleteFrom('node_info').where('seqno', '=', seqno).where('name', '<>', name).execute();
    await trx
      .insertInto('node_info')
      .values({ seqno, name, conninfo })
      .onConflict((conflict) => conflict.column('name').doUpdateSet({ seqno, conninfo }))
      .execute();
  }
  await takeOverPlan(trx, nodes);
  await takeOverReplicationHosts(trx, nodes);
  await trx.deleteFrom('witness_info').where('name', 'not in', namesOf(witnesses)).execute();
  for (const { seqno, name, conninfo, database, identity } of witnesses) {
    if (identity === undefined) continue;
    const columns = {
      seqno,
      conninfo,
      database,
      token: identity.token,
      system_identifier: identity.systemIdentifier,
      timeline: identity.timeline,
      address: identity.address,
    };
    await trx
      .insertInto('witness_info')
      .values({ name, ...columns })
      .onConflict((conflict) => conflict.column('name').doUpdateSet(columns))
      .execute();
  }
  await takeOverReplicas(trx, basis);
  if (zones !== null) await takeOverZones(trx, basis, zones, row);
  const lastSeqno = Math.max(...[...basis.nodes, ...replicasOf(basis)].map(({ seqno }) => seqno));
  await sql`select setval('pgkeeper.node_info_seqno_seq', greatest(${lastSeqno}::bigint, last_value))
    from pgkeeper.node_info_seqno_seq`.execute(trx);
  await trx
    .updateTable('cluster_state')
    .set({
      version: sql`greatest(version, ${basis.version})`,
      voters: sql`${JSON.stringify(basis.voters)}::jsonb`,
    })
    .execute();
}

/**
 * Adopts maintenance, priorities and the pause. An open request is not adopted, because nobody waits for one
 * that this server never had.
 */
async function takeOverPlan(trx: Transaction<Database>, nodes: readonly Voter[]): Promise<void> {
  await trx.deleteFrom('node_plan').execute();
  for (const { name, maintenance = false, priority = null } of nodes)
    await trx.insertInto('node_plan').values({ name, maintenance, priority }).execute();
  const pause = nodes.find((node) => node.pause !== undefined)?.pause ?? 'off';
  await trx.updateTable('cluster_plan').set({ pause }).where('pause', '<>', pause).execute();
}

/** One statement inserts all replicas, because the trigger requires each upstream to exist. */
async function takeOverReplicas(trx: Transaction<Database>, basis: Registry): Promise<void> {
  const { rows } = await sql<{
    has: boolean;
  }>`select to_regclass('pgkeeper.replica_info') is not null as has`.execute(trx);
  if (rows[0]?.has !== true) return; // the schema of 0.2.0
  await trx.deleteFrom('replica_info').execute();
  const replicas = replicasOf(basis).map(({ seqno, name, conninfo, upstream }) => ({
    seqno,
    name,
    conninfo,
    upstream,
  }));
  if (replicas.length > 0) await trx.insertInto('replica_info').values(replicas).execute();
}

/** A registry of release 0.2.0 lacks the table. */
async function takeOverReplicationHosts(trx: Transaction<Database>, nodes: readonly Voter[]): Promise<void> {
  const { rows } = await sql`select where to_regclass('pgkeeper.replication_hosts') is not null`.execute(trx);
  if (rows.length === 0) return;
  await trx.deleteFrom('replication_hosts').execute();
  for (const { name, replicationHost: host = null, formerReplicationHost: former_host = null } of nodes)
    if (host !== null || former_host !== null)
      await trx.insertInto('replication_hosts').values({ name, host, former_host }).execute();
}

type Zones = ReadonlyMap<string, string>;

/** Null for a registry of release 0.4.0, which lacks the table. */
async function zonesIn(trx: Transaction<Database>): Promise<Zones | null> {
  const { rows } = await sql`select where to_regclass('pgkeeper.zones') is not null`.execute(trx);
  if (rows.length === 0) return null;
  const zones = await trx.selectFrom('zones').selectAll().execute();
  return new Map(zones.map(({ name, zone }) => [name, zone]));
}

/** The cluster state lacks the zones of replicas. A removed server keeps its zone, for the day that it joins again. */
async function takeOverZones(
  trx: Transaction<Database>,
  basis: Registry,
  before: Zones,
  row: RegistryJson,
): Promise<void> {
  await trx.deleteFrom('zones').execute();
  const stays = (name: string): boolean =>
    [basis, row].every(({ nodes }) => nodes.some((node) => node.name === name));
  for (const name of new Set([...basis.nodes.map((node) => node.name), ...before.keys()])) {
    const zone = zoneOf(basis, name) ?? (stays(name) ? undefined : before.get(name));
    if (zone !== undefined) await trx.insertInto('zones').values({ name, zone }).execute();
  }
}

/** Never empty, because "not in ()" is a syntax error. */
function namesOf(voters: readonly Voter[]): readonly string[] {
  return ['', ...voters.map(({ name }) => name)];
}
