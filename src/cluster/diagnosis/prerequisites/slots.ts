/**
 * Checks the managed replication slots: how much WAL they can retain, whether max_replication_slots is
 * enough, and which are lost. Pure.
 */

import { isManagedSlot, slotNameOf } from '../../../core/formats/slot-names.js';
import { replicasOf } from '../../../core/model/replicas.js';
import type { WalSpace } from '../../../postgres/reports/space-notice.js';
import { counted } from '../../../terminal/output.js';
import { formatBytes } from '../../../text/bytes.js';
import { setAdvice } from '../../../text/setting-advice.js';
import { whyInvalidated } from '../../../text/slot-invalidation.js';
import { answered, type ClusterPoll, settingsOfNode } from '../../polls/cluster-poll.js';
import { type ServerFacts, settingOf } from '../../polls/server-facts.js';
import { about, type Finding, faultAbout } from '../finding.js';

export function slotFindings(cluster: ClusterPoll, facts: readonly ServerFacts[]): readonly Finding[] {
  const nodes = cluster.nodes.filter(({ voter }) => voter.kind === 'node');
  const names = [...nodes.map(({ voter }) => voter), ...replicasOf(cluster.registry)].map(({ name }) => name);
  return nodes.flatMap((node) => {
    const poll = answered(node);
    const server = facts.find((one) => one.name === node.voter.name);
    if (poll === null || server === undefined || names.length < 2) return [];
    const space = poll.walSpace ?? null;
    const stranded = [
      ...strandedFindings(
        server,
        facts.find(({ inRecovery }) => !inRecovery),
      ),
      ...unusedFindings(server, space, names),
    ];
    // Invalid settings are reported elsewhere.
    if (settingsOfNode(poll, server.name).settings?.manageSlots === false)
      return poll.gateVersion ? stranded : [...stranded, ...slotlessFindings(cluster, server)];
    const others = names.filter((name) => name !== server.name);
    const found = [
      ...stranded,
      ...walLimitFindings(server, space),
      ...spaceFindings(server, others),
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
    .map(({ name, lost }) =>
      faultAbout(
        server.name,
        'slots',
        `the logical slot "${name}" of this standby is ${lost ? 'invalid' : 'unused, and keeps all WAL since it was last used'}`,
        `if it is left over from when this node was master: SELECT pg_drop_replication_slot('${name.replaceAll("'", "''")}');`,
      ),
    );
}

/**
 * A slot admits one connection at a time. Without a slot, two connections of the same standby count as two
 * standbys (P42). The commit gate prevents that, and one that is too old has a finding of its own.
 */
function slotlessFindings({ registry }: ClusterPoll, server: ServerFacts): readonly Finding[] {
  if (registry.syncWished < 2) return [];
  return [
    about(
      'warning',
      server.name,
      'slots',
      `manage_slots is off, and commits wait for ${registry.syncWished} standbys: one that streams without a slot counts twice while its master has not noticed the end of its last connection`,
      'load the commit gate; or set pg_keeper.manage_slots = on; or give every standby a primary_slot_name, and every node that slot',
    ),
  ];
}

const megabyte = 2 ** 20;

/** max_slot_wal_keep_size in bytes. */
function limitOf(server: ServerFacts): number {
  const [, number, unit = 'MB'] = /^(\d+)([MGT]B)?$/.exec(settingOf(server, 'max_slot_wal_keep_size')) ?? [];
  return number === undefined
    ? Number.POSITIVE_INFINITY
    : Number(number) * megabyte * 1024 ** 'MGT'.indexOf(unit.charAt(0));
}

/** An unused slot is named once it holds 1 GB, or a quarter of what the limit or the disk allows. */
function unusedFindings(
  server: ServerFacts,
  space: WalSpace | null,
  names: readonly string[],
): readonly Finding[] {
  const max = Math.min(limitOf(server), space?.capacityBytes ?? Number.POSITIVE_INFINITY);
  const much = Math.max(32 * megabyte, Math.min(1024 * megabyte, max / 4));
  return server.slots.flatMap(({ name, lost, unusedBytes }) => {
    const node = names.find((one) => slotNameOf(one) === name);
    if (
      lost ||
      unusedBytes == null ||
      unusedBytes < much ||
      server.streaming.some((one) => one.name === node)
    )
      return [];
    const found = about(
      'warning',
      server.name,
      'slots',
      `the slot "${name}" is unused, and holds ${formatBytes(unusedBytes)} of WAL`,
      node === undefined
        ? `start its consumer; or, if nobody needs the slot: SELECT pg_drop_replication_slot('${name}');`
        : `bring ${node} back, or remove it`,
    );
    // A node that is away has a finding of its own, which knows whether that is planned.
    return node === undefined ? { ...found, isFault: true } : found;
  });
}

function walLimitFindings(server: ServerFacts, space: WalSpace | null): readonly Finding[] {
  const limit = settingOf(server, 'max_slot_wal_keep_size');
  if (space !== null && limitOf(server) > space.capacityBytes) {
    const fitting = Math.max(64, Math.min(10_240, Math.floor(space.capacityBytes / 2 / megabyte)));
    return [
      about(
        'warning',
        server.name,
        'max_slot_wal_keep_size',
        `max_slot_wal_keep_size is ${limit}, but the disk of pg_wal has space for ${formatBytes(space.capacityBytes)} of WAL, of which ${formatBytes(space.freeBytes)} are free: a slot of yours, or any slot while the worker is stopped, can fill it`,
        `enlarge the disk, or set a limit, which invalidates every slot that is further behind: pgkeeper set max_slot_wal_keep_size=${fitting}MB`,
      ),
    ];
  }
  if (limit !== '-1') return [];
  return [
    about(
      'warning',
      server.name,
      'max_slot_wal_keep_size',
      'max_slot_wal_keep_size is -1: while a node is down, this server keeps all WAL for it, until the disk is full',
      'choose what the disk can spare: pgkeeper set max_slot_wal_keep_size=10GB; or do without slots: pgkeeper set pg_keeper.manage_slots=off',
    ),
  ];
}

/** A fresh copy of a node needs one slot while it runs, and `clone --register` needs another. */
const spareSlots = 2;

function spaceFindings(server: ServerFacts, others: readonly string[]): readonly Finding[] {
  const max = Number(settingOf(server, 'max_replication_slots'));
  const foreign = server.slots.filter(({ name }) => !isManagedSlot(name)).length;
  const wanted = others.length + foreign + spareSlots;
  if (max >= wanted) return [];
  const besides =
    foreign === 0 ? '' : ` besides the ${counted(foreign, 'slot')} that pgkeeper does not manage`;
  return [
    about(
      'warning',
      server.name,
      'max_replication_slots',
      `max_replication_slots is ${max}: too few for ${counted(others.length, 'other server')} and a fresh copy${besides}`,
      setAdvice('max_replication_slots', Math.max(10, wanted), 'restart'),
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
      `the worker recreates it; ${node} may need a fresh copy, which its worker makes. A node does not read the WAL archive, unless pg_keeper.read_archive is on. To allow longer outages, raise ${limit} with pgkeeper set`,
    );
  });
}
