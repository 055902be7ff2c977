/** Makes the registry that pg_upgrade has carried over describe the new cluster. No client can connect yet. */

import pg from 'pg';
import type { Voter } from '../../core/model/types.js';
import { queryRows, storeChanges } from '../registry/cluster-settings.js';
import { markUpgradedRows } from '../registry/foreign-rows.js';
import { grantsAfter } from '../registry/grants.js';
import { grantPublicRights, workerRolesSql } from '../registry/public-rights.js';
import { type PendingStep, recordEvent, type UpgradePlan } from '../registry/upgrade.js';

export interface Adoption {
  readonly id: string;
  readonly plan: UpgradePlan;
  readonly master: string;
  readonly fromMajor: number;
  readonly toMajor: number;
  /** The standbys and replicas that have the new cluster's files already. */
  readonly linked: readonly string[];
  /** The slots that keep the WAL for the standbys until they stream. */
  readonly slots: readonly string[];
  /** When the old server began to stop. pgkeeper.history derives the downtime from it. */
  readonly stoppedAt?: string | undefined;
}

export interface Quorum {
  readonly voters: readonly Voter[];
  readonly syncMembers: readonly string[];
  readonly syncNeeded: number;
}

/**
 * A node that must be copied is neither a voter nor synchronous. The master's worker adds it again when it streams.
 * A witness has no cluster state under the new system identifier, so it counts in no election until the master
 * has written one. It stays a voter only if the nodes are complete, and a majority without it.
 */
export function quorumAfterUpgrade(before: Quorum, master: string, linked: readonly string[]): Quorum {
  const nodes = before.voters.filter(({ kind }) => kind === 'node');
  const kept = nodes.filter(({ name }) => name === master || linked.includes(name));
  const keepsWitnesses = kept.length === nodes.length && 2 * nodes.length > before.voters.length;
  const syncMembers = before.syncMembers.filter((name) => linked.includes(name));
  return {
    voters: keepsWitnesses ? before.voters : kept,
    syncMembers,
    syncNeeded: Math.min(before.syncNeeded, syncMembers.length),
  };
}

export interface Adopted extends Omit<Quorum, 'voters'> {
  readonly syncWished: number;
}

const quorumSql = `select voters, sync_members as "syncMembers", sync_needed as "syncNeeded", sync_wished as "syncWished",
    coalesce(system_identifier, promotions -> -1 ->> 'drill') as identifier
  from pgkeeper.cluster_state`;

/** pg_upgrade begins again with timeline 1. A drill stays a drill, because it still has the hooks of production. */
const identitySql = `update pgkeeper.cluster_state
  set system_identifier = p.identifier, promotion_id = p.id,
    promotions = jsonb_build_array(jsonb_strip_nulls(jsonb_build_object('timeline', 1, 'id', p.id,
      'drill', case when promotions -> -1 ->> 'drill' is not null then p.identifier end))),
    voters = $1, sync_members = $2, sync_needed = $3
  from (select gen_random_uuid() as id, system_identifier::text as identifier from pg_control_system()) p`;

const slotsSql = `select pg_create_physical_replication_slot(name, true) from unnest($1::text[]) name
  where name not in (select slot_name from pg_replication_slots)`;

/** `client` is a superuser's. A second call changes nothing that matters. */
export async function adoptUpgraded(client: pg.Client, adoption: Adoption): Promise<Adopted> {
  const { id, plan, master, fromMajor, toMajor, linked, stoppedAt } = adoption;
  await queryRows(client, slotsSql, [adoption.slots]);
  await queryRows(
    client,
    'begin isolation level read committed; set local session_replication_role = origin',
  );
  const [before] = (await queryRows(client, quorumSql)) as [Quorum & Adopted & { identifier: string }];
  const { voters, syncMembers, syncNeeded } = quorumAfterUpgrade(before, master, linked);
  await markUpgradedRows(client);
  await queryRows(client, identitySql, [JSON.stringify(voters), syncMembers, syncNeeded]);
  // Before version 17, only this keeps the users' event triggers from firing on a grant.
  await queryRows(client, 'set local session_replication_role = replica');
  for (const { name } of await queryRows<{ name: string }>(client, workerRolesSql))
    for (const grant of grantsAfter(fromMajor, toMajor))
      await queryRows(
        client,
        grant.replaceAll('%1$s', () => pg.escapeIdentifier(name)),
      );
  await grantPublicRights((sql, values) => queryRows(client, sql, values));
  await queryRows(client, 'set local session_replication_role = origin');
  await storeChanges(client, plan.changes);
  await queryRows(client, 'update pgkeeper.upgrade set pending = $2 where id = $1', [id, stepsOf(plan)]);
  await recordEvent(client, id, master, {
    code: 'upgraded',
    sentence: `the cluster was upgraded from PostgreSQL ${fromMajor} to ${toMajor}`,
    details: { from: fromMajor, to: toMajor, linked, stoppedAt, formerIdentifier: before.identifier },
  });
  await queryRows(client, 'commit');
  // The archiver gets a segment, which shows whether the archive works.
  if (plan.archives) await queryRows(client, 'select pg_switch_wal()');
  return { syncMembers, syncNeeded, syncWished: before.syncWished };
}

function stepsOf({ keepArchive, archives }: UpgradePlan): readonly PendingStep[] {
  return [
    ...(keepArchive === null ? [] : ['prepare-archive' as const]),
    ...(archives ? ['verify-archive' as const] : []),
    'statistics',
  ];
}
