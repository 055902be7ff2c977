/**
 * Plans the changes to pgkeeper's replication slots on one server, from a poll of that server and, on a
 * standby, a poll of its master.
 *
 * Each node has a slot on each other node. On the master, a slot in use advances by itself. On a standby the
 * slots are unused, so the worker advances them to the positions of the master's slots. The next master then
 * has the WAL that any node still needs. A slot never moves back.
 *
 * Each replica has a slot on each node too. It never streams through it, because its source changes. The
 * master's worker advances it, or the replica's worker if it cascades (postgres/upkeep/replica-slot.ts).
 *
 * A slot that was given up for room (wal-space.ts) is empty: it exists, and holds no WAL until its node is back.
 */
import type { Lsn } from '../formats/lsn.js';
import { isManagedSlot, slotNameOf } from '../formats/slot-names.js';

export interface Slot {
  readonly name: string;
  /** A client streams through this slot. */
  readonly active: boolean;
  /** Its WAL was removed, since it held more than max_slot_wal_keep_size. */
  readonly lost: boolean;
  /** The slot has an xmin from a standby's hot_standby_feedback, which keeps vacuum from removing rows. */
  readonly holdsRows: boolean;
  /** null = it holds no WAL. */
  readonly restart: Lsn | null;
  /** The application_name of the client that streams through it. */
  readonly consumer?: string | null;
}

export interface SlotPoll {
  readonly inRecovery: boolean;
  /** The server has logical slots, or is set up for them. */
  readonly usesLogical?: boolean;
  /** Only pgkeeper's slots. */
  readonly slots: readonly Slot[];
  /** The other physical slots (user-slot-plan.ts). */
  readonly userSlots?: readonly Slot[];
  /** max_slot_wal_keep_size is finite. */
  readonly isBounded?: boolean;
  /** The flush position of each node that streams from this server, by name. */
  readonly streams: ReadonlyMap<string, Lsn>;
  /** The other servers that receive this one's WAL: those that catch up, and replicas that cascade. */
  readonly followers?: readonly string[];
  /** The servers that are still connected, but no longer answer. */
  readonly silent?: readonly string[];
  /** Where a recovery from the last checkpoint would begin, and the position of that checkpoint's record. */
  readonly redo?: Lsn;
  readonly checkpoint?: Lsn;
  /** restart_lsn of the logical slots that hold WAL. */
  readonly logicalRestarts?: ReadonlyMap<string, Lsn>;
}

export interface OwnSlotPoll extends SlotPoll {
  /** Registered nodes, by this server's own registry. */
  readonly nodes: readonly string[];
  readonly replicas?: readonly string[];
  readonly master: string | null;
  readonly redo: Lsn;
  /** The replay position of a standby. */
  readonly replayed?: Lsn | null;
  /** A base backup is being taken from this server. */
  readonly isBeingCopied?: boolean;
  /** primary_slot_name; '' = none. */
  readonly streamsBy: string;
  /** The server streams, and uses that slot. */
  readonly receives: boolean;
}

export type SlotAction =
  | { readonly kind: 'make'; readonly slot: string; readonly holdsNoWal?: boolean }
  | { readonly kind: 'drop'; readonly slot: string }
  | {
      readonly kind: 'remake';
      readonly slot: string;
      /** original: of a copy and its original, only one holds WAL. needed: it was empty. */
      readonly since: 'lost' | 'holds-rows' | 'original' | 'needed';
      readonly holdsNoWal?: boolean;
    }
  | { readonly kind: 'advance'; readonly slot: string; readonly to: Lsn }
  /** primary_slot_name of this server; '' = none. */
  | { readonly kind: 'stream-by'; readonly slot: string };

export interface SlotNode {
  readonly name: string;
  /** The setting manage_slots. */
  readonly manages: boolean;
  /**
   * Every other node that this worker has seen has this node's slot. Only then does this node use it. Otherwise a node
   * that creates no slots (manage_slots off) could become master, and re-point a standby
   * whose primary_slot_name does not exist there.
   */
  readonly isEverywhere: boolean;
  /** The node is in maintenance, so its source and its primary_slot_name are left to the operator. */
  readonly isLeftAlone: boolean;
  /** The disk of pg_wal is short of room. */
  readonly isShort?: boolean;
  /** The standbys whose WAL may differ from the master's. A change that lets one stream would overwrite it (P47). */
  readonly inDoubt?: readonly string[];
}

/** `master` is the poll of the master, on a standby that reaches it. */
export function planSlots(
  own: OwnSlotPoll,
  master: SlotPoll | null,
  { name, manages, isEverywhere, isLeftAlone, isShort = false, inDoubt = [] }: SlotNode,
): readonly SlotAction[] {
  const isMember = managesOwnSlots(own.nodes, { name, manages });
  const others = isMember ? [...own.nodes.filter((node) => node !== name), ...(own.replicas ?? [])] : [];
  const wanted = new Set(others.map(slotNameOf));
  const writable = master !== null && !master.inRecovery ? master : null;
  return [
    ...own.slots
      .filter((slot) => !wanted.has(slot.name) && !slot.active)
      .map((slot): SlotAction => ({ kind: 'drop', slot: slot.name })),
    ...others
      .filter((node) => own.inRecovery || !inDoubt.includes(node))
      .flatMap((node) => actionsFor(own, writable, node, isShort)),
    ...(isLeftAlone || inDoubt.includes(name) ? [] : ownName(own, writable, name, isMember, isEverywhere)),
  ];
}

/** A node that was removed, or that manages no slots, only gives up its existing slots. */
export function managesOwnSlots(nodes: readonly string[], node: Pick<SlotNode, 'name' | 'manages'>): boolean {
  return node.manages && nodes.includes(node.name);
}

/** True if `node` receives the WAL of this master. */
export function isPresent(master: SlotPoll | null, node: string): boolean {
  if (master === null || master.silent?.includes(node)) return false;
  return master.streams.has(node) || master.followers?.includes(node) === true;
}

function actionsFor(
  own: OwnSlotPoll,
  master: SlotPoll | null,
  node: string,
  isShort: boolean,
): readonly SlotAction[] {
  const name = slotNameOf(node);
  const slot = own.slots.find((one) => one.name === name);
  if (slot === undefined) return [{ kind: 'make', slot: name }];
  // An active slot is advanced by its client.
  if (slot.active) return [];
  if (slot.lost) return [{ kind: 'remake', slot: name, since: 'lost' }];
  // The xmin dates from when this server was master. Nothing would clear it, and feedback passes it to the
  // master.
  if (own.inRecovery && slot.holdsRows) return [{ kind: 'remake', slot: name, since: 'holds-rows' }];
  if (slot.restart === null) {
    // A running copy may be this node's, which then needs the WAL from the end of that copy.
    const isNeeded = own.inRecovery
      ? node === own.master || isPresent(master, node)
      : isPresent(own, node) || (own.isBeingCopied === true && !isShort);
    return isNeeded ? [{ kind: 'remake', slot: name, since: 'needed' }] : [];
  }
  const to = own.inRecovery ? positionOnMaster(own, master, node, isShort) : own.streams.get(node);
  return to !== undefined && to > slot.restart ? [{ kind: 'advance', slot: name, to }] : [];
}

/** The position from which the node may need WAL. undefined = unknown, so all WAL is kept. */
function positionOnMaster(
  own: OwnSlotPoll,
  master: SlotPoll | null,
  node: string,
  isShort: boolean,
): Lsn | undefined {
  // A former master is rewound to the last checkpoint before the fork, and replays from there.
  if (node === own.master) {
    // The master's checkpoint counts once it is replayed here. This frees its WAL one restartpoint earlier.
    const isReplayed = master?.checkpoint !== undefined && (own.replayed ?? 0n) > master.checkpoint;
    return isShort && isReplayed ? master.redo : own.redo;
  }
  if (master === null) return undefined;
  const slot = master.slots.find((one) => one.name === slotNameOf(node) && !one.lost);
  // If the master keeps no WAL for the node, this server need not either.
  return slot?.restart ?? master.streams.get(node) ?? own.redo;
}

/** Chooses this server's primary_slot_name. Every change of it restarts the WAL receiver. */
function ownName(
  own: OwnSlotPoll,
  master: SlotPoll | null,
  name: string,
  isMember: boolean,
  isEverywhere: boolean,
): readonly SlotAction[] {
  const { streamsBy } = own;
  // The operator chose this slot.
  if (streamsBy !== '' && !isManagedSlot(streamsBy)) return [];
  const none: readonly SlotAction[] = streamsBy === '' ? [] : [{ kind: 'stream-by', slot: '' }];
  if (!isMember) return none;
  if (!own.inRecovery || master === null) return [];
  const slot = master.slots.find((one) => one.name === slotNameOf(name) && !one.lost);
  if (slot !== undefined && streamsBy === slot.name) return [];
  // Only if this standby streams from the polled master. In an election it may already follow another server,
  // which may lack the slot.
  if (isEverywhere && slot !== undefined && !slot.active && master.streams.has(name))
    return [{ kind: 'stream-by', slot: slot.name }];
  return own.receives ? [] : none;
}
