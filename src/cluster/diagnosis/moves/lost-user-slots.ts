/** Says which physical slots of users would not survive a change of master, and which are left on a standby. Pure. */

import { replicasOf } from '../../../core/model/replicas.js';
import type { Registry } from '../../../core/model/types.js';
import type { Slot } from '../../../core/replication/slot-plan.js';
import { originalsOf } from '../../../core/replication/user-slot-plan.js';
import type { EquippedNode } from '../../polls/node-equipment.js';
import { about, type Finding } from '../finding.js';
import { type Loss, type LossKind, lossOf } from './loss.js';

const lostSlot: LossKind = {
  code: 'lost-user-slot',
  topic: 'slots',
  outlook: 'final',
  handover: 'avoids',
  needsConsent: true,
};
/** The wait covers two rounds of the worker's upkeep. */
const awaitedSlot: LossKind = { ...lostSlot, outlook: 'passing', waitMs: 25_000 };

function originalsOn({ userSlots }: EquippedNode, registry: Registry): readonly Slot[] {
  return originalsOf(
    userSlots,
    [...registry.nodes, ...replicasOf(registry)].map(({ name }) => name),
  );
}

export function userSlotLosses(
  master: EquippedNode,
  target: EquippedNode,
  registry: Registry,
): readonly Loss[] {
  return originalsOn(master, registry).flatMap((original) => lossAt(target, original) ?? []);
}

function lossAt(target: EquippedNode, original: Slot): Loss | null {
  const { name, segmentBytes } = target;
  const loss = (kind: LossKind, why: string, fix: string): Loss =>
    lossOf(kind, name, {
      text: `the physical slot "${original.name}" would not survive a promotion of ${name}: ${why}`,
      fix,
    });
  const copy = target.userSlots.find((slot) => slot.name === original.name && !slot.lost);
  if (copy?.active === true)
    return loss(
      lostSlot,
      'a consumer streams through a slot of that name there',
      'give that consumer another slot, or point it at the master',
    );
  if (copy !== undefined && original.restart === null) return null;
  if (copy?.restart != null && original.restart !== null) {
    // PostgreSQL keeps whole segments.
    const size = BigInt(segmentBytes);
    if (copy.restart / size <= original.restart / size) return null;
    return loss(
      original.active ? awaitedSlot : lostSlot,
      'its copy there begins after the WAL that its consumer needs',
      'let the consumer run and catch up, or drop the slot on the master if nobody needs it',
    );
  }
  if (target.givenUp?.includes(original.name))
    return loss(
      lostSlot,
      'its copy there was given up, because the disk was short of space',
      'let the consumer run and catch up, or drop the slot on the master if nobody needs it',
    );
  if (!target.managesSlots)
    return loss(lostSlot, 'manage_slots is off there', 'pgkeeper set pg_keeper.manage_slots=on');
  if (!target.isBounded)
    return loss(
      lostSlot,
      'max_slot_wal_keep_size is -1 there, and without a limit the worker keeps no copy',
      'choose what the disks can spare: pgkeeper set max_slot_wal_keep_size=10GB',
    );
  if (copy === undefined && target.freeSlots <= 0)
    return loss(
      lostSlot,
      'no replication slot is free there',
      'raise max_replication_slots with pgkeeper set; then pgkeeper restart --pending',
    );
  return loss(
    awaitedSlot,
    'it has no copy there yet',
    `wait 20 s; if this lasts, see the log of the worker of ${name}`,
  );
}

/** The unused slots of a standby that its worker does not advance. */
export function leftUserSlotFindings(
  master: EquippedNode,
  standby: EquippedNode,
  registry: Registry,
): readonly Finding[] {
  const copied = standby.managesSlots && standby.isBounded ? originalsOn(master, registry) : [];
  return standby.userSlots
    .filter(
      ({ name, active, restart }) => !active && restart !== null && !copied.some((one) => one.name === name),
    )
    .map(({ name }) =>
      about(
        'warning',
        standby.name,
        'slots',
        `the physical slot "${name}" of this standby is unused, and keeps all WAL since it was last used`,
        `unless a consumer streams from this standby, run there: SELECT pg_drop_replication_slot('${name}');`,
      ),
    );
}
