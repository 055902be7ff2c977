/**
 * Checks the managed replication slots: how much WAL they can retain, whether max_replication_slots is
 * enough, and which are lost. Pure.
 */

import { isManagedSlot, slotNameOf } from '../../../core/formats/slot-names.js';
import { replicasOf } from '../../../core/model/replicas.js';
import { whyInvalidated } from '../../../text/slot-invalidation.js';
import { answered, type ClusterPoll, settingsOfNode } from '../../cluster/cluster-poll.js';
import { type ServerFacts, settingOf } from '../../cluster/server-facts.js';
import { counted } from '../../terminal/output.js';
import { about, type Finding } from '../finding.js';

export function slotFindings(cluster: ClusterPoll, facts: readonly ServerFacts[]): readonly Finding[] {
  const nodes = cluster.nodes.filter(({ voter }) => voter.kind === 'node');
  const names = [...nodes.map(({ voter }) => voter), ...replicasOf(cluster.registry)].map(({ name }) => name);
  return nodes.flatMap((node) => {
    const poll = answered(node);
    const server = facts.find((one) => one.name === node.voter.name);
    if (poll === null || server === undefined || names.length < 2) return [];
    const stranded = strandedFindings(
      server,
      facts.find(({ inRecovery }) => !inRecovery),
    );
    // Invalid settings are reported elsewhere.
    if (settingsOfNode(poll, server.name).settings?.manageSlots === false)
      return [...stranded, ...slotlessFindings(cluster, server)];
    const others = names.filter((name) => name !== server.name);
    const found = [
      ...stranded,
      ...boundFindings(server),
      ...roomFindings(server, others),
      ...lostFindings(server, others),
    ];
    return found.length > 0 ? found : [about('ok', server.name, 'slots', 'replication slots are bounded')];
  });
}

/**
 * Finds logical slots left over on a former master. Such a slot never advances, so it retains WAL. Through
 * hot_standby_feedback it also retains dead catalog rows on the master. A slot that the master has too is the
 * worker's business: it advances or drops it.
 */
function strandedFindings(server: ServerFacts, master: ServerFacts | undefined): readonly Finding[] {
  const isLookedAfter = (name: string) =>
    master?.slots.some((slot) => slot.name === name && slot.failover !== false) === true;
  return server.slots
    .filter(({ stranded, name }) => stranded === true && !isLookedAfter(name))
    .map(({ name }) =>
      about(
        'warning',
        server.name,
        'slots',
        `the logical slot "${name}" of this standby is unused, and keeps all WAL since it was last used`,
        `if it is left over from when this node was master: SELECT pg_drop_replication_slot('${name.replaceAll("'", "''")}');`,
      ),
    );
}

/**
 * A slot admits one connection at a time. Without a slot, two connections of the same standby count as two
 * standbys (P42).
 */
function slotlessFindings({ registry }: ClusterPoll, server: ServerFacts): readonly Finding[] {
  if (registry.syncWished < 2) return [];
  return [
    about(
      'warning',
      server.name,
      'slots',
      `manage_slots is off, and commits wait for ${registry.syncWished} standbys: one that streams without a slot counts twice while its master has not noticed the end of its last connection`,
      'pg_keeper.manage_slots = on; or give every standby a primary_slot_name, and every node that slot',
    ),
  ];
}

function boundFindings(server: ServerFacts): readonly Finding[] {
  if (settingOf(server, 'max_slot_wal_keep_size') !== '-1') return [];
  return [
    about(
      'warning',
      server.name,
      'max_slot_wal_keep_size',
      'max_slot_wal_keep_size is -1: while a node is down, this server keeps all WAL for it, until the disk is full',
      "ALTER SYSTEM SET max_slot_wal_keep_size = '10GB'; SELECT pg_reload_conf(); (choose what the disk can spare), or set pg_keeper.manage_slots = off",
    ),
  ];
}

/** A fresh copy of a node needs one slot while it runs, and `clone --register` needs another. */
const spareSlots = 2;

function roomFindings(server: ServerFacts, others: readonly string[]): readonly Finding[] {
  const most = Number(settingOf(server, 'max_replication_slots'));
  const foreign = server.slots.filter(({ name }) => !isManagedSlot(name)).length;
  const wanted = others.length + foreign + spareSlots;
  if (most >= wanted) return [];
  const besides =
    foreign === 0 ? '' : ` besides the ${counted(foreign, 'slot')} that pgkeeper does not manage`;
  return [
    about(
      'warning',
      server.name,
      'max_replication_slots',
      `max_replication_slots is ${most}: too few for ${counted(others.length, 'other server')} and a fresh copy${besides}`,
      `ALTER SYSTEM SET max_replication_slots = ${Math.max(10, wanted)}; then restart the server`,
    ),
  ];
}

function lostFindings(server: ServerFacts, others: readonly string[]): readonly Finding[] {
  return others.flatMap((node) => {
    const slot = server.slots.find(({ name, lost }) => lost && name === slotNameOf(node));
    if (slot === undefined) return [];
    const limit =
      slot.invalidation === 'idle_timeout' ? 'idle_replication_slot_timeout' : 'max_slot_wal_keep_size';
    return about(
      'warning',
      server.name,
      'slots',
      `the slot of ${node} is lost here (${whyInvalidated(slot.invalidation)})`,
      `the worker recreates it; ${node} may need a fresh copy, which its worker makes. To allow longer outages, raise ${limit}`,
    );
  });
}
